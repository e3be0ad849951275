// Counts the reads, writes and syncs of a queue's threads, for `ostraka iostat`. Each disk has its own queues, so the
// counters of those queues are the disk's, whatever kind of task made the call.
#ifndef OSTRAKA_IO_TRAFFIC_H
#define OSTRAKA_IO_TRAFFIC_H

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>

namespace ostraka {

class Traffic {
 public:
  enum Kind { kRead, kWrite, kSync, kKinds };
  // The figures of each kind: calls, bytes and nanoseconds.
  static constexpr size_t kColumns = 3;
  static constexpr size_t kFigures = kKinds * kColumns;

  // The counters of the calling thread's queue, or null if the thread belongs to none.
  static inline thread_local Traffic* current = nullptr;

  // Counts one call, which lasts until the end of the scope.
  class Call {
   public:
    explicit Call(Kind kind) : kind_(kind), start_(std::chrono::steady_clock::now()) {}
    ~Call() {
      if (current == nullptr) return;
      const std::chrono::nanoseconds took = std::chrono::steady_clock::now() - start_;
      std::atomic<uint64_t>* const row = &current->figures_[kind_ * kColumns];
      row[0].fetch_add(1, std::memory_order_relaxed);
      row[1].fetch_add(bytes, std::memory_order_relaxed);
      row[2].fetch_add(static_cast<uint64_t>(took.count()), std::memory_order_relaxed);
    }
    Call(const Call&) = delete;
    Call& operator=(const Call&) = delete;

    // The bytes that were transferred.
    size_t bytes = 0;

   private:
    const Kind kind_;
    const std::chrono::steady_clock::time_point start_;
  };

  // Adds the counters to `totals`, which has kFigures elements. Any thread may call it.
  void addTo(double* totals) const {
    for (size_t at = 0; at < kFigures; at++)
      totals[at] += static_cast<double>(figures_[at].load(std::memory_order_relaxed));
  }

 private:
  std::atomic<uint64_t> figures_[kFigures] = {};
};

}  // namespace ostraka

#endif
