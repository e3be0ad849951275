// See transfer.h.
#include "disk/transfer.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <string>
#include <utility>

#include "disk/files.h"

namespace ostraka {

namespace {

// Reopens the same file, even if it was renamed or deleted. Each task does this: it takes microseconds, whereas keeping
// the descriptor would double the number that a pool needs.
int openDirect(int fd, bool synced) {
  const int flags = fcntl(fd, F_GETFL);
  if (flags < 0) return -1;
  return open(("/proc/self/fd/" + std::to_string(fd)).c_str(),
              (flags & O_ACCMODE) | O_DIRECT | O_CLOEXEC | (synced ? O_DSYNC : 0));
}

// An abandoned write continues from memory that may be refilled in the meantime. Devices that compute checksums or
// parity from that memory (iSCSI with digests, DRBD) would get them wrong. They declare this in sysfs
// (Documentation/ABI/stable/sysfs-block); for a partition, its parent disk does. Returns true if sysfs has no answer.
bool needsStablePages(int fd) {
  struct stat file;
  if (fstat(fd, &file) != 0) return true;
  const std::string device =
      "/sys/dev/block/" + std::to_string(major(file.st_dev)) + ":" + std::to_string(minor(file.st_dev));
  for (const char* below : {"/queue/stable_writes", "/../queue/stable_writes"}) {
    const int said = open((device + below).c_str(), O_RDONLY | O_CLOEXEC);
    if (said < 0) continue;
    uint8_t digit = 0;
    // `readFully` would count this as a read of the disk.
    const bool answered = pread(said, &digit, 1, 0) == 1;
    close(said);
    return !answered || digit != '0';
  }
  return true;
}

bool isAligned(const iovec& part) {
  return (reinterpret_cast<uintptr_t>(part.iov_base) | part.iov_len) % kDirectAlignBytes == 0;
}

// These errors do not indicate a faulty disk. They come from a disk with larger sectors, or from a kernel that cannot
// pin the memory.
bool isRefusal(int64_t result) { return result == -EINVAL || result == -EFAULT || result == -ENOMEM; }

}  // namespace

Transfer::Transfer(int fd, Route route, bool synced) : fd_(fd) {
  if (route != Route::kDirect) return;
  const uint32_t type = fileSystemOf(fd);
  btrfs_ = type == BTRFS_SUPER_MAGIC;
  // Those of which it is known, and tested, that they keep both routes to one file coherent, and that a sync by any
  // descriptor covers both.
  if (type == EXT4_SUPER_MAGIC || type == XFS_SUPER_MAGIC || btrfs_) direct_ = openDirect(fd, synced);
}

void Transfer::endDirect() {
  if (direct()) close(std::exchange(direct_, -1));
}

int64_t Transfer::read(int64_t offset, uint8_t* bytes, size_t count) {
  if (direct()) {
    // btrfs takes no page fault in a direct read, and may then answer from the cache without saying so
    // (btrfs_direct_read; seen with Linux 7.3).
    for (size_t at = 0; btrfs_ && at < count; at += kDirectAlignBytes) bytes[at] = 0;
    const int64_t got = readFully(direct_, offset, bytes, count);
    if (!isRefusal(got)) return got;
    endDirect();
  }
  return readFully(fd_, offset, bytes, count);
}

int64_t Transfer::write(int64_t offset, std::vector<iovec> parts) {
  if (direct() && std::all_of(parts.begin(), parts.end(), isAligned) && !btrfs_ && !needsStablePages(fd_)) {
    std::vector<iovec> rest = parts;
    const int64_t status = writeAll(direct_, offset, rest);
    if (!isRefusal(status)) return status;
  }
  endDirect();
  return writeAll(fd_, offset, parts);
}

}  // namespace ostraka
