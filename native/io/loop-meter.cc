// See loop-meter.h.
#include "loop-meter.h"

#include <algorithm>
#include <ctime>

namespace ostraka {

LoopMeter::LoopMeter(uv_loop_t* loop, uint64_t stallUs) : stallUs_(stallUs) {
  uv_prepare_init(loop, handle_.get());
  handle_->data = this;
  uv_prepare_start(handle_.get(), [](uv_prepare_t* handle) { static_cast<LoopMeter*>(handle->data)->turned(); });
  uv_unref(reinterpret_cast<uv_handle_t*>(handle_.get()));
}

LoopMeter::~LoopMeter() {
  uv_close(reinterpret_cast<uv_handle_t*>(handle_.release()), [](uv_handle_t* handle) { delete reinterpret_cast<uv_prepare_t*>(handle); });
}

void LoopMeter::turned() {
  timespec worked{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &worked);
  const uint64_t workedNs = static_cast<uint64_t>(worked.tv_sec) * 1000000000 + static_cast<uint64_t>(worked.tv_nsec);
  const uint64_t awakeNs = uv_hrtime() - uv_metrics_idle_time(handle_->loop);
  if (awakeNs_ != 0) {
    add(figures_.elapsed, awakeNs - awakeNs_);
    add(figures_.worked, workedNs - workedNs_);
  }
  awakeNs_ = awakeNs;
  workedNs_ = workedNs;
}

void LoopMeter::add(Turns& turns, uint64_t nanoseconds) const {
  const uint64_t us = nanoseconds / 1000;
  size_t bucket = 0;
  while (us >> bucket != 0 && bucket + 1 < turns.buckets.size()) bucket++;
  turns.buckets[bucket]++;
  turns.maxUs = std::max(turns.maxUs, static_cast<double>(us));
  if (us > stallUs_) turns.stalls++;
}

}  // namespace ostraka
