// The state of one JavaScript environment (the main thread or a worker): its handles, its jobs in flight, and the
// delivery of their results.
//
// The engine collects results, and they are delivered in batches: one wake-up of the event loop and one callback scope
// serve all available results. Microtasks run afterwards, so promises continue as after any other I/O. Jobs in flight
// keep the event loop alive. At teardown, delivery stops and threads get a moment to end. Threads that hang are
// abandoned and keep the memory that they need.
#ifndef OSTRAKA_IO_ENVIRONMENT_H
#define OSTRAKA_IO_ENVIRONMENT_H

#include <node_api.h>
#include <uv.h>

#include <array>
#include <memory>
#include <optional>
#include <set>
#include <unordered_map>
#include <vector>

#include "disk/calls.h"
#include "disk/files.h"
#include "process/loop-meter.h"
#include "stripe/stripe.h"

namespace ostraka {

class Environment {
 public:
  // Creates the state and registers its teardown hook. Throws Thrown.
  static Environment& create(napi_env env);
  // Returns the state of this environment.
  static Environment& of(napi_env env);

  // Starts a job by calling `begin`, and returns its promise. The buffers in `lent` stay referenced while the job runs.
  napi_value submit(const std::shared_ptr<Call>& call, const std::vector<napi_value>& lent,
                    const std::function<void()>& begin, uint64_t disk = 0);
  napi_value submit(const std::shared_ptr<StripeJob>& job, const std::vector<napi_value>& lent);

  // Returns the job with this token if it is still running, or null.
  std::shared_ptr<StripeJob> stripe(uint64_t token) const;

  // Disk and file handles. An unknown handle throws a TypeError.
  uint64_t addDisk();
  const std::shared_ptr<Disk>& disk(uint64_t handle, bool opened = true) const;
  const std::shared_ptr<File>& file(uint64_t handle) const;
  // Removes a disk's handle and the handles of its files.
  std::shared_ptr<Disk> takeDisk(uint64_t handle);
  std::shared_ptr<File> takeFile(uint64_t handle);

  const std::shared_ptr<Core> core;
  const std::shared_ptr<Queue> codec;
  // Compression has its own threads, so that a slow level delays neither parity nor reads.
  const std::shared_ptr<Queue> encoders;
  const std::shared_ptr<Queue> decoders;
  // Each has one thread, so that it hashes the pieces of a stream in order.
  static constexpr int kHashers = 4;
  std::array<std::shared_ptr<Queue>, kHashers> hashers;

  // The number of jobs in the whole process that were submitted and not yet delivered.
  static std::atomic<int32_t>& busyWord();

  std::set<void*> mappings;
  std::optional<LoopMeter> loopMeter;

 private:
  explicit Environment(napi_env env);

  struct Pending {
    napi_deferred deferred;
    std::vector<napi_ref> lent;
    std::shared_ptr<Call> call;
    std::shared_ptr<StripeJob> stripe;
    uint64_t disk;
    bool delivered;
  };
  struct DiskEntry {
    std::shared_ptr<Disk> disk;
    bool opened;
  };
  struct FileEntry {
    std::shared_ptr<File> file;
    uint64_t disk;
  };

  napi_value add(Pending pending, const std::vector<napi_value>& lent, Job& job);
  void deliver();
  void deliverOne(const std::shared_ptr<Job>& job);
  napi_value resultOf(Pending& pending);
  napi_value outcomeOf(Outcome& outcome, uint64_t disk);
  void forget(uint64_t id);
  static void teardown(napi_async_cleanup_hook_handle hook, void* self);

  const napi_env env_;
  uv_async_t async_;
  napi_async_context context_ = nullptr;
  napi_ref resource_ = nullptr;
  napi_async_cleanup_hook_handle hook_ = nullptr;
  std::unordered_map<uint64_t, Pending> pending_;
  std::unordered_map<uint64_t, DiskEntry> disks_;
  std::unordered_map<uint64_t, FileEntry> files_;
  uint64_t nextHandle_ = 1;
  uint64_t nextJob_ = 1;
  int32_t undelivered_ = 0;
};

}  // namespace ostraka

#endif
