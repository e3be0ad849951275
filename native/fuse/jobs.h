// Runs blocking work on a thread of its own and gives the main thread a promise. A thread that hangs is abandoned.
#pragma once
#define NAPI_VERSION 8
#include <node_api.h>

#include <functional>

#include "mount.h"

namespace ostraka::fuse {

// Returns a promise of { error, fd, message } that never rejects, or nullptr with a pending exception if no thread can
// be started. With `keepsAlive`, an otherwise idle process waits for the work to end.
napi_value runInThread(napi_env env, std::function<Outcome()> work, bool keepsAlive = true);

}  // namespace ostraka::fuse
