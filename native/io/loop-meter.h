// How long each turn of an event loop takes, without what it sleeps. A timer that looks how late it is sees only the turns that it falls into, and wakes a
// process that has nothing to do.
#ifndef OSTRAKA_IO_LOOP_METER_H
#define OSTRAKA_IO_LOOP_METER_H

#include <uv.h>

#include <array>
#include <cstdint>
#include <memory>

namespace ostraka {

// For the loop's own thread. It does not keep the loop alive.
class LoopMeter {
 public:
  // src/daemon/process/loop-delay.ts reads these as they lie; the buckets are those of src/base/async/histogram.ts.
  struct Figures {
    double stalls = 0;
    // Those that the thread's processor time alone makes stalls: in the others it waited for a processor, a page or a lock.
    double ownStalls = 0;
    double maxUs = 0;
    std::array<double, 36> buckets{};
  };

  // Counts from the next turn on. One of more than `stallUs` is a stall. The loop has UV_METRICS_IDLE_TIME, as Node's have.
  LoopMeter(uv_loop_t* loop, uint64_t stallUs);
  ~LoopMeter();
  LoopMeter(const LoopMeter&) = delete;
  LoopMeter& operator=(const LoopMeter&) = delete;

  const Figures& figures() const { return figures_; }

 private:
  void turned();

  // Apart, since the loop holds on to it for a turn after it is closed.
  std::unique_ptr<uv_prepare_t> handle_ = std::make_unique<uv_prepare_t>();
  const uint64_t stallUs_;
  // By a clock that stands while the loop sleeps: when the last turn ended (0 before the first), and when `workedUs_` was read.
  uint64_t turnedUs_ = 0;
  uint64_t lookedUs_ = 0;
  uint64_t workedUs_ = 0;
  Figures figures_;
};

}  // namespace ostraka

#endif
