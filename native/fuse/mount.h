// Mounts, unmounts and probes mount points. Every function here may block on another file system or on our own mount,
// so none may be called on the thread that serves the mount.
#pragma once
#include <cstdint>
#include <string>

namespace ostraka::fuse {

struct MountRequest {
  std::string mountpoint;
  std::string source;   // as shown by mount(8); no comma, no backslash
  std::string subtype;  // the type is fuse.SUBTYPE, or with a device fuseblk.SUBTYPE
  std::string device;   // empty, or as in block-mount.h; ignored with byHelper
  uint32_t maxReadBytes = 0;
  bool allowOther = false;
  bool readOnly = false;
  bool noExec = false;
  bool noAtime = false;
  bool setId = false;     // without MS_NOSUID; ignored with byHelper
  bool devices = false;   // without MS_NODEV; ignored with byHelper
  bool byHelper = false;  // use fusermount3, for users without the right to call mount(2)
  int connection = 0;     // if not 0, the descriptor of a mounted file system, which is mounted once more
};

struct Outcome {
  int error = 0;  // an errno, or 0 on success
  int fd = -1;    // after `mount`: the connection to the kernel
  // Says what has failed. After a mount with a relay, it is the name of the relay's socket.
  std::string message;
};

// Here and below, `waiter` is the path of ostraka-waiter, which makes the blocking call on behalf of this process.
Outcome mount(const std::string& waiter, const MountRequest& request);
// A lazy unmount detaches at once and finishes when the last user has left. A normal one fails with EBUSY while the
// mount is in use.
Outcome unmount(const std::string& waiter, const std::string& mountpoint, bool lazy, bool byHelper);
// Calls statfs(2), which fails with ENOTCONN on a mount whose server has died.
Outcome probe(const std::string& waiter, const std::string& path);
// Aborts a mount's connection to the kernel, which fails all waiting requests. The dead mount stays in place.
Outcome cut(const std::string& waiter, const std::string& mountpoint);
// Starts the process that sends notifications over this connection. `mount` is the kernel's number of the connection,
// or 0 if unknown. The result's `fd` is a socket to the process, which ends when the socket is closed.
Outcome startNotifier(const std::string& waiter, int connection, uint32_t mount);

}  // namespace ostraka::fuse
