// Jobs that store, fetch, remake, verify or compare the shard records of one blob, on many disks at once.
// codec/format.h has the format.
//
// Tasks hold a claim (`Task::Claim`) while they checksum or encode the submitter's memory (`data`) and whenever they
// write to it (`out`). Only the kernel reads it without a claim, while writing it to disk. Disks read into their
// threads' own memory, and only verified bytes are copied out. A hung disk that responds later therefore cannot
// overwrite memory that the submitter has reused.
#ifndef OSTRAKA_IO_STRIPE_H
#define OSTRAKA_IO_STRIPE_H

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "codec/codec.h"
#include "codec/format.h"
#include "disk/files.h"
#include "disk/transfer.h"
#include "engine/engine.h"
#include "engine/memory.h"

namespace ostraka {

struct Shape {
  int k;
  int m;
  size_t shardBytes;
};

struct Record {
  int shard;
  std::shared_ptr<File> file;
  int64_t offset;
  uint32_t seed;
  std::array<uint8_t, kPrefixBytes> prefix;
  // The digest that the index has for the shard. A record with another one fails with EBADMSG when it is read, and with
  // EILSEQ before it is written.
  std::optional<uint32_t> digest = std::nullopt;

  bool digestMatches(const uint8_t* header, size_t shardBytes) const {
    return !digest || *digest == headerDigest(header, shardBytes);
  }
};

// Reads bytes from…to of a shard and verifies the header and the frames. Copies the bytes to `target` unless it is
// null. Returns 0 or an errno.
class ReadTask : public Task {
 public:
  ReadTask(std::shared_ptr<Job> job, const Record& record, size_t shardBytes, size_t from, size_t to, uint8_t* target,
           Route route)
      : Task(std::move(job)),
        record_(record),
        shardBytes_(shardBytes),
        from_(from),
        to_(to),
        target_(target),
        route_(route) {}
  int run(Scratch& scratch) override;

 private:
  const Record& record_;  // owned by the job
  const size_t shardBytes_;
  const size_t from_;
  const size_t to_;
  uint8_t* const target_;
  const Route route_;
};

class StripeJob : public Job {
 public:
  StripeJob(std::shared_ptr<Core> core, const Shape& shape, std::vector<Record> records)
      : Job(std::move(core)), shape_(shape), records_(std::move(records)), statuses(records_.size(), 0) {}
  virtual void start() = 0;
  // Tells the job to stop waiting for slow disks and to use others, if it can.
  virtual void hedge() {}
  // Returns a bit mask of the shards whose disks have not responded yet.
  virtual uint32_t late() { return 0; }
  // Fails these shards (a bit mask) with ETIME, unless they are already done.
  virtual void giveUp(uint32_t) {}

  // Identifies the running job to the submitter, or is 0.
  uint64_t token = 0;
  // The route of a store or a fetch. Set it before starting the job.
  Route route = Route::kCached;

 protected:
  const Shape shape_;
  const std::vector<Record> records_;

 public:
  // 0 or an errno for each record. A fetch appends its overall status. Valid once the job has completed.
  std::vector<int32_t> statuses;
};

// Encodes and writes a blob. Data shards go to their disks at once, straight from `data`; parity follows from a codec
// thread. If `seeds` has the seeds of all k+m shards, the digests of all shards follow the statuses, including shards
// that have no record or whose write failed. The digests are omitted only if the parity could not be computed.
class StoreJob : public StripeJob {
 public:
  // The status of a record that was written past the page cache.
  static constexpr int kWrittenDirectly = -1;

  StoreJob(std::shared_ptr<Core> core, std::shared_ptr<Queue> codec, const Shape& shape, std::vector<Record> records,
           const uint8_t* data, size_t dataBytes, std::vector<uint32_t> seeds = {});
  void start() override;
  uint32_t late() override { return late_.load(); }
  // A write that has already started continues, although the submitter may by then have reused its memory.
  void giveUp(uint32_t shards) override;

 private:
  class EncodeTask;
  class WriteTask;
  class DigestTask;
  void push(size_t record);
  void recordDone(size_t record, int status);
  void stepDone();
  void completeWithDigests();

  const std::shared_ptr<Queue> codec_;
  const std::vector<uint32_t> seeds_;
  std::array<std::optional<uint32_t>, kShardsMax> digests_{};
  bool encoded_ = true;
  std::array<ShardView, kShardsMax> shards_{};
  // All parity is in one allocation, which is large enough for huge pages with any code.
  Memory parity_;
  std::atomic<size_t> outstanding_;
  std::atomic<uint32_t> late_{0};
  std::mutex mutex_;
  // Each record's task, while it runs.
  std::vector<std::weak_ptr<Task>> tasks_;
  uint32_t givenUp_ = 0;
};

// Reads a range of a blob's content, in rounds. It first reads the wanted data shards. For each failure it reads enough
// of the other shards and rebuilds the data, until the range is complete or too few records are left. It rebuilds one
// window at a time to bound its memory.
class FetchJob : public StripeJob {
 public:
  // How much of each of the k shards one rebuild holds in memory.
  static constexpr size_t kWindowBytes = 512 * 1024;
  // Direct reads get no read-ahead, so their window is larger. Few of them rebuild, and those mostly have the other
  // data shards in `out`.
  static constexpr size_t kDirectWindowBytes = BounceBuffer::kBytes - kHeaderBytes;

