// Memory that processes share through a named file and that outlives them. The journal uses it.
#ifndef OSTRAKA_IO_SHARED_MEMORY_H
#define OSTRAKA_IO_SHARED_MEMORY_H

#include <cstddef>
#include <cstdint>
#include <string>

namespace ostraka {

// Maps the file, creating it with `bytes` zeros if it does not exist. Returns 0 and sets `address`, or returns a
// negative errno: EPERM if the file is not ours, EINVAL if it is not a regular file of this size.
int64_t mapShared(const std::string& path, size_t bytes, void** address);
void unmapShared(void* address, size_t bytes);
// True if the directory is on tmpfs.
bool isTmpfs(const std::string& directory);
// Sets PR_SET_IO_FLUSHER, so that memory reclaim in this thread does not wait for a file system that we serve.
bool setIoFlusher();

}  // namespace ostraka

#endif
