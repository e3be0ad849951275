// A job that computes in the submitter's memory. It cannot hang, so it holds a claim while it runs, and abandoning its
// queue waits for it.
#ifndef OSTRAKA_IO_LENT_CALL_H
#define OSTRAKA_IO_LENT_CALL_H

#include <cerrno>

#include "disk/calls.h"

namespace ostraka {

class LentCall : public Call {
 public:
  // Returns the call's result, or a negative errno.
  using Compute = std::function<int64_t()>;

  using Call::Call;

  // The upper layers bound these calls, and a full queue would fail a read that only has to wait.
  void start(Queue& queue, Compute compute) {
    queue.push(
        std::make_shared<ComputeTask>(std::static_pointer_cast<LentCall>(shared_from_this()), std::move(compute)),
        true);
  }

 private:
  class ComputeTask : public Task {
   public:
    ComputeTask(std::shared_ptr<LentCall> call, Compute compute)
        : Task(call), call_(*call), compute_(std::move(compute)) {}

    int run(Scratch&) override {
      const Claim claim(*this);
      if (!claim) return ETIMEDOUT;
      result_ = compute_();
      return 0;
    }

    void finished(int error) override {
      call_.outcome.number = error != 0 ? -error : result_;
      call_.complete();
    }

   private:
    LentCall& call_;
    const Compute compute_;
    int64_t result_ = 0;
  };
};

}  // namespace ostraka

#endif
