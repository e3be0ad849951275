// See worker-exports.h. src/base/native/native-io.ts documents each function.
#include "exports/worker-exports.h"

#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <memory>
#include <utility>

#include "engine/memory.h"
#include "process/listening.h"

namespace ostraka {

namespace {

int descriptor(const Arguments& args, size_t at) { return static_cast<int>(args.integer(at, 0, INT32_MAX)); }

struct Wait {
  uv_poll_t poll;
  napi_env env;
  napi_deferred deferred;
  napi_async_context context;
};

thread_local Wait* waiting = nullptr;

// Removes the socket from the event loop at once, so that the caller may close it, and resolves the promise later in
// this tick.
void endWait() {
  if (waiting == nullptr) return;
  uv_close(reinterpret_cast<uv_handle_t*>(&std::exchange(waiting, nullptr)->poll), [](uv_handle_t* handle) {
    const std::unique_ptr<Wait> wait(static_cast<Wait*>(handle->data));
    napi_handle_scope handles;
    napi_callback_scope callbacks;
    napi_value nothing;
    if (napi_open_handle_scope(wait->env, &handles) != napi_ok) return;
    if (napi_get_undefined(wait->env, &nothing) == napi_ok &&
        napi_open_callback_scope(wait->env, nothing, wait->context, &callbacks) == napi_ok) {
      napi_resolve_deferred(wait->env, wait->deferred, nothing);
      napi_close_callback_scope(wait->env, callbacks);
    }
    napi_async_destroy(wait->env, wait->context);
    napi_close_handle_scope(wait->env, handles);
  });
}

}  // namespace

napi_value listenOnAddress(const Arguments& args, Environment&) {
  return number(args.env, listenOn(args.text(0), static_cast<int>(args.integer(1, 0, 65535)), descriptor(args, 2)));
}

napi_value adoptListeningSocket(const Arguments& args, Environment&) {
  return number(args.env, adoptListener(descriptor(args, 0)));
}

napi_value acceptConnection(const Arguments& args, Environment&) {
  return number(args.env, acceptFrom(descriptor(args, 0)));
}

napi_value awaitConnection(const Arguments& args, Environment&) {
  const int fd = descriptor(args, 0);
  if (waiting != nullptr) throwType(args.env, "a thread awaits one connection at a time");
  uv_loop_t* loop;
  napi_value name;
  napi_value promise;
  auto wait = std::make_unique<Wait>();
  wait->env = args.env;
  check(napi_get_uv_event_loop(args.env, &loop));
  check(napi_create_string_utf8(args.env, "ostraka-accept", NAPI_AUTO_LENGTH, &name));
  check(napi_create_promise(args.env, &wait->deferred, &promise));
  check(napi_async_init(args.env, promise, name, &wait->context));
  if (const int status = uv_poll_init(loop, &wait->poll, fd); status != 0) {
    napi_async_destroy(args.env, wait->context);
    check(napi_resolve_deferred(args.env, wait->deferred, number(args.env, status)));
    return promise;
  }
  waiting = wait.release();
  waiting->poll.data = waiting;
  uv_poll_start(&waiting->poll, UV_READABLE, [](uv_poll_t*, int, int) { endWait(); });
  return promise;
}

napi_value stopAwaitingConnection(const Arguments& args, Environment&) {
  endWait();
  return undefined(args.env);
}

napi_value mapMemoryFile(const Arguments& args, Environment&) {
  const int fd = descriptor(args, 0);
  const int64_t offset = args.integer(1, 0, int64_t{1} << 40);
  const int64_t bytes = args.integer(2, 1, int64_t{1} << 30);
  struct stat status;
  if (fstat(fd, &status) != 0) return number(args.env, -errno);
  // A page beyond the end of the file would raise SIGBUS.
  if (status.st_size < offset + bytes) {
    if (!args.boolean(3)) return number(args.env, -ENXIO);
    if (ftruncate(fd, offset + bytes) != 0) return number(args.env, -errno);
  }
  void* const address = mapSharedAligned(fd, offset, static_cast<size_t>(bytes));
  if (address == nullptr) return number(args.env, -errno);
  const auto release = [](napi_env, void* data, void* size) { munmap(data, reinterpret_cast<uintptr_t>(size)); };
  napi_value result;
  void* const size = reinterpret_cast<void*>(static_cast<uintptr_t>(bytes));
  if (napi_create_external_arraybuffer(args.env, address, static_cast<size_t>(bytes), release, size, &result) !=
      napi_ok) {
    munmap(address, static_cast<size_t>(bytes));
    throw Thrown();
  }
  return result;
}

napi_value takeHugePagesFor(const Arguments& args, Environment&) {
  const Bytes bytes = args.bytes(0);
  takeHugePages(bytes.data, bytes.count);
  return undefined(args.env);
}

napi_value removePages(const Arguments& args, Environment&) {
  const Bytes bytes = args.bytes(0);
  const auto page = static_cast<uintptr_t>(sysconf(_SC_PAGESIZE));
  const auto from = reinterpret_cast<uintptr_t>(bytes.data);
  const uintptr_t first = (from + page - 1) / page * page;
  const uintptr_t end = (from + bytes.count) / page * page;
  if (first < end) madvise(reinterpret_cast<void*>(first), end - first, MADV_REMOVE);
  return undefined(args.env);
}

napi_value endWithParent(const Arguments& args, Environment&) {
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  return undefined(args.env);
}

}  // namespace ostraka
