// See transfer.h.
#include "transfer.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <string>
#include <utility>

#include "files.h"

namespace ostraka {

namespace {

// Those of which it is known, and tested, that they keep both routes to one file coherent, and that a sync by any descriptor covers both.
bool takesBothRoutes(int fd) {
  struct statfs found;
  return fstatfs(fd, &found) == 0 && (found.f_type == EXT4_SUPER_MAGIC || found.f_type == XFS_SUPER_MAGIC);
}

// The very file, whatever has become of its name. For each task anew: that takes microseconds, and one that is kept would double the descriptors of a pool.
int openDirect(int fd) {
  const int flags = fcntl(fd, F_GETFL);
  if (flags < 0 || !takesBothRoutes(fd)) return -1;
  return open(("/proc/self/fd/" + std::to_string(fd)).c_str(), (flags & O_ACCMODE) | O_DIRECT | O_CLOEXEC);
}

// A write that is given up goes on from memory that is filled anew meanwhile. Devices that make checksums or parity of it as it lies (iSCSI with digests, DRBD) would
// get them wrong, and say so in sysfs (Documentation/ABI/stable/sysfs-block); a partition's disk says it for that. True where nobody says anything.
bool needsStablePages(int fd) {
  struct stat file;
  if (fstat(fd, &file) != 0) return true;
  const std::string device = "/sys/dev/block/" + std::to_string(major(file.st_dev)) + ":" + std::to_string(minor(file.st_dev));
  for (const char* below : {"/queue/stable_writes", "/../queue/stable_writes"}) {
    const int said = open((device + below).c_str(), O_RDONLY | O_CLOEXEC);
    if (said < 0) continue;
    uint8_t digit = 0;
    readFully(said, 0, &digit, 1);
    close(said);
    return digit != '0';
  }
  return true;
}

bool isAligned(const iovec& part) { return (reinterpret_cast<uintptr_t>(part.iov_base) | part.iov_len) % kDirectAlignBytes == 0; }

// It says nothing about the disk: one with larger sectors refuses so, and a kernel that cannot pin the memory.
bool isRefusal(int64_t result) { return result == -EINVAL || result == -EFAULT || result == -ENOMEM; }

}  // namespace

Transfer::Transfer(int fd, Route route) : fd_(fd), direct_(route == Route::kDirect ? openDirect(fd) : -1) {}

void Transfer::endDirect() {
  if (direct()) close(std::exchange(direct_, -1));
}

int64_t Transfer::read(int64_t offset, uint8_t* bytes, size_t count) {
  if (direct()) {
    const int64_t got = readFully(direct_, offset, bytes, count);
    if (!isRefusal(got)) return got;
    endDirect();
  }
  return readFully(fd_, offset, bytes, count);
}

int64_t Transfer::write(int64_t offset, std::vector<iovec> parts) {
  if (direct() && std::all_of(parts.begin(), parts.end(), isAligned) && !needsStablePages(fd_)) {
    std::vector<iovec> rest = parts;
    const int64_t status = writeAll(direct_, offset, rest);
    if (!isRefusal(status)) return status;
  }
  endDirect();
  return writeAll(fd_, offset, parts);
}

}  // namespace ostraka
