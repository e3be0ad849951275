// The reads or writes of one task on one file, either through the page cache or direct (O_DIRECT, see open(2)). The
// calls block, so they must run on the disk's own threads.
//
// Direct I/O avoids caching a shard whose content the mount has already cached, and it verifies what is really on the
// disk. It is best effort: if the file system, the offset or the memory does not allow it, the same bytes go through
// the cache. Either way, nothing is durable until the file is synced.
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
  // The caller keeps ownership of `fd`. Its flags are not changed, because other threads use it concurrently. With
  // `synced`, a direct write also flushes the device's cache (write-through.h).
  Transfer(int fd, Route route, bool synced = false);
  ~Transfer() { endDirect(); }
  Transfer(const Transfer&) = delete;
  Transfer& operator=(const Transfer&) = delete;

  bool direct() const { return direct_ >= 0; }
  // These work like `readFully` and `writeAll` in files.h.
  int64_t read(int64_t offset, uint8_t* bytes, size_t count);
  int64_t write(int64_t offset, std::vector<iovec> parts);

 private:
  void endDirect();

  const int fd_;
  int direct_ = -1;
  // btrfs gets direct reads only. Like a device that needs stable pages, it may compute checksums or parity from memory
  // during a write.
  bool btrfs_ = false;
};

}  // namespace ostraka

#endif
