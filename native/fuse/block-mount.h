// Mounts a connection as a file system on a block device ("fuseblk"). Only for such a mount does the kernel make
// umount(2) and sync(2) wait for the server. The device is a loop device of one page. It holds no data, and the kernel
// detaches it when the file system ends.
//
// Only ostraka-waiter may call this. The function changes the working directory, and closing the device waits for a
// sync(2) that may be waiting for the daemon.
#pragma once

namespace ostraka::fuse {

struct BlockMount {
  int connection;
  const char* source;  // as shown by mount(8); must be valid as the name of a file
  const char* mountpoint;
  const char* type;
  unsigned long flags;
  const char* options;
  // "new" for a new loop device, "relayed" for a new one with a relay (sync-relay.h), or the path of the device of a
  // connection that is mounted once more.
  const char* device;
};

// Returns 0 or an errno. With a relay, it prints the name of the relay's socket.
int mountOnBlockDevice(const BlockMount& request);

}  // namespace ostraka::fuse
