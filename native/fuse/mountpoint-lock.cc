#include "mountpoint-lock.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <linux/mount.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <memory>

namespace ostraka::fuse {

namespace {

constexpr char kAttribute[] = "trusted.ostraka.lock";
constexpr char kLasting[] = "lasting";
constexpr char kTemporary[] = "temporary";

struct CloseDirectory {
  void operator()(DIR* directory) const { closedir(directory); }
};
using Directory = std::unique_ptr<DIR, CloseDirectory>;

// Sets errno on failure.
Directory openBelowMounts(const std::string& path) {
  const std::string name = path.substr(path.rfind('/') + 1);
  const int tree = openParentWithoutMounts(path);
  if (tree < 0) return nullptr;
  const int fd = openat(tree, name.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
  const int error = errno;
  close(tree);
  errno = error;
  return Directory(fd < 0 ? nullptr : fdopendir(fd));
}

bool isImmutable(int fd) {
  int flags = 0;
  return ioctl(fd, FS_IOC_GETFLAGS, &flags) == 0 && (flags & FS_IMMUTABLE_FL) != 0;
}

int setImmutable(int fd, bool immutable) {
  int flags = 0;
  if (ioctl(fd, FS_IOC_GETFLAGS, &flags) < 0) return errno;
  flags = immutable ? flags | FS_IMMUTABLE_FL : flags & ~FS_IMMUTABLE_FL;
  return ioctl(fd, FS_IOC_SETFLAGS, &flags) < 0 ? errno : 0;
}

// Returns the value of the attribute, or an empty string.
std::string readKind(int fd) {
  char value[sizeof kTemporary];
  const ssize_t length = fgetxattr(fd, kAttribute, value, sizeof value);
  return std::string(value, length < 0 ? 0 : static_cast<size_t>(length));
}

// The attribute comes first, because it cannot be written to an immutable directory.
int setLock(int fd, const char* kind) {
  if (const int error = setImmutable(fd, false)) return error;
  if (fsetxattr(fd, kAttribute, kind, strlen(kind), 0) < 0) return errno;
  if (const int error = setImmutable(fd, true)) {
    fremovexattr(fd, kAttribute);
    return error;
  }
  return fsync(fd) < 0 ? errno : 0;
}

bool hasEntries(DIR* directory) {
  while (const dirent* entry = readdir(directory))
    if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0) return true;
  return false;
}

}  // namespace

int openParentWithoutMounts(const std::string& path) {
  const std::string parent = path.substr(0, path.rfind('/') + 1);
  return static_cast<int>(syscall(SYS_open_tree, AT_FDCWD, parent.c_str(), OPEN_TREE_CLONE | O_CLOEXEC));
}

int lockMountpoint(const std::string& path, bool lasting) {
  const Directory directory = openBelowMounts(path);
  if (!directory) return errno;
  const int fd = dirfd(directory.get());
  const bool becomesLasting = lasting && readKind(fd) == kTemporary;
  if (becomesLasting || !isImmutable(fd)) {
    if (const int error = setLock(fd, lasting ? kLasting : kTemporary)) return error;
  }
  return hasEntries(directory.get()) ? ENOTEMPTY : 0;
}

int unlockMountpoint(const std::string& path, bool lasting) {
  const Directory directory = openBelowMounts(path);
  if (!directory) return errno;
  const int fd = dirfd(directory.get());
  const std::string kind = readKind(fd);
  const bool isRemoved = kind == kTemporary || (lasting && kind == kLasting);
  if (!isRemoved) return 0;
  if (const int error = setImmutable(fd, false)) return error;
  return fremovexattr(fd, kAttribute) < 0 ? errno : 0;
}

int testMountpointLock(const std::string& path) {
  const Directory directory = openBelowMounts(path);
  if (!directory) return errno;
  if (!isImmutable(dirfd(directory.get()))) return ENOLCK;
  return hasEntries(directory.get()) ? ENOTEMPTY : 0;
}

}  // namespace ostraka::fuse
