// Measures the duration of every event-loop tick, excluding sleep. The usual method, a timer that measures its own
// lateness, would see only some ticks and would wake an idle process.
#ifndef OSTRAKA_IO_LOOP_METER_H
#define OSTRAKA_IO_LOOP_METER_H

#include <uv.h>

#include <array>
#include <cstdint>
#include <memory>

namespace ostraka {

// Must be used on the loop's own thread. It does not keep the loop alive.
class LoopMeter {
 public:
  // src/pool/process/loop-delay.ts reads this struct's memory directly. The buckets are those of
  // src/base/async/histogram.ts.
  struct Figures {
    double stalls = 0;
    // Stalls explained by the thread's own CPU time. In the other stalls it was waiting for a CPU, a page or a lock.
    double ownStalls = 0;
    double maxUs = 0;
    std::array<double, 36> buckets{};
  };

  // Starts measuring at the next tick. A tick longer than `stallUs` is a stall. The loop must have
  // UV_METRICS_IDLE_TIME, as Node's loops do.
  LoopMeter(uv_loop_t* loop, uint64_t stallUs);
  ~LoopMeter();
  LoopMeter(const LoopMeter&) = delete;
  LoopMeter& operator=(const LoopMeter&) = delete;

  const Figures& figures() const { return figures_; }

 private:
  void tickEnded();

  // Allocated separately, because the loop uses the handle for one more tick after it is closed.
  std::unique_ptr<uv_prepare_t> handle_ = std::make_unique<uv_prepare_t>();
  const uint64_t stallUs_;
  // When the last tick ended (0 before the first) and when `workedUs_` was read, on a clock that stops while the loop
  // sleeps.
  uint64_t tickEndedUs_ = 0;
  uint64_t sampledUs_ = 0;
  uint64_t workedUs_ = 0;
  Figures figures_;
};

}  // namespace ostraka

#endif
