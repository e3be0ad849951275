// Decides when a disk's direct writes are synced one by one (O_DSYNC).
//
// Direct writes collect in the device's cache. Many devices serve no read while a sync flushes that, which takes
// hundreds of milliseconds after a second of writing. So while small reads have to wait for a disk, each direct write
// flushes its own data, and no flush is long. That helps nobody on a disk whose shortest sync is slow already, such as
// a rotating one, so there it is only tried now and then.
//
// Durability never depends on this. The ordinary sync still follows.
#ifndef OSTRAKA_IO_WRITE_THROUGH_H
#define OSTRAKA_IO_WRITE_THROUGH_H

#include <atomic>
#include <cstddef>
#include <cstdint>

namespace ostraka {

class WriteThrough {
 public:
  // A larger read belongs to a stream, whose read-ahead hides a flush.
  static constexpr size_t kSmallReadBytes = 128 * 1024;
  // A read that takes this long has waited for the device. Writes are then synced for kReadersMs.
  static constexpr int64_t kSlowReadMs = 3;
  static constexpr int64_t kReadersMs = 5000;
  // A rotating disk needs longer than this to write a shard and to commit its file system's journal.
  static constexpr int64_t kSlowWriteMs = 15;
  // After this many slow synced writes in a row, none is synced for kRestMs. A rotating disk loses about 1 % of its
  // time to the attempts.
  static constexpr int kSlowWritesMax = 32;
  static constexpr int64_t kRestMs = 60000;

  // The thread that reads for users calls this. All times are monotonic.
  void noteRead(size_t bytes, int64_t startMs, int64_t endMs) {
    if (bytes <= kSmallReadBytes && endMs - startMs >= kSlowReadMs)
      readersUntilMs_.store(endMs + kReadersMs, std::memory_order_relaxed);
  }

  // Only the disk's one writing thread calls this method and the next.
  bool wanted(int64_t nowMs) const {
    return nowMs >= restUntilMs_ && nowMs < readersUntilMs_.load(std::memory_order_relaxed);
  }

  void noteSyncedWrite(int64_t startMs, int64_t endMs) {
    slowWrites_ = endMs - startMs < kSlowWriteMs ? 0 : slowWrites_ + 1;
    if (slowWrites_ < kSlowWritesMax) return;
    slowWrites_ = 0;
    restUntilMs_ = endMs + kRestMs;
  }

 private:
  std::atomic<int64_t> readersUntilMs_{0};
  int64_t restUntilMs_ = 0;
  int slowWrites_ = 0;
};

}  // namespace ostraka

#endif
