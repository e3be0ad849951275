// See files.h.
#include "disk/files.h"

#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/btrfs.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <sys/file.h>
#include <sys/fsuid.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <utility>

namespace ostraka {

namespace {

// A descriptor that is closed at the end of its scope.
class Descriptor {
 public:
  explicit Descriptor(int fd) : fd_(fd) {}
  ~Descriptor() {
    if (fd_ >= 0) ::close(fd_);
  }
  Descriptor(const Descriptor&) = delete;
  Descriptor& operator=(const Descriptor&) = delete;
  int get() const { return fd_; }
  int release() { return std::exchange(fd_, -1); }

 private:
  int fd_;
};

bool isOnBtrfs(int fd) { return fileSystemOf(fd) == BTRFS_SUPER_MAGIC; }

// Makes btrfs overwrite new files of this directory in place (chattr +C). Otherwise btrfs writes elsewhere and keeps
// the old blocks for as long as any of their neighbours are in use: an index grows with each changed page, and
// overwriting a log fails on a full disk. The flag also disables btrfs's checksums, but we have our own. If it cannot
// be set, the only cost is space.
void writeInPlace(int directory) {
  int flags = 0;
  if (ioctl(directory, FS_IOC_GETFLAGS, &flags) != 0 || (flags & FS_NOCOW_FL) != 0) return;
  flags |= FS_NOCOW_FL;
  ioctl(directory, FS_IOC_SETFLAGS, &flags);
}

int openRetrying(int directory, const char* path, int flags, mode_t mode = 0) {
  int fd;
  do fd = ::openat(directory, path, flags | O_CLOEXEC, mode);
  while (fd < 0 && errno == EINTR);
  return fd;
}

// Returns 0, or an errno if `name` must not be opened. Merely opening a device can have effects (starting a watchdog,
// rewinding a tape), and an untrusted disk may hold a device under the name of one of our files. A missing file is left
// for the caller to detect.
int refusal(int directory, const char* name) {
  struct stat status;
  if (fstatat(directory, name, &status, AT_SYMLINK_NOFOLLOW) != 0 || S_ISREG(status.st_mode)) return 0;
  return S_ISDIR(status.st_mode) ? EISDIR : S_ISLNK(status.st_mode) ? ELOOP : EINVAL;
}

// Opens the directory at `path` below `root`, following no links. '' is a second descriptor of `root`.
int openDirectoryBelow(int root, const std::string& path, int flags) {
  if (path.empty()) return openRetrying(root, ".", flags | O_DIRECTORY);
  int current = -1;
  for (size_t from = 0; from <= path.size();) {
    size_t to = path.find('/', from);
    if (to == std::string::npos) to = path.size();
    const bool last = to == path.size();
    const int next = openRetrying(current < 0 ? root : current, path.substr(from, to - from).c_str(),
                                  (last ? flags : O_PATH) | O_DIRECTORY | O_NOFOLLOW);
    const int error = errno;
    if (current >= 0) ::close(current);
    if (next < 0) {
      errno = error;
      return -1;
    }
    current = next;
    from = to + 1;
  }
  return current;
}

// A path split into an open parent and a name in it. For paths of one component the parent is the root itself.
class Place {
 public:
  Place(int root, const std::string& path) : opened_(-1), root_(root) {
    const size_t slash = path.rfind('/');
    name_ = slash == std::string::npos ? path : path.substr(slash + 1);
    if (slash == std::string::npos) return;
    opened_ = openDirectoryBelow(root, path.substr(0, slash), O_PATH);
    error_ = opened_ < 0 ? errno : 0;
  }
  ~Place() {
    if (opened_ >= 0) ::close(opened_);
  }
  Place(const Place&) = delete;
  Place& operator=(const Place&) = delete;

  int error() const { return error_; }
  int parent() const { return opened_ >= 0 ? opened_ : root_; }
  const char* name() const { return name_.c_str(); }

