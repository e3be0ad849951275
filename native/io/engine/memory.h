// Large, page-aligned buffers for shards in transit. Freed buffers return to the operating system, except for a bounded
// amount kept for reuse.
#ifndef OSTRAKA_IO_MEMORY_H
#define OSTRAKA_IO_MEMORY_H

#include <cstddef>
#include <cstdint>
#include <utility>

namespace ostraka {

// A disk transfers a huge page as one piece instead of 512, which is up to three times as fast in a virtual machine.
constexpr size_t kHugePageBytes = 2 * 1024 * 1024;

// Requests huge pages for the parts of this memory that can hold one (madvise(2), MADV_HUGEPAGE). The kernel may still
// use small pages.
void preferHugePages(uint8_t* bytes, size_t count);

// Maps a range of a file for reading and writing, at an address where huge pages can lie. Returns null and sets errno
// if it fails.
uint8_t* mapSharedAligned(int fd, int64_t offset, size_t count);

// Allocates the parts of a shared mapping that can hold a huge page as such pages, and keeps their content (madvise(2),
// MADV_COLLAPSE). Most systems ignore MADV_HUGEPAGE for shared memory. Linux before 6.1, or without a free huge page,
// still uses small pages.
void takeHugePages(uint8_t* bytes, size_t count);

// Frees the memory that is kept for reuse.
void releaseKeptMemory();

class Memory {
 public:
  Memory() = default;
  // Throws std::bad_alloc.
  explicit Memory(size_t bytes);
  Memory(Memory&& other) noexcept
      : bytes_(std::exchange(other.bytes_, nullptr)), capacity_(std::exchange(other.capacity_, 0)) {}
  Memory& operator=(Memory&& other) noexcept {
    std::swap(bytes_, other.bytes_);
    std::swap(capacity_, other.capacity_);
    return *this;
  }
  ~Memory();

  uint8_t* get() const { return bytes_; }

 private:
  uint8_t* bytes_ = nullptr;
  size_t capacity_ = 0;
};

// A buffer for direct reads. All disks share a few of these, which lie in huge pages.
class BounceBuffer {
 public:
  // A record's header and 1 MiB.
  static constexpr size_t kBytes = 1024 * 1024 + 4096;

  BounceBuffer();
  ~BounceBuffer();
  BounceBuffer(const BounceBuffer&) = delete;
  BounceBuffer& operator=(const BounceBuffer&) = delete;

  // Returns page-aligned memory, or null if all buffers are in use. Callers never wait for a buffer, because a hung
  // thread keeps its own.
  uint8_t* get() const { return bytes_; }

 private:
  uint8_t* bytes_ = nullptr;
};

// While this object lives, `bytes` more memory is kept for reuse. It helps a series of jobs that need buffers of the
// same sizes, since every page that is new to the process costs a page fault and zeroing.
class MemoryDemand {
 public:
  explicit MemoryDemand(size_t bytes);
  ~MemoryDemand();
  MemoryDemand(const MemoryDemand&) = delete;
  MemoryDemand& operator=(const MemoryDemand&) = delete;

 private:
  const size_t bytes_;
};

}  // namespace ostraka

#endif
