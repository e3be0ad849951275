// System calls that a service needs and Node lacks: sending a datagram to a Unix socket, execve(2), and those that
// protect a key.
#ifndef OSTRAKA_IO_SERVICE_H
#define OSTRAKA_IO_SERVICE_H

#include <cstdint>
#include <string>
#include <vector>

namespace ostraka {

// Sends one datagram to the socket at `path` without blocking. A path that begins with '@' is in the abstract
// namespace, as in sd_notify(3). `passed` is a descriptor to send along (SCM_RIGHTS), or -1. Returns 0 or a negative
// errno; EAGAIN means that the receiver's queue is full.
int64_t sendDatagram(const std::string& path, const std::string& text, int passed);

// Replaces this process with another program (execve). The standard streams stay open and become blocking again. Those
// in `kept` also stay open unless they are -1, and all other descriptors are closed. The environment keeps the caller's
// order. Returns only on failure, with a negative errno. EBUSY means that a thread hangs on a disk, and execve would
// wait for it.
int64_t exec(const std::string& program, const std::vector<std::string>& arguments,
             const std::vector<std::string>& environment, const std::vector<int>& kept);

// Creates an anonymous file in memory that is closed on execve. Returns its descriptor or a negative errno.
int64_t createMemoryFile(const std::string& name);

// Until the next execve, the process dumps no core, and unprivileged processes cannot read its memory or its
// descriptors.
void forbidCoreDumps();

}  // namespace ostraka

#endif
