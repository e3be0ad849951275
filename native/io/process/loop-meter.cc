// See loop-meter.h.
#include "process/loop-meter.h"

#include <algorithm>
#include <ctime>
#include <utility>

namespace ostraka {

namespace {

// Reading the thread's CPU time is a system call, too costly for every tick. Up to this much time of earlier ticks may
// be charged to a stall.
constexpr uint64_t kSampleUs = 1000;

uint64_t threadMicroseconds() {
  timespec time{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return static_cast<uint64_t>(time.tv_sec) * 1000000 + static_cast<uint64_t>(time.tv_nsec) / 1000;
}

}  // namespace

LoopMeter::LoopMeter(uv_loop_t* loop, uint64_t stallUs) : stallUs_(stallUs) {
  uv_prepare_init(loop, handle_.get());
  handle_->data = this;
  uv_prepare_start(handle_.get(), [](uv_prepare_t* handle) { static_cast<LoopMeter*>(handle->data)->tickEnded(); });
  uv_unref(reinterpret_cast<uv_handle_t*>(handle_.get()));
}

LoopMeter::~LoopMeter() {
  uv_close(reinterpret_cast<uv_handle_t*>(handle_.release()),
           [](uv_handle_t* handle) { delete reinterpret_cast<uv_prepare_t*>(handle); });
}

void LoopMeter::tickEnded() {
  const uint64_t nowUs = (uv_hrtime() - uv_metrics_idle_time(handle_->loop)) / 1000;
  const uint64_t beganUs = std::exchange(tickEndedUs_, nowUs);
  const uint64_t workedBeforeUs = workedUs_;
  if (nowUs - sampledUs_ >= kSampleUs) {
    sampledUs_ = nowUs;
    workedUs_ = threadMicroseconds();
  }
  if (beganUs == 0) return;
  const uint64_t us = nowUs - beganUs;
  size_t bucket = 0;
  while (us >> bucket != 0 && bucket + 1 < figures_.buckets.size()) bucket++;
  figures_.buckets[bucket]++;
  figures_.maxUs = std::max(figures_.maxUs, static_cast<double>(us));
  if (us <= stallUs_) return;
  figures_.stalls++;
  if (workedUs_ - workedBeforeUs > stallUs_) figures_.ownStalls++;
}

}  // namespace ostraka
