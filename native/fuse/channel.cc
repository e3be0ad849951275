#include "channel.h"

#include <poll.h>
#include <sched.h>

#include <utility>

namespace ostraka::fuse {

namespace {

constexpr int kRelaxesBetweenReads = 8;
// A request follows closely if it comes this soon after the last reply. This is several times the cost of sleeping and
// waking, so that a program that sends one request after another is recognised even if we slept in between, while
// isolated requests cost nothing.
constexpr uint64_t kCloseMicroseconds = 1000;
// If a lingering thread is kept off its CPU for this long, other programs are using the CPU. It would not have gone
// idle, and lingering only slows those programs down.
constexpr uint64_t kDisplacedMicroseconds = 1000;
// After that, this many waits sleep instead of lingering.
constexpr uint32_t kDisplacedWaits = 512;

void relax() {
  for (int i = 0; i < kRelaxesBetweenReads; i++) {
#if defined(__x86_64__) || defined(__i386__)
    __builtin_ia32_pause();
#elif defined(__aarch64__)
    asm volatile("yield");
#endif
  }
}

}  // namespace

Channel::Channel(std::unique_ptr<Device> device, const Timing& timing, const int32_t* busy, Events events)
    : device_(std::move(device)), timing_(timing), busy_(busy), events_(std::move(events)) {}

Channel* Channel::open(uv_loop_t* loop, std::unique_ptr<Device> device, const Timing& timing, const int32_t* busy,
                       Events events, int* error) {
  const int fd = device->descriptor()->get();
  auto* channel = new Channel(std::move(device), timing, busy, std::move(events));
  *error = uv_poll_init(loop, &channel->poll_, fd);
  if (*error != 0) {
    delete channel;
    return nullptr;
  }
  uv_idle_init(loop, &channel->idle_);
  uv_check_init(loop, &channel->check_);
  uv_prepare_init(loop, &channel->prepare_);
  channel->poll_.data = channel->idle_.data = channel->check_.data = channel->prepare_.data = channel;
  channel->handlesOpen_ = 4;
  uv_prepare_start(&channel->prepare_, [](uv_prepare_t* handle) { static_cast<Channel*>(handle->data)->linger(); });
  uv_unref(reinterpret_cast<uv_handle_t*>(&channel->prepare_));
  channel->resume();
  return channel;
}

void Channel::pause() {
  if (stopped()) return;
  paused_ = true;
  uv_poll_stop(&poll_);
  setHot(false);
}

void Channel::resume() {
  if (gone_ || closing_) return;
  paused_ = false;
  uv_poll_start(&poll_, UV_READABLE, [](uv_poll_t* handle, int, int) { static_cast<Channel*>(handle->data)->serve(); });
}

void Channel::close() {
  if (closing_) return;
  closing_ = true;
  const auto closed = [](uv_handle_t* handle) { static_cast<Channel*>(handle->data)->handleClosed(); };
  uv_close(reinterpret_cast<uv_handle_t*>(&poll_), closed);
  uv_close(reinterpret_cast<uv_handle_t*>(&idle_), closed);
  uv_close(reinterpret_cast<uv_handle_t*>(&check_), closed);
  uv_close(reinterpret_cast<uv_handle_t*>(&prepare_), closed);
}

void Channel::handleClosed() {
  if (--handlesOpen_ > 0) return;
  events_.closed();
  delete this;
}

void Channel::setHot(bool hot) {
  if (hot == hot_) return;
  hot_ = hot;
  if (hot) {
    uv_idle_start(&idle_, [](uv_idle_t*) {});
    uv_check_start(&check_, [](uv_check_t* handle) {
      auto* channel = static_cast<Channel*>(handle->data);
      if (channel->hot_) channel->serve();
    });
  } else {
    uv_idle_stop(&idle_);
    uv_check_stop(&check_);
  }
}

void Channel::replied() {
  // `serve` handles the replies that it writes itself.
  if (stopped() || device_->delivering()) return;
  if (std::exchange(wait_, Wait::kNone) == Wait::kAwake) lingerings_.found();
  lastAnswer_ = monotonicMicroseconds();
  if (timing_.spinMicroseconds > 0) setHot(true);
}

// An idle CPU halts. Waking it and refilling its caches takes as long as a read from a fast disk.
void Channel::linger() {
  if (stopped() || !device_->awaitsBrief() || timing_.lingerMicroseconds == 0) {
    wait_ = Wait::kNone;
    return;
  }
  if (wait_ == Wait::kNone) {
    wait_ = lingerings_.shouldPoll() ? Wait::kAwake : Wait::kAsleep;
    waitStart_ = monotonicMicroseconds();
  }
  if (wait_ == Wait::kAsleep || uv_backend_timeout(prepare_.loop) == 0) return;
  pollfd anything = {uv_backend_fd(prepare_.loop), POLLIN, 0};
  for (uint64_t now = monotonicMicroseconds(); now - waitStart_ < timing_.lingerMicroseconds;) {
    if (poll(&anything, 1, 0) != 0) return;
    // The thread that is waited for may have been woken on this processor.
    sched_yield();
    const uint64_t before = std::exchange(now, monotonicMicroseconds());
    if (now - before >= kDisplacedMicroseconds) lingerings_.rest(kDisplacedWaits);
  }
  wait_ = Wait::kAsleep;
  lingerings_.missed();
}

void Channel::serve() {
  if (stopped()) return;
  const uint64_t tickStart = monotonicMicroseconds();
  bool spinning = hot_;
  bool closely = hot_ || tickStart - lastAnswer_ < kCloseMicroseconds;
  uint64_t idleSince = tickStart;
  bool looked = false;  // polled without success since the last reply
  setHot(false);
  for (;;) {
    uint32_t count = 0;
    const BatchEnd end = device_->readBatch(&count);
    if (count > 0) {
      if (looked) spins_.found();
      events_.deliver(count);
      if (stopped()) return;
    }
    if (end == BatchEnd::kGone) {
      gone_ = true;
      uv_poll_stop(&poll_);
      events_.gone(static_cast<int>(device_->control()[2]));
      return;
    }
    // Others (I/O that completed, timers) come first where there are any; the poll is level-triggered and comes back.
    const uint64_t now = monotonicMicroseconds();
    if (count > 0) {
      lastAnswer_ = idleSince = now;
      if (busy()) return;
      if (now - tickStart >= timing_.tickMicroseconds) break;
      if (end == BatchEnd::kFull) continue;
      if (!std::exchange(closely, true)) return;
      looked = false;
      spinning = true;
    } else {
      if (!spinning || busy()) return;
      if (!looked && (timing_.spinMicroseconds == 0 || !spins_.shouldPoll())) return;
      if (now - idleSince >= timing_.spinMicroseconds) return spins_.missed();
      if (now - tickStart >= timing_.tickMicroseconds) break;
      looked = true;
      relax();
    }
  }
  if (timing_.spinMicroseconds > 0) setHot(true);
}

}  // namespace ostraka::fuse
