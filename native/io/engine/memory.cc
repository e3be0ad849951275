// See memory.h.
#include "engine/memory.h"

#include <sys/mman.h>

#include <bitset>
#include <cerrno>
#include <mutex>
#include <new>
#include <vector>

namespace ostraka {

namespace {

// Kept for reuse: the parity of two stores in flight at the default blob size.
constexpr size_t kKeptBytesMax = 8 * 1024 * 1024;
constexpr size_t kGranuleBytes = 64 * 1024;
constexpr size_t kBounceBytes = 4 * kHugePageBytes;
// MADV_POPULATE_WRITE and MADV_COLLAPSE, which older headers lack.
constexpr int kPopulateWrite = 23;
constexpr int kCollapse = 25;

struct Piece {
  uint8_t* bytes;
  size_t capacity;
};

struct Pool {
  std::mutex mutex;
  std::vector<Piece> free;  // oldest first
  size_t freeBytes = 0;
  size_t keptBytesMax = kKeptBytesMax;
  uint8_t* bounce = nullptr;  // kBounceBytes, from the first that is taken on
  std::bitset<kBounceBytes / BounceBuffer::kBytes> bounceTaken;

  // What is beyond the bound; to be unmapped without the lock.
  std::vector<Piece> takeExcess() {
    std::vector<Piece> excess;
    while (freeBytes > keptBytesMax) {
      freeBytes -= free.front().capacity;
      excess.push_back(free.front());
      free.erase(free.begin());
    }
    return excess;
  }
};

// Never destroyed: threads that outlive the process's teardown may still use it.
Pool& pool() {
  static auto* instance = new Pool;
  return *instance;
}

void unmap(const std::vector<Piece>& pieces) {
  for (const Piece& piece : pieces) munmap(piece.bytes, piece.capacity);
}

size_t bytesToHugePage(const uint8_t* bytes) { return -reinterpret_cast<uintptr_t>(bytes) % kHugePageBytes; }

// Null: there is no memory.
uint8_t* map(size_t count) {
  const size_t slack = count < kHugePageBytes ? 0 : kHugePageBytes;
  void* mapped = mmap(nullptr, count + slack, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (mapped == MAP_FAILED) return nullptr;
  auto* bytes = static_cast<uint8_t*>(mapped);
  if (slack == 0) return bytes;
  const size_t before = bytesToHugePage(bytes);
  if (before > 0) munmap(bytes, before);
  munmap(bytes + before + count, slack - before);
  preferHugePages(bytes + before, count);
  return bytes + before;
}

}  // namespace

void preferHugePages(uint8_t* bytes, size_t count) {
  const size_t before = bytesToHugePage(bytes);
  if (count >= before + kHugePageBytes)
    madvise(bytes + before, (count - before) / kHugePageBytes * kHugePageBytes, MADV_HUGEPAGE);
}

uint8_t* mapSharedAligned(int fd, int64_t offset, size_t count) {
  // This reserves the addresses, and the file's mapping replaces it.
  uint8_t* const bytes = map(count);
  if (bytes == nullptr || mmap(bytes, count, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED, fd, offset) != MAP_FAILED)
    return bytes;
  const int error = errno;
  munmap(bytes, count);
  errno = error;
  return nullptr;
}

void takeHugePages(uint8_t* bytes, size_t count) {
  for (size_t at = bytesToHugePage(bytes); at + kHugePageBytes <= count; at += kHugePageBytes) {
    // The kernel does not collapse a range without any page.
    if (madvise(bytes + at, 1, kPopulateWrite) != 0 || madvise(bytes + at, kHugePageBytes, kCollapse) != 0) return;
  }
}

void releaseKeptMemory() {
  std::vector<Piece> kept;
  Pool& shared = pool();
  {
    std::lock_guard<std::mutex> lock(shared.mutex);
    kept.swap(shared.free);
    shared.freeBytes = 0;
    if (shared.bounce != nullptr && shared.bounceTaken.none())
      kept.push_back({std::exchange(shared.bounce, nullptr), kBounceBytes});
  }
  unmap(kept);
}

BounceBuffer::BounceBuffer() {
  Pool& shared = pool();
  std::lock_guard<std::mutex> lock(shared.mutex);
  if (shared.bounce == nullptr) shared.bounce = map(kBounceBytes);
  if (shared.bounce == nullptr || shared.bounceTaken.all()) return;
  size_t piece = 0;
  while (shared.bounceTaken[piece]) piece++;
  shared.bounceTaken.set(piece);
  bytes_ = shared.bounce + piece * kBytes;
}

BounceBuffer::~BounceBuffer() {
  if (bytes_ == nullptr) return;
  std::lock_guard<std::mutex> lock(pool().mutex);
  pool().bounceTaken.reset(static_cast<size_t>(bytes_ - pool().bounce) / kBytes);
}

MemoryDemand::MemoryDemand(size_t bytes) : bytes_(bytes) {
  std::lock_guard<std::mutex> lock(pool().mutex);
  pool().keptBytesMax += bytes_;
}

MemoryDemand::~MemoryDemand() {
  std::vector<Piece> excess;
  {
    std::lock_guard<std::mutex> lock(pool().mutex);
    pool().keptBytesMax -= bytes_;
    excess = pool().takeExcess();
  }
  unmap(excess);
}

Memory::Memory(size_t bytes) {
  const size_t capacity = (bytes + kGranuleBytes - 1) / kGranuleBytes * kGranuleBytes;
  Pool& shared = pool();
  {
    std::lock_guard<std::mutex> lock(shared.mutex);
    for (size_t i = shared.free.size(); i-- > 0;) {
      if (shared.free[i].capacity != capacity) continue;
      bytes_ = shared.free[i].bytes;
      capacity_ = capacity;
      shared.freeBytes -= capacity;
      shared.free.erase(shared.free.begin() + static_cast<std::ptrdiff_t>(i));
      return;
    }
  }
  bytes_ = map(capacity);
  if (bytes_ == nullptr) throw std::bad_alloc();
  capacity_ = capacity;
}

Memory::~Memory() {
  if (bytes_ == nullptr) return;
  std::vector<Piece> excess;
  Pool& shared = pool();
  {
    std::lock_guard<std::mutex> lock(shared.mutex);
    shared.free.push_back({bytes_, capacity_});
    shared.freeBytes += capacity_;
    excess = shared.takeExcess();
  }
  unmap(excess);
}

}  // namespace ostraka
