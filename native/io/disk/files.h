// File operations on one disk. The disk's directory is opened once, and all paths are resolved below its descriptor.
// The operations block, so they must run on the disk's own threads. Each returns a result of 0 or more, or a negative
// errno.
#ifndef OSTRAKA_IO_FILES_H
#define OSTRAKA_IO_FILES_H

#include <sys/types.h>
#include <sys/uio.h>

#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "disk/write-through.h"
#include "engine/engine.h"

namespace ostraka {

// A disk: its directory, its lock and three queues. With separate queues, neither a long sync nor a throttled write
// delays a user's read.
class Disk {
 public:
  explicit Disk(const std::shared_ptr<Core>& core)
      : fetches(std::make_shared<Queue>(core, 1, Haste::kPrompt, "ostraka-reads")),
        transfers(std::make_shared<Queue>(core, 1, Haste::kSteady, "ostraka-writes")),
        syncs(std::make_shared<Queue>(core, 1, Haste::kPrompt, "ostraka-syncs")) {}
  ~Disk();
  Disk(const Disk&) = delete;
  Disk& operator=(const Disk&) = delete;

  int64_t open(const std::string& path, std::string* identity);
  // Returns 0, or -ESTALE if `path` no longer leads to the directory that was opened.
  int64_t identityStillAt(const std::string& path) const;
  // Checks that the parent directory of `path` is the same whether it is reached from our descriptor or by name from
  // `root`.
  int64_t samePath(const std::string& root, const std::string& path) const;
  // Returns 0 if the lock was acquired. Otherwise returns the owner's pid, or 1 if that is unknown.
  int64_t lock(const std::string& path, bool forReading);
  // Releases the lock. The descriptor is closed on another thread, because closing may hang.
  void unlock();
  // Releases the lock and closes its descriptor on the calling thread.
  int64_t unlockNow();

  int64_t list(const std::string& path, std::vector<std::string>* names) const;
  int64_t makeDirectory(const std::string& path) const;
  int64_t unlink(const std::string& path) const;
  int64_t removeDirectory(const std::string& path) const;
  int64_t rename(const std::string& from, const std::string& to) const;
  int64_t syncDirectory(const std::string& path) const;
  int64_t syncAll() const;
  int64_t capacity(int64_t* totalBytes, int64_t* freeBytes) const;
  // Returns a descriptor.
  int64_t openFile(const std::string& path, bool create, bool write) const;

  int64_t oldestAgeMs() const;
  // Fails all queued and running tasks with ETIMEDOUT.
  void abandon() const;

  // Stripe reads on behalf of users.
  const std::shared_ptr<Queue> fetches;
  // Everything except fetches and syncs.
  const std::shared_ptr<Queue> transfers;
  const std::shared_ptr<Queue> syncs;
  WriteThrough writeThrough;

 private:
  int fd_ = -1;
  std::atomic<int> lockFd_{-1};
  dev_t device_ = 0;
  ino_t inode_ = 0;
};

// An open file. Its descriptor is closed when no task or handle refers to it any more.
class File {
 public:
  File(std::shared_ptr<Disk> disk, int fd) : disk(std::move(disk)), fd(fd) {}
  ~File() { disk->transfers->closeDescriptor(fd); }
  File(const File&) = delete;
  File& operator=(const File&) = delete;

  // Runs a write that also flushes the device's cache. A failed flush may have lost earlier writes, and the kernel
  // reports it only to its caller. Every later `sync` therefore fails too, even if nobody waits for this write any
  // more.
  template <typename Write>
  int64_t writeSynced(const Write& write) {
    const std::lock_guard<std::mutex> lock(flushing_);
    const int64_t status = write();
    if (status < 0) flushFailure_ = status;
    return status;
  }
  // Like `dataSync`. It also awaits a synced write in progress, whose flush may have failed already.
  int64_t sync();

  const std::shared_ptr<Disk> disk;
  const int fd;

 private:
  std::mutex flushing_;
  int64_t flushFailure_ = 0;
};

// The most names that `list` returns for one directory.
constexpr size_t kNamesMax = 1u << 20;

// True if the path stays below a directory: it is relative, shorter than PATH_MAX, and has no NUL and no empty, `.` or
// `..` component.
bool validRelativePath(const std::string& path);

// Writes all parts, continuing after short writes. Modifies `parts`.
int64_t writeAll(int fd, int64_t offset, std::vector<iovec>& parts);
// Reads up to `count` bytes; fewer only at the end of the file.
int64_t readFully(int fd, int64_t offset, uint8_t* bytes, size_t count);
// Opens a file or FIFO and reads it to its end. Only tests use this: a FIFO without a writer makes the thread hang.
int64_t readToEnd(const std::string& path);
// Fails with ENOENT if the file has been deleted, because its content could not be found again.
int64_t dataSync(int fd);
int64_t fileSize(int fd);
// The modification time in milliseconds since 1970, and 0 for an earlier one.
int64_t fileModifiedMs(int fd);
// Returns the file system's type as statfs(2) reports it, or 0 on failure.
uint32_t fileSystemOf(int fd);
// Returns the offset of the first byte at or after `offset` that is not in a hole, or the end of the file if there is
// none.
int64_t nextData(int fd, int64_t offset);
// Makes the kernel read a range into the page cache, and waits for the last byte.
int64_t prefetch(int fd, int64_t offset, int64_t count);
// The next two functions return this, and change nothing, if the file system does not support the operation.
inline constexpr int64_t kUnsupported = 1;
// Allocates space for a range that will be written. Neither the range nor anything after it may be allocated yet. If
// the file ends at `offset`, a failure leaves nothing allocated. The file's size stays the same, unless `mayGrow` is
// set and growing the file is faster.
int64_t preallocate(int fd, int64_t offset, int64_t count, bool mayGrow);
int64_t punchHole(int fd, int64_t offset, int64_t count);

}  // namespace ostraka

#endif
