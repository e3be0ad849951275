// What the tests of the plain C++ share: a check that ends the process, and whoever waits for jobs.
#ifndef OSTRAKA_IO_TEST_SUBMITTER_H
#define OSTRAKA_IO_TEST_SUBMITTER_H

#include <condition_variable>
#include <cstdio>
#include <cstdlib>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <thread>

#include "disk/calls.h"

#define REQUIRE(condition)                                                         \
  do {                                                                             \
    if (!(condition)) {                                                            \
      std::fprintf(stderr, "%s:%d: not so: %s\n", __FILE__, __LINE__, #condition); \
      std::abort();                                                                \
    }                                                                              \
  } while (0)

// The tests of engine-test.cc.
void engine();
// The tests of chunks-test.cc.
void chunks();
// The tests of md5-test.cc.
void md5();

namespace ostraka {

// Plays the environment: starts jobs, waits until they are delivered.
class Submitter {
 public:
  Submitter()
      : core(std::make_shared<Core>([this] {
          std::lock_guard<std::mutex> lock(mutex_);
          woken_ = true;
          changed_.notify_all();
        })),
        codec(std::make_shared<Queue>(core, 2)) {}
  ~Submitter() {
    codec->close();
    core->close();
    REQUIRE(core->waitForThreads(10000));
  }

  uint64_t nextId() { return next_++; }

  // Waits until the job is delivered, or, with `vacated`, until no thread is left in it.
  void wait(uint64_t id, bool vacated = false) {
    while (!(vacated ? vacated_ : done_)[id]) {
      {
        std::unique_lock<std::mutex> lock(mutex_);
        changed_.wait(lock, [this] { return woken_; });
        woken_ = false;
      }
      const Core::Batch batch = core->take();
      for (const auto& job : batch.completed) {
        REQUIRE(!done_[job->id]);
        done_[job->id] = true;
      }
      for (const uint64_t left : batch.vacated) vacated_[left] = true;
    }
  }

  template <typename T>
  void run(const std::shared_ptr<T>& job) {
    job->id = nextId();
    job->start();
    wait(job->id);
  }

  int64_t call(Queue& queue, std::function<int64_t()> work) {
    auto job = std::make_shared<Call>(core);
    job->id = nextId();
    job->start(queue, [work](Outcome& outcome) { outcome.number = work(); });
    wait(job->id);
    // The thread delivers the job before it counts as idle.
    while (queue.oldestAgeMs() > 0) std::this_thread::yield();
    return job->outcome.number;
  }

  const std::shared_ptr<Core> core;
  const std::shared_ptr<Queue> codec;

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  bool woken_ = false;
  uint64_t next_ = 1;
  std::map<uint64_t, bool> done_, vacated_;
};

}  // namespace ostraka

#endif
