// Jobs, and the queues and threads that run them. This file knows nothing about files, shards or JavaScript.
//
//   submitter ──push──▶ Queue (bounded) ──▶ its thread: Task::run ──▶ Task::finish ──▶ Job::complete ──▶ Core ──wake──▶
//   submitter
//
// The submitter waits for a job, which consists of one or more tasks on one or more queues. A thread that hangs inside
// a task can be abandoned (Queue::abandon): the task is finished with ETIMEDOUT from outside, and whatever the thread
// does later is ignored. A task must therefore write only to memory that it keeps alive itself, unless it holds a
// `Task::Claim`.
//
// Lock order: a task's mutex, then a job's own, then a queue's, then the core's two. A task is finished with no lock
// held.
#ifndef OSTRAKA_IO_ENGINE_H
#define OSTRAKA_IO_ENGINE_H

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <vector>

#include "engine/traffic.h"

namespace ostraka {

class Core;

// An operation whose result a submitter waits for.
class Job : public std::enable_shared_from_this<Job> {
 public:
  explicit Job(std::shared_ptr<Core> core) : core_(std::move(core)) {}
  virtual ~Job() = default;
  Job(const Job&) = delete;
  Job& operator=(const Job&) = delete;

  // The submitter sets this before it starts the job.
  uint64_t id = 0;

  // True while a thread is inside one of the job's tasks. Memory lent by the submitter must stay valid for that long.
  bool occupied() const { return inside_.load(std::memory_order_acquire) > 0; }

 protected:
  // Hands the final result to the submitter. Must be called only once.
  void complete();

 private:
  friend class Queue;
  std::shared_ptr<Core> core_;
  std::atomic<int> inside_{0};
};

// A buffer that belongs to a queue's thread and is reused from task to task.
class Scratch {
 public:
  static constexpr size_t kBytes = 256 * 1024 + 4096;
  ~Scratch();
  // Returns kBytes of page-aligned memory, or null if allocation fails.
  uint8_t* get();

 private:
  uint8_t* bytes_ = nullptr;
};

// One piece of a job's work on one queue.
class Task {
 public:
  explicit Task(std::shared_ptr<Job> job) : job(std::move(job)) {}
  virtual ~Task() = default;
  Task(const Task&) = delete;
  Task& operator=(const Task&) = delete;

  // Runs on the queue's thread. Returns 0 or an errno.
  virtual int run(Scratch& scratch) = 0;

  // Ends the task with 0 or an errno. Only the first call has an effect and returns true.
  bool finish(int error);
  // True if the task has been finished, so that it no longer needs to run.
  bool ended();

  const std::shared_ptr<Job> job;

 protected:
  // Moves the result into the job. Called exactly once, on any thread.
  virtual void finished(int error) = 0;

  // While a claim is held, the task cannot be finished from outside, so it may write to the submitter's memory. A claim
  // converts to false if the task was already finished.
  class Claim {
   public:
    explicit Claim(Task& task) : lock_(task.mutex_), holds_(!task.done_) {}
    explicit operator bool() const { return holds_; }

   private:
    std::lock_guard<std::mutex> lock_;
    const bool holds_;
  };

 private:
  std::mutex mutex_;
  bool done_ = false;
};

// The state that all queues of one submitter share. Completed jobs wait here until the submitter takes them.
class Core {
 public:
  // `wake` is called on any thread, some time after the first result since the last `take`, and never after `close`.
  explicit Core(std::function<void()> wake) : wake_(std::move(wake)) {}

  struct Batch {
    std::vector<std::shared_ptr<Job>> completed;
    // Ids of jobs that completed while a thread hung in them, and that all threads have now left.
    std::vector<uint64_t> vacated;
  };
  Batch take();

  // Nothing is delivered after this.
  void close();
  // Waits up to `timeoutMs` for all threads to end. Returns false if some remain.
  bool waitForThreads(int timeoutMs);

 private:
  friend class Job;
  friend class Queue;
  void completed(std::shared_ptr<Job> job);
  void vacated(uint64_t id);
  void threadStarted();
  void threadEnded();
  template <typename Add>
  void deliver(Add add);

  std::mutex mutex_;
  std::condition_variable ended_;
  // Held instead of `mutex_` while waking the submitter, which would otherwise block on `mutex_` as soon as it woke.
  std::mutex waking_;
  std::function<void()> wake_;
  Batch batch_;
  bool woken_ = false;
  bool closed_ = false;
  int threads_ = 0;
};

// A thread's priority class: kPrompt for work that a caller waits for, kSteady for bulk work.
enum class Haste { kPrompt, kSteady };

// A bounded queue of tasks and its thread or threads.
class Queue : public std::enable_shared_from_this<Queue> {
 public:
  // The queue's capacity. It is far above the number of requests in flight in the upper layers, so only a stalled disk
  // reaches it.
  static constexpr size_t kTasksMax = 1024;

  // The threads start with the first task. `name` appears in ps(1) and top(1) and has at most 15 characters.
  Queue(std::shared_ptr<Core> core, int threads, Haste haste = Haste::kPrompt, const char* name = "ostraka-io")
      : core_(std::move(core)), threadsMax_(threads), haste_(haste), name_(name) {}

  // Queues the task, or finishes it at once with EAGAIN (full), ETIMEDOUT (abandoned), EBADF (closed) or ENOMEM (no
  // thread could start). An open queue accepts `urgent` tasks even when it is full.
  void push(std::shared_ptr<Task> task, bool urgent = false);

  // Closes a descriptor on the queue's thread, or on a new thread if that one is gone, because close(2) can hang like
  // any other call.
  void closeDescriptor(int fd);

  // Returns how long the oldest running task or close(2) has been running, or 0 if the queue is idle.
  int64_t oldestAgeMs();

  // Runs what is queued, then ends the threads.
  void close();

  // Finishes all queued and running tasks with ETIMEDOUT. A thread inside a task is abandoned.
  void abandon();

  // Returns the number of abandoned threads in this process that still hang.
  static int hungThreads();

  Traffic traffic;

 private:
  // What a thread is running: a task or, if `task` is null, a close(2).
  struct Running {
    std::shared_ptr<Task> task;
    int64_t sinceMs = 0;  // 0 if the thread is idle
  };

  bool startThreadLocked();
  void loop(size_t slot);
  void runOne(std::unique_lock<std::mutex>& lock, Running& running, Scratch& scratch);
  void closeOne(std::unique_lock<std::mutex>& lock, Running& running);
  void endedLocked(Running& running);
  void startCloserLocked();
  void drainDescriptors(std::unique_lock<std::mutex>& lock);

  const std::shared_ptr<Core> core_;
  const int threadsMax_;
  const Haste haste_;
  const char* const name_;
  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<std::shared_ptr<Task>> tasks_;
  std::vector<int> descriptors_;
  std::deque<Running> running_;  // one slot per thread; a deque, so that slots do not move
  int threads_ = 0;
  size_t idle_ = 0;
  bool closed_ = false;
  bool abandoned_ = false;
};

// Raises the calling thread's priority by `steps` of nice(2). Threads that it starts later inherit the priority, except
// kSteady ones. Returns 0 or a negative errno; without permission, the priority stays unchanged.
int raisePriority(int steps);

// Returns the calling thread to normal priority if it inherited a raised one.
void restorePriority();

// Runs `body` on a new thread with a small stack and all signals blocked. Returns false if the thread cannot be
// created.
bool startThread(std::function<void()> body, Haste haste = Haste::kPrompt);

int64_t monotonicMs();

}  // namespace ostraka

#endif
