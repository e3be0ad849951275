// The reads or writes of one task on one file: through the kernel's page cache, or past it (O_DIRECT, open(2)). They block; for the disk's own threads.
//
// Past it, no page is allocated, copied to and kept for a shard whose content the mount has cached already, and what is verified is what the disk has. It is a wish:
// where the file system, the place or the memory do not allow it, the same bytes go through the cache. Either way nothing is durable before the file is synced.
#ifndef OSTRAKA_IO_TRANSFER_H
#define OSTRAKA_IO_TRANSFER_H

#include <sys/uio.h>

#include <cstdint>
#include <vector>

namespace ostraka {

// Offsets, lengths and addresses of a direct transfer are multiples of this.
constexpr size_t kDirectAlignBytes = 4096;

enum class Route { kCached, kDirect };

class Transfer {
 public:
  // `fd` stays the caller's, and as it is: other threads use it meanwhile.
  Transfer(int fd, Route route);
  ~Transfer() { endDirect(); }
  Transfer(const Transfer&) = delete;
  Transfer& operator=(const Transfer&) = delete;

  bool direct() const { return direct_ >= 0; }
  // As `readFully` and `writeAll` of files.h.
  int64_t read(int64_t offset, uint8_t* bytes, size_t count);
  int64_t write(int64_t offset, std::vector<iovec> parts);

 private:
  void endDirect();

  const int fd_;
  int direct_ = -1;
  // Is only read directly: it may make checksums or parity of memory as it lies, like a device that needs stable pages.
  bool btrfs_ = false;
};

}  // namespace ostraka

#endif
