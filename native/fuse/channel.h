// Runs a device on an event loop: polls it, delivers batches, and spins for the next request when that pays. It uses
// libuv but not Node.
//
//   idle    -- readable -->                             serve: read a batch, deliver it, write its replies; repeat
//                                                       until none waits
//   serve   -- none waits, requests follow closely, no other work needs the core -->  spin until one comes or time is
//                                                                                     up
//   serve   -- the time slice ends -->                  hot: the loop runs timers and other I/O once without sleeping,
//                                                       then serves again
//   idle    -- the loop is about to sleep while brief requests wait for a disk -->  linger until the loop has work or
//                                                                                   time is up
//   any     -- a reply is written outside `serve` -->   hot, because the caller will probably send its next request at
//                                                       once
//   any     -- pause() --> paused (no polling) -- resume() --> idle
//   any     -- unmounted or aborted --> gone
//   any     -- close() --> closed, then deleted
//
// The next caller may have been woken on our own CPU, where it cannot run until we sleep, and disks may be slow.
// Spinning and lingering therefore each back off when they fail.
#pragma once
#include <uv.h>

#include <functional>
#include <memory>

#include "backoff.h"
#include "device.h"

namespace ostraka::fuse {

struct Timing {
  uint32_t spinMicroseconds;    // how long to spin after the last request; 0: never
  uint32_t tickMicroseconds;    // one time slice, including spinning
  uint32_t lingerMicroseconds;  // how long to wait awake for the next reply to a brief request; 0: never
};

class Channel {
 public:
  struct Events {
    std::function<void(uint32_t)> deliver;  // gets the number of requests listed in the device's control words
    std::function<void(int)> gone;          // gets the errno that ended the connection; called at most once
    std::function<void()> closed;           // the last call; the channel is deleted after it
  };

  // `busy` points to a word that is non-zero while other work needs the core, or is nullptr. If the device cannot be
  // polled, returns nullptr and stores a libuv error in `error`.
  static Channel* open(uv_loop_t* loop, std::unique_ptr<Device> device, const Timing& timing, const int32_t* busy,
                       Events events, int* error);

  // Tells the channel that replies were written to the device.
  void replied();
  void pause();
  void resume();
  // Stops at once, even from within `deliver`, and closes the handles. The descriptor is closed when its last user
  // releases it.
  void close();
  Device& device() { return *device_; }

 private:
  Channel(std::unique_ptr<Device> device, const Timing& timing, const int32_t* busy, Events events);
  void serve();
  void linger();
  void setHot(bool hot);
  bool stopped() const { return paused_ || gone_ || closing_; }
  bool busy() const { return busy_ != nullptr && __atomic_load_n(busy_, __ATOMIC_RELAXED) != 0; }
  void handleClosed();

  const std::unique_ptr<Device> device_;
  const Timing timing_;
  const int32_t* const busy_;
  Events events_;
  uint64_t lastAnswer_ = 0;
  Backoff spins_;
  Backoff lingerings_;
  enum class Wait { kNone, kAwake, kAsleep };
  Wait wait_ = Wait::kNone;  // for the next reply to a brief request
  uint64_t waitStart_ = 0;
  uv_poll_t poll_;
  uv_prepare_t prepare_;  // before the loop sleeps
  uv_idle_t idle_;        // active while hot: the loop does not sleep
  uv_check_t check_;      // active while hot: serves again if the poll did not
  int handlesOpen_ = 0;
  bool hot_ = false;
  bool paused_ = false;
  bool gone_ = false;
  bool closing_ = false;
};

}  // namespace ostraka::fuse
