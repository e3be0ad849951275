#include "block-mount.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/loop.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <unistd.h>

#include <cstdio>
#include <cstring>

#include "detached-mount.h"
#include "sync-relay.h"

namespace ostraka::fuse {

namespace {

// Another process may take the free device first.
constexpr int kAttemptsMax = 100;
// What losetup(8) shows as the device's file.
constexpr char kFileName[] = "ostraka-mount";

// Returns the descriptor of a loop device on `file`, or -1. Closes `file`.
int attachLoop(int file) {
  if (file < 0) return -1;
  const int control = open("/dev/loop-control", O_RDWR | O_CLOEXEC);
  if (control < 0) return -1;
  loop_config config = {};
  config.fd = static_cast<__u32>(file);
  config.info.lo_flags = LO_FLAGS_AUTOCLEAR;
  for (int attempt = 0; attempt < kAttemptsMax; attempt++) {
    const int number = ioctl(control, LOOP_CTL_GET_FREE);
    if (number < 0) return -1;
    char path[32];
    snprintf(path, sizeof path, "/dev/loop%d", number);
    const int device = open(path, O_RDWR | O_CLOEXEC);
    if (device < 0) return -1;
    if (ioctl(device, LOOP_CONFIGURE, &config) == 0) {
      close(control);
      close(file);
      return device;
    }
    if (errno != EBUSY) return -1;
    close(device);
  }
  return -1;
}

// The kernel takes the source as the path of the device, and shows it unchanged. The call is therefore made in a
// private directory, where a link with the name of the source leads to the device.
int mountDevice(const BlockMount& request, int device) {
  const int directory = mountDetached("tmpfs", {});
  if (directory < 0 || fchdir(directory) < 0) return errno;
  if (strchr(request.source, '/') != nullptr) return EINVAL;
  if (symlink(DescriptorPath(device).text, request.source) < 0) return errno;
  char options[320];
  snprintf(options, sizeof options, "%s,blksize=%d", request.options, getpagesize());
  const int error = ::mount(request.source, request.mountpoint, request.type, request.flags, options) < 0 ? errno : 0;
  close(directory);
  return error;
}

int mountOnNewDevice(const BlockMount& request) {
  const int file = memfd_create(kFileName, MFD_CLOEXEC);
  if (file < 0 || ftruncate(file, getpagesize()) < 0) return errno;
  const int writable = attachLoop(file);
  if (writable < 0) return errno;
  // A kernel may refuse to mount a device that is open for writing (CONFIG_BLK_DEV_WRITE_MOUNTED).
  const int device = open(DescriptorPath(writable).text, O_RDONLY | O_CLOEXEC);
  if (device < 0) return errno;
  close(writable);
  return mountDevice(request, device);
}

int mountOnRelayedDevice(const BlockMount& request) {
  SyncRelay relay;
  const int device = attachLoop(relay.start(request.connection, kFileName));
  if (device < 0) return errno;
  if (const int error = mountDevice(request, device)) return error;
  relay.mark(device);
  printf("%s\n", relay.socketName());
  return 0;
}

int mountOnceMore(const BlockMount& request) {
  const int device = open(request.device, O_RDONLY | O_CLOEXEC);
  if (device < 0) return errno;
  // If the connection has ended, the device may have gone to another file system.
  pollfd connection = {request.connection, 0, 0};
  if (poll(&connection, 1, 0) != 0) return ENOTCONN;
  return mountDevice(request, device);
}

}  // namespace

int mountOnBlockDevice(const BlockMount& request) {
  int error;
  if (strcmp(request.device, "new") == 0)
    error = mountOnNewDevice(request);
  else if (strcmp(request.device, "relayed") == 0)
    error = mountOnRelayedDevice(request);
  else
    error = mountOnceMore(request);
  // The close of the device may wait for as long as any process holds the connection.
  close(request.connection);
  return error;
}

}  // namespace ostraka::fuse