  FetchJob(std::shared_ptr<Core> core, std::shared_ptr<Queue> codec, const Shape& shape, std::vector<Record> records,
           size_t offset, uint8_t* out, size_t outBytes);
  void start() override { advance(); }
  // Fails the running reads with ETIME, provided that k other shards are left. After a second, those that it has failed
  // earlier count too, and are read again. Whatever their threads read later is discarded.
  void hedge() override;

 private:
  class RebuildTask;
  class RangeTask;
  enum class State { kPending, kGood, kBad };
  // A wanted range of one data shard.
  struct Piece {
    int shard;
    size_t from;
    size_t to;
    uint8_t* out;
    bool done;
  };
  struct Read {
    size_t record;
    size_t from;
    size_t to;
    uint8_t* target;
    Memory own;
    State state;
  };

  void advance();
  // Chooses the next reads. Returns false if the job is over, because the range is complete or cannot be recovered.
  bool plan(std::vector<size_t>& reads, bool& rebuild);
  bool askAgain(int wanted, const std::array<bool, kShardsMax>& pending);
  bool usable(int shard) const { return recordOf_[shard] >= 0 && statuses[static_cast<size_t>(recordOf_[shard])] == 0; }
  const Read* covering(int shard, size_t from, size_t to) const;
  void splitMissing();
  size_t addRead(size_t record, size_t from, size_t to, uint8_t* target);
  void readDone(size_t read, int error);
  void rebuildDone(int error);
  bool rebuildWindow();

  const std::shared_ptr<Queue> codec_;
  std::array<int, kShardsMax> recordOf_;
  std::mutex mutex_;
  std::vector<Piece> pieces_;
  std::vector<Read> reads_;
  // Each read's task, while it runs.
  std::vector<std::weak_ptr<Task>> tasks_;
  size_t outstanding_ = 0;
  // The window that is being rebuilt.
  size_t windowFrom_ = 0;
  size_t windowTo_ = 0;
  // When the running reads began, and how long they may take before the records that were given up are asked again.
  int64_t askedMs_ = 0;
  int64_t askAgainMs_ = 1000;
};

// Makes new records from existing ones. It reads k sources in the given order, moving on to the next if one is bad. It
// then computes the targets' shards, writes them and starts their write-back. A target whose shard was read is simply
// copied. The statuses are those of the sources, those of the targets, and an overall status: 0, or EIO if fewer than k
// sources were good, in which case nothing was written.
class RemakeJob : public StripeJob {
 public:
  RemakeJob(std::shared_ptr<Core> core, std::shared_ptr<Queue> codec, const Shape& shape, std::vector<Record> sources,
            std::vector<Record> targets);
  void start() override { advance(); }

 private:
  class SourceTask;
  class CodeTask;
  class TargetTask;
  enum class State { kIdle, kReading, kGood, kBad };

  static std::vector<Record> joined(const std::vector<Record>& sources, const std::vector<Record>& targets);
  void advance();
  void sourceDone(size_t index, int error);
  bool compute();
  void computed(int error);
  void targetDone(size_t index, int error);

  const std::shared_ptr<Queue> codec_;
  const size_t sourceCount_;
  const MemoryDemand demand_;
  std::mutex mutex_;
  std::vector<State> states_;
  std::vector<Memory> sources_;
  std::vector<Memory> made_;
  // The address of each target shard's bytes.
  std::array<const uint8_t*, kShardsMax> outputs_{};
  size_t outstanding_ = 0;
};

// Reads and verifies each record in full. Where possible it reads from the disk itself, bypassing the page cache.
class VerifyJob : public StripeJob {
 public:
  using StripeJob::StripeJob;
  void start() override;

 private:
  class WholeTask;
  void recordDone(size_t record, int error);
  std::atomic<size_t> outstanding_{0};
};

// Reads every record in full, computes all k+m shards from the first k good ones in the given order, and compares the
// others with them. The results are, in order: a status for each record; an overall status (EIO if fewer than k are
// good); flags for each record; 1 if the data is patterned; and the k+m digests of the computed shards.
class CompareJob : public StripeJob {
 public:
  // The flags, as in src/data/disk/device/native-stripe.ts. src/data/disk/device/stripe.ts describes them.
  static constexpr int32_t kDiffers = 1;
  static constexpr int32_t kDegenerate = 2;
  // VARIED_BYTE_VALUES_MIN
  static constexpr size_t kVariedValuesMin = 8;

  CompareJob(std::shared_ptr<Core> core, std::shared_ptr<Queue> codec, const Shape& shape, std::vector<Record> records,
             std::vector<uint32_t> seeds);
  void start() override;

 private:
  class WholeTask;
  class CodeTask;
  void stepDone();
  int compare();
  int32_t flagsOf(size_t record, const uint8_t* expected) const;
  bool patterned(const std::array<const uint8_t*, kShardsMax>& shards) const;

  const std::shared_ptr<Queue> codec_;
  const std::vector<uint32_t> seeds_;
  const MemoryDemand demand_;
  std::vector<Memory> read_;
  std::atomic<size_t> outstanding_{0};
};

}  // namespace ostraka

#endif