 private:
  int opened_;
  int root_;
  int error_ = 0;
  std::string name_;
};

// Runs `create`. In a process of root, it does so as the user who owns the lock file, and therefore the pool. The new
// entry is that user's from its first moment, so no crash leaves one of root behind, and no owner is ever changed.
// setfsuid(2) affects only this thread.
template <typename Create>
int createForOwner(int lockFd, int parent, Create create) {
  struct stat lock, directory;
  if (geteuid() != 0 || fstat(lockFd, &lock) != 0 || lock.st_uid == 0 || fstat(parent, &directory) != 0)
    return create();
  // In the directory of another user, the owner has access through the group.
  const int group = setfsgid(directory.st_uid == lock.st_uid ? lock.st_gid : directory.st_gid);
  const int user = setfsuid(lock.st_uid);
  const int created = create();
  const int error = errno;
  setfsuid(static_cast<uid_t>(user));
  setfsgid(static_cast<gid_t>(group));
  errno = error;
  // A directory that is closed to the user is root's, and so is its content.
  return created < 0 && error == EACCES ? create() : created;
}

int64_t result(int value) { return value < 0 ? -errno : value; }

}  // namespace

bool validRelativePath(const std::string& path) {
  if (path.empty() || path.size() >= PATH_MAX || path.find('\0') != std::string::npos) return false;
  for (size_t from = 0; from <= path.size();) {
    size_t to = path.find('/', from);
    if (to == std::string::npos) to = path.size();
    const std::string part = path.substr(from, to - from);
    if (part.empty() || part == "." || part == "..") return false;
    from = to + 1;
  }
  return true;
}

// ── The disk
// ────────────────────────────────────────────────────────────────────────────────────────────────────────────

Disk::~Disk() {
  unlock();
  transfers->closeDescriptor(fd_);
  fetches->close();
  transfers->close();
  syncs->close();
}

int64_t Disk::oldestAgeMs() const {
  return std::max({fetches->oldestAgeMs(), transfers->oldestAgeMs(), syncs->oldestAgeMs()});
}

void Disk::abandon() const {
  fetches->abandon();
  transfers->abandon();
  syncs->abandon();
}

// Names the file system that holds `fd`. Each btrfs subvolume has a device number of its own but shares its space with
// the others, so btrfs is named by its UUID, in the form that /sys/fs/btrfs uses.
static std::string fileSystemName(int fd, dev_t device) {
  btrfs_ioctl_fs_info_args info = {};
  if (fileSystemOf(fd) != BTRFS_SUPER_MAGIC || ioctl(fd, BTRFS_IOC_FS_INFO, &info) != 0) return std::to_string(device);
  std::string name = "btrfs";
  for (size_t i = 0; i < BTRFS_FSID_SIZE; i++) {
    if (i == 0 || i == 4 || i == 6 || i == 8 || i == 10) name += '-';
    char digits[3];
    snprintf(digits, sizeof digits, "%02x", info.fsid[i]);
    name += digits;
  }
  return name;
}

int64_t Disk::open(const std::string& path, std::string* identity) {
  if (fd_ >= 0) return -EALREADY;
  Descriptor fd(openRetrying(AT_FDCWD, path.c_str(), O_RDONLY | O_DIRECTORY));
  struct stat status;
  if (fd.get() < 0 || fstat(fd.get(), &status) != 0) return -errno;
  device_ = status.st_dev;
  inode_ = status.st_ino;
  fd_ = fd.release();
  *identity = fileSystemName(fd_, device_) + ":" + std::to_string(inode_);
  return 0;
}

int64_t Disk::identityStillAt(const std::string& path) const {
  struct stat status;
  if (stat(path.c_str(), &status) != 0) return -errno;
  return status.st_dev == device_ && status.st_ino == inode_ ? 0 : -ESTALE;
}

int64_t Disk::samePath(const std::string& root, const std::string& path) const {
  const Place place(fd_, path);
  if (place.error() != 0) return -place.error();
  const size_t slash = path.rfind('/');
  const std::string parent = slash == std::string::npos ? root : root + "/" + path.substr(0, slash);
  struct stat ours, named;
  if (fstat(place.parent(), &ours) != 0 || stat(parent.c_str(), &named) != 0) return -errno;
  return ours.st_dev == named.st_dev && ours.st_ino == named.st_ino ? 0 : -ESTALE;
}

int64_t Disk::lock(const std::string& path, bool forReading) {
  if (lockFd_.load() >= 0) return -EALREADY;
  const Place place(fd_, path);
  if (place.error() != 0) return -place.error();
  if (const int error = refusal(place.parent(), place.name())) return -error;
  int opened = openRetrying(place.parent(), place.name(), O_RDWR | O_CREAT | O_NOFOLLOW | O_NONBLOCK, 0600);
  // The lock of a read-only file system keeps others away all the same.
  if (opened < 0 && errno == EROFS && forReading)
    opened = openRetrying(place.parent(), place.name(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
  Descriptor fd(opened);
  if (fd.get() < 0) return -errno;
  // On a frozen file system the thread must hang here, before it has the lock: a hanging write would keep the lock even
  // after the process has exited.
  futimens(fd.get(), nullptr);
  if (flock(fd.get(), LOCK_EX | LOCK_NB) != 0) {
    if (errno != EWOULDBLOCK) return -errno;
    char text[32] = {};
    const int64_t count = readFully(fd.get(), 0, reinterpret_cast<uint8_t*>(text), sizeof text - 1);
    return count > 0 ? std::max<int64_t>(std::strtoll(text, nullptr, 10), 1) : 1;
  }
  // The pid is for people; a full disk must not keep us from owning it.
  const std::string text = std::to_string(getpid()) + "\n";
  if (ftruncate(fd.get(), 0) != 0 || pwrite(fd.get(), text.data(), text.size(), 0) < 0) {
    if (errno == EIO) return -EIO;
  }
  lockFd_.store(fd.release());
  return 0;
}

void Disk::unlock() { transfers->closeDescriptor(lockFd_.exchange(-1)); }

int64_t Disk::unlockNow() {
  const int fd = lockFd_.exchange(-1);
  if (fd >= 0) ::close(fd);
  return 0;
}

int64_t Disk::list(const std::string& path, std::vector<std::string>* names) const {
  Descriptor fd(openDirectoryBelow(fd_, path, O_RDONLY));
  if (fd.get() < 0) return -errno;
  DIR* stream = fdopendir(fd.get());
  if (stream == nullptr) return -errno;
  fd.release();
  int64_t status = 0;
  for (;;) {
    errno = 0;
    const dirent* entry = readdir(stream);
    if (entry == nullptr) {
      status = -errno;
      break;
    }
    if (std::strcmp(entry->d_name, ".") == 0 || std::strcmp(entry->d_name, "..") == 0) continue;
    if (names->size() >= kNamesMax) {
      status = -EOVERFLOW;
      break;
    }
    names->emplace_back(entry->d_name);
  }
  closedir(stream);
  return status;
}

int64_t Disk::makeDirectory(const std::string& path) const {
  const Place place(fd_, path);
  if (place.error() != 0) return -place.error();
  const auto make = [&] { return mkdirat(place.parent(), place.name(), 0700); };
  if (createForOwner(lockFd_.load(), place.parent(), make) != 0 && errno != EEXIST) return -errno;
  const Descriptor made(openRetrying(place.parent(), place.name(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW));
  // A link to a directory is none.
  if (made.get() < 0) return errno == ELOOP ? -ENOTDIR : -errno;
  if (isOnBtrfs(made.get())) writeInPlace(made.get());
  return 0;
}

int64_t Disk::unlink(const std::string& path) const {
  const Place place(fd_, path);
  return place.error() != 0 ? -place.error() : result(unlinkat(place.parent(), place.name(), 0));
}

int64_t Disk::removeDirectory(const std::string& path) const {
  const Place place(fd_, path);
  return place.error() != 0 ? -place.error() : result(unlinkat(place.parent(), place.name(), AT_REMOVEDIR));
}

int64_t Disk::rename(const std::string& from, const std::string& to) const {
  const Place source(fd_, from), target(fd_, to);
  if (source.error() != 0) return -source.error();
  if (target.error() != 0) return -target.error();
  return result(renameat(source.parent(), source.name(), target.parent(), target.name()));
}

int64_t Disk::syncDirectory(const std::string& path) const {
  Descriptor fd(openDirectoryBelow(fd_, path, O_RDONLY));
  return fd.get() < 0 ? -errno : result(fsync(fd.get()));
}

int64_t Disk::syncAll() const { return result(syncfs(fd_)); }

int64_t Disk::capacity(int64_t* totalBytes, int64_t* freeBytes) const {
  struct statvfs status;
  if (fstatvfs(fd_, &status) != 0) return -errno;
  *totalBytes = static_cast<int64_t>(status.f_blocks) * static_cast<int64_t>(status.f_frsize);
  *freeBytes = static_cast<int64_t>(status.f_bavail) * static_cast<int64_t>(status.f_frsize);
  return 0;
}

int64_t Disk::openFile(const std::string& path, bool create, bool write) const {
  const Place place(fd_, path);
  if (place.error() != 0) return -place.error();
  // Non-blocking has no meaning for regular files; it keeps a FIFO in our place from holding us up.
  if (const int error = create ? 0 : refusal(place.parent(), place.name())) return -error;
  const int flags = (write ? O_RDWR : O_RDONLY) | O_NOFOLLOW | O_NONBLOCK | (create ? O_CREAT | O_EXCL : 0);
  const auto open = [&] { return openRetrying(place.parent(), place.name(), flags, 0600); };
  Descriptor fd(create ? createForOwner(lockFd_.load(), place.parent(), open) : open());
  struct stat status;
  if (fd.get() < 0 || fstat(fd.get(), &status) != 0) return -errno;
  if (S_ISDIR(status.st_mode)) return -EISDIR;
  return S_ISREG(status.st_mode) ? fd.release() : -EINVAL;
}

// ── Files
// ───────────────────────────────────────────────────────────────────────────────────────────────────────────────

int64_t writeAll(int fd, int64_t offset, std::vector<iovec>& parts) {
  Traffic::Call call(Traffic::kWrite);
  for (size_t at = 0; at < parts.size();) {
    const int count = static_cast<int>(std::min<size_t>(parts.size() - at, IOV_MAX));
    ssize_t written = pwritev(fd, &parts[at], count, offset);
    if (written < 0) {
      if (errno == EINTR) continue;
      return -errno;
    }
    offset += written;
    call.bytes += static_cast<size_t>(written);
    bool progress = written > 0;
    for (; at < parts.size() && static_cast<size_t>(written) >= parts[at].iov_len; at++) {
      written -= static_cast<ssize_t>(parts[at].iov_len);
      progress = true;
    }
    if (at < parts.size()) {
      parts[at].iov_base = static_cast<uint8_t*>(parts[at].iov_base) + written;
      parts[at].iov_len -= static_cast<size_t>(written);
    }
    if (!progress) return -EIO;
  }
  return 0;
}

int64_t readFully(int fd, int64_t offset, uint8_t* bytes, size_t count) {
  Traffic::Call call(Traffic::kRead);
  size_t& done = call.bytes;
  while (done < count) {
    const ssize_t now = pread(fd, bytes + done, count - done, offset + static_cast<int64_t>(done));
    if (now == 0) break;
    if (now > 0)
      done += static_cast<size_t>(now);
    else if (errno != EINTR)
      return -errno;
  }
  return static_cast<int64_t>(done);
}

int64_t readToEnd(const std::string& path) {
  Descriptor fd(openRetrying(AT_FDCWD, path.c_str(), O_RDONLY));
  if (fd.get() < 0) return -errno;
  char bytes[64];
  ssize_t count;
  do count = read(fd.get(), bytes, sizeof bytes);
  while (count > 0 || (count < 0 && errno == EINTR));
  return count < 0 ? -errno : 0;
}

int64_t dataSync(int fd) {
  const Traffic::Call call(Traffic::kSync);
  int status;
  do status = fdatasync(fd);
  while (status != 0 && errno == EINTR);
  struct stat file;
  if (status != 0 || fstat(fd, &file) != 0) return -errno;
  return file.st_nlink == 0 ? -ENOENT : 0;
}

int64_t File::sync() {
  if (const int64_t status = dataSync(fd); status != 0) return status;
  const std::lock_guard<std::mutex> lock(flushing_);
  return flushFailure_;
}

int64_t fileSize(int fd) {
  struct stat status;
  return fstat(fd, &status) != 0 ? -errno : static_cast<int64_t>(status.st_size);
}

int64_t fileModifiedMs(int fd) {
  struct stat status;
  if (fstat(fd, &status) != 0) return -errno;
  return std::clamp<int64_t>(status.st_mtim.tv_sec, 0, int64_t{1} << 40) * 1000 + status.st_mtim.tv_nsec / 1000000;
}

uint32_t fileSystemOf(int fd) {
  struct statfs found;
  return fstatfs(fd, &found) == 0 ? static_cast<uint32_t>(found.f_type) : 0;
}

int64_t nextData(int fd, int64_t offset) {
  const off_t found = lseek(fd, offset, SEEK_DATA);
  if (found >= 0) return found;
  // No data from there on; or a file system that cannot tell, for which all is data.
  if (errno == ENXIO) return std::max(offset, fileSize(fd));
  return errno == EINVAL || errno == EOPNOTSUPP ? offset : -errno;
}

// Of one advice the kernel takes no more than it would read ahead, or one request of the device holds
// (force_page_cache_ra in mm/readahead.c). So in large steps, which make few requests, and for what these left out in
// those of its default.
static constexpr int64_t kAdviceSteps[] = {1024 * 1024, 128 * 1024};

int64_t prefetch(int fd, int64_t offset, int64_t count) {
  for (const int64_t step : kAdviceSteps)
    for (int64_t done = 0; done < count; done += step)
      if (const int error = posix_fadvise(fd, offset + done, std::min(step, count - done), POSIX_FADV_WILLNEED))
        return -error;
  uint8_t last;
  return std::min<int64_t>(0, readFully(fd, offset + count - 1, &last, 1));
}

static int64_t allocate(int fd, int mode, int64_t offset, int64_t count) {
  int status;
  do status = fallocate(fd, mode, offset, count);
  while (status != 0 && errno == EINTR);
  if (status == 0) return 0;
  return errno == EOPNOTSUPP || errno == ENOSYS ? kUnsupported : -errno;
}

int64_t punchHole(int fd, int64_t offset, int64_t count) {
  return allocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset, count);
}

// btrfs frees the space of one allocation only when all of it has been punched out. We therefore allocate in pieces as
// small as most records.
static constexpr int64_t kBtrfsPieceBytes = 32 * 1024;

int64_t preallocate(int fd, int64_t offset, int64_t count, bool mayGrow) {
  const bool btrfs = isOnBtrfs(fd);
  const int64_t pieceBytes = btrfs ? kBtrfsPieceBytes : count;
  // For each piece btrfs walks through all that lie between the file's end and it (btrfs_cont_expand): two million
  // steps for 64 MiB.
  const bool grows = btrfs && mayGrow && fileSize(fd) == offset;
  for (int64_t done = 0; done < count; done += pieceBytes) {
    const int64_t status =
        allocate(fd, grows ? 0 : FALLOC_FL_KEEP_SIZE, offset + done, std::min(pieceBytes, count - done));
    if (status == 0) continue;
    if (status == kUnsupported) return status;
    if (done > 0) punchHole(fd, offset, done);
    // ext4 keeps a partial allocation and punches nothing beyond the end of a file. If the file ends at `offset`,
    // truncating there frees it.
    if ((grows || fileSize(fd) == offset) && ftruncate(fd, offset) != 0) return -errno;
    return status;
  }
  return 0;
}

}  // namespace ostraka
