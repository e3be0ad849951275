// Makes sync(2) and syncfs(2) wait for the daemon on kernels that send it no SYNCFS.
//
// Both calls write the dirty pages of a file system's block device, and wait for them. The device's only page is
// therefore kept dirty, and its file lies on a second FUSE connection. Two processes do this, and outlive the daemons:
//
//   the kernel ──WRITE──▶ relay ──1. "mark"──▶ marker, which makes the page dirty again
//                           └─────2. "sync"──▶ daemon, whose answer is the reply to the WRITE
//
// In this order, a call that finds the page clean has begun before the daemon was asked, and waits for that WRITE. Any
// other call causes a WRITE of its own. The kernel also writes the page by itself, about every 30 seconds.
//
// The marker is a process of its own, because closing the device may wait for the relay. Both exit when the mount's
// connection has ended.
//
// The daemon connects to an abstract socket. It answers each byte with a byte: 0 if everything is durable, and 1 if
// not. It sends 2 when the connection has ended. src/frontend/fuse/sync/sync-relay.ts is its side.
#pragma once
#include <sys/un.h>

namespace ostraka::fuse {

class SyncRelay {
 public:
  // Starts the relay for a mount's connection. Returns the file for the loop device, or -1.
  int start(int connection, const char* fileName);
  // Makes the page of the mounted device dirty, and starts the marker.
  void mark(int device);
  // Five hexadecimal digits, which the kernel has chosen (unix(7), autobind).
  const char* socketName() const { return address_.sun_path + 1; }

 private:
  sockaddr_un address_ = {};
  int toRelay_ = -1;
};

}  // namespace ostraka::fuse
