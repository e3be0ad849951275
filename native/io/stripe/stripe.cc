// See stripe.h.
#include "stripe/stripe.h"

#include <fcntl.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <optional>

namespace ostraka {

// ── Reading one record
// ──────────────────────────────────────────────────────────────────────────────────────────────────

int ReadTask::run(Scratch& scratch) {
  const int fd = record_.file->fd;
  Transfer transfer(fd, route_);
  // Nothing is read ahead of a direct read: it asks for more at a time.
  std::optional<BounceBuffer> bounce;
  const bool bounces = transfer.direct() && to_ - from_ > Scratch::kBytes && bounce.emplace().get() != nullptr;
  uint8_t* const header = bounces ? bounce->get() : scratch.get();
  if (header == nullptr) return ENOMEM;
  uint8_t* const chunk = header + kHeaderBytes;
  const size_t chunkBytes = (bounces ? BounceBuffer::kBytes : Scratch::kBytes) - kHeaderBytes;
  static_assert(BounceBuffer::kBytes % kFrameBytes == kHeaderBytes && Scratch::kBytes % kFrameBytes == kHeaderBytes,
                "a chunk holds whole frames");

  const int64_t content = record_.offset + static_cast<int64_t>(kHeaderBytes);
  const size_t first = from_ / kFrameBytes * kFrameBytes;
  const size_t end = std::min((to_ + kFrameBytes - 1) / kFrameBytes * kFrameBytes, shardBytes_);
  // Both what comes in many reads and what lies apart from its header: the disk has them at once.
  if (!transfer.direct() && (first > 0 || end - first > chunkBytes))
    posix_fadvise(fd, content + static_cast<int64_t>(first), static_cast<off_t>(end - first), POSIX_FADV_WILLNEED);

  for (size_t at = first; at < end;) {
    const size_t count = std::min(chunkBytes, end - at);
    // The first frames follow right behind the header: one read for both.
    const size_t before = at == first && first == 0 ? kHeaderBytes : 0;
    if (at == first && first > 0) {
      const int64_t got = transfer.read(record_.offset, header, kHeaderBytes);
      if (got != static_cast<int64_t>(kHeaderBytes)) return got < 0 ? static_cast<int>(-got) : ENODATA;
    }
    const int64_t got = transfer.read(content + static_cast<int64_t>(at) - static_cast<int64_t>(before), chunk - before,
                                      count + before);
    if (got != static_cast<int64_t>(count + before)) return got < 0 ? static_cast<int>(-got) : ENODATA;
    if (at == first && !(headerMatches(header, record_.prefix.data()) && record_.digestMatches(header, shardBytes_)))
      return EBADMSG;
    if (!framesMatch(header, chunk, at, count, record_.seed)) return EBADMSG;
    if (target_ != nullptr) {
      const size_t copyFrom = std::max(at, from_);
      const size_t copyTo = std::min(at + count, to_);
      const Claim claim(*this);
      if (!claim) return ETIMEDOUT;
      std::memcpy(target_ + (copyFrom - from_), chunk + (copyFrom - at), copyTo - copyFrom);
    }
    at += count;
  }
  return 0;
}

// ── Store
// ───────────────────────────────────────────────────────────────────────────────────────────────────────────────

class StoreJob::WriteTask : public Task {
 public:
  WriteTask(std::shared_ptr<StoreJob> store, size_t index) : Task(store), store_(*store), index_(index) {}

  int run(Scratch& scratch) override {
    const Record& record = store_.records_[index_];
    const ShardView shard = store_.shards_[record.shard];
    const size_t shardBytes = store_.shape_.shardBytes;
    uint8_t* const header = scratch.get();
    if (header == nullptr) return ENOMEM;
    {
      const Claim claim(*this);
      if (!claim) return ETIMEDOUT;
      fillHeader(header, record.prefix.data(), shard, shardBytes, record.seed);
    }
    if (!record.digestMatches(header, shardBytes)) return EILSEQ;
    digest_ = headerDigest(header, shardBytes);
    std::vector<iovec> parts;
    parts.push_back({header, kHeaderBytes});
    if (shard.present > 0) parts.push_back({const_cast<uint8_t*>(shard.bytes), shard.present});
    for (size_t at = shard.present; at < shardBytes; at += kZerosBytes)
      parts.push_back({const_cast<uint8_t*>(kZeros), std::min(kZerosBytes, shardBytes - at)});
    WriteThrough& writeThrough = record.file->disk->writeThrough;
    const int64_t startMs = monotonicMs();
    const bool synced = writeThrough.wanted(startMs);
    Transfer transfer(record.file->fd, store_.route, synced);
    const auto write = [&] { return transfer.write(record.offset, std::move(parts)); };
    const int64_t status = synced && transfer.direct() ? record.file->writeSynced(write) : write();
    if (synced && transfer.direct()) writeThrough.noteSyncedWrite(startMs, monotonicMs());
    direct_ = transfer.direct();
    return static_cast<int>(-status);
  }

  void finished(int error) override {
    // After an error `run` may not have begun, or may still be under way on another thread.
    if (error == 0) store_.digests_[store_.records_[index_].shard] = digest_;
    store_.recordDone(index_, error == 0 && direct_ ? kWrittenDirectly : error);
  }

 private:
  StoreJob& store_;
  const size_t index_;
  uint32_t digest_ = 0;
  bool direct_ = false;
};

// Computes the digests that no write has yielded.
class StoreJob::DigestTask : public Task {
 public:
  explicit DigestTask(std::shared_ptr<StoreJob> store) : Task(store), store_(*store) {}

  int run(Scratch&) override {
    const Claim claim(*this);
    if (!claim) return ETIMEDOUT;
    for (size_t shard = 0; shard < store_.seeds_.size(); shard++)
      if (!store_.digests_[shard])
        store_.digests_[shard] = shardDigest(store_.shards_[shard], store_.shape_.shardBytes, store_.seeds_[shard]);
    return 0;
  }

  void finished(int error) override {
    if (error == 0)
      store_.completeWithDigests();
    else
      store_.complete();
  }

 private:
  StoreJob& store_;
};

// Computes the parity shards that have a record or need a digest, then sends off those that have a record.
class StoreJob::EncodeTask : public Task {
 public:
  explicit EncodeTask(std::shared_ptr<StoreJob> store) : Task(store), store_(*store) {}

  int run(Scratch&) override {
    const Shape& shape = store_.shape_;
    std::array<uint8_t*, kShardsMax> outputs{};
    store_.parity_ = Memory(static_cast<size_t>(shape.m) * shape.shardBytes);
    for (const Record& record : store_.records_)
      if (record.shard >= shape.k) outputs[record.shard - shape.k] = parityOf(record.shard);
    for (int shard = shape.k; shard < static_cast<int>(store_.seeds_.size()); shard++)
      outputs[shard - shape.k] = parityOf(shard);
    const Claim claim(*this);
    if (!claim) return ETIMEDOUT;
    Code::get(shape.k, shape.m).encode(shape.shardBytes, store_.shards_.data(), outputs.data());
    return 0;
  }

  void finished(int error) override {
    const int k = store_.shape_.k;
    store_.encoded_ = error == 0;
    for (int shard = k; error == 0 && shard < k + store_.shape_.m; shard++)
      store_.shards_[shard] = {parityOf(shard), store_.shape_.shardBytes};
    for (size_t i = 0; i < store_.records_.size(); i++) {
      const int shard = store_.records_[i].shard;
      if (shard < k) continue;
      if (error != 0)
        store_.recordDone(i, error);
      else
        store_.push(i);
    }
    store_.stepDone();
  }

 private:
  uint8_t* parityOf(int shard) const {
    return store_.parity_.get() + static_cast<size_t>(shard - store_.shape_.k) * store_.shape_.shardBytes;
  }

  StoreJob& store_;
};

StoreJob::StoreJob(std::shared_ptr<Core> core, std::shared_ptr<Queue> codec, const Shape& shape,
                   std::vector<Record> records, const uint8_t* data, size_t dataBytes, std::vector<uint32_t> seeds)
    : StripeJob(std::move(core), shape, std::move(records)),
      codec_(std::move(codec)),
      seeds_(std::move(seeds)),
      outstanding_(records_.size() + 1),
      tasks_(records_.size()) {
  static_assert(kShardsMax <= 32, "a bit for each shard");
  statuses.reserve(records_.size() + seeds_.size());
  for (int i = 0; i < shape.k; i++) {
    const size_t from = std::min(static_cast<size_t>(i) * shape.shardBytes, dataBytes);
    shards_[i] = {data + from, std::min(shape.shardBytes, dataBytes - from)};
  }
}

void StoreJob::push(size_t record) {
  auto task = std::make_shared<WriteTask>(std::static_pointer_cast<StoreJob>(shared_from_this()), record);
  bool givenUp;
  {
    std::lock_guard<std::mutex> lock(mutex_);
    tasks_[record] = task;
    givenUp = (givenUp_ >> records_[record].shard & 1) != 0;
    late_ |= 1u << records_[record].shard;
  }
  if (givenUp)
    task->finish(ETIME);
  else
    records_[record].file->disk->transfers->push(std::move(task));
}

void StoreJob::giveUp(uint32_t shards) {
  std::vector<std::shared_ptr<Task>> tasks;
  {
    std::lock_guard<std::mutex> lock(mutex_);
    givenUp_ |= shards;
    for (size_t i = 0; i < records_.size(); i++) {
      if ((shards >> records_[i].shard & 1) == 0) continue;
      if (auto task = tasks_[i].lock()) tasks.push_back(std::move(task));
    }
  }
  for (const auto& task : tasks) task->finish(ETIME);
}

void StoreJob::start() {
  bool parity = !seeds_.empty() && shape_.m > 0;
  for (const Record& record : records_) parity = parity || record.shard >= shape_.k;
  if (parity) {
    outstanding_++;
    codec_->push(std::make_shared<EncodeTask>(std::static_pointer_cast<StoreJob>(shared_from_this())), true);
  }
  for (size_t i = 0; i < records_.size(); i++)
    if (records_[i].shard < shape_.k) push(i);
  // Drops the extra count, which kept the job from completing during this function even if every push failed at once.
  stepDone();
}

void StoreJob::recordDone(size_t record, int status) {
  statuses[record] = status;
  late_ &= ~(1u << records_[record].shard);
  stepDone();
}

void StoreJob::stepDone() {
  if (outstanding_.fetch_sub(1) != 1) return;
  if (seeds_.empty() || !encoded_)
    complete();
  else if (std::all_of(digests_.begin(), digests_.begin() + seeds_.size(),
                       [](const auto& digest) { return digest.has_value(); }))
    completeWithDigests();
  else
    codec_->push(std::make_shared<DigestTask>(std::static_pointer_cast<StoreJob>(shared_from_this())), true);
}

void StoreJob::completeWithDigests() {
  for (size_t shard = 0; shard < seeds_.size(); shard++) statuses.push_back(static_cast<int32_t>(*digests_[shard]));
  complete();
}

// ── Verify
// ──────────────────────────────────────────────────────────────────────────────────────────────────────────────

class VerifyJob::WholeTask : public ReadTask {
 public:
  WholeTask(std::shared_ptr<VerifyJob> owner, size_t index)
      : ReadTask(owner, owner->records_[index], owner->shape_.shardBytes, 0, owner->shape_.shardBytes, nullptr,
                 Route::kDirect),
        owner_(*owner),
        index_(index) {}
  void finished(int error) override { owner_.recordDone(index_, error); }

 private:
  VerifyJob& owner_;
  const size_t index_;
};

void VerifyJob::start() {
  outstanding_ = records_.size() + 1;
  auto self = std::static_pointer_cast<VerifyJob>(shared_from_this());
  for (size_t i = 0; i < records_.size(); i++)
    records_[i].file->disk->transfers->push(std::make_shared<WholeTask>(self, i));
  if (outstanding_.fetch_sub(1) == 1) complete();
}

void VerifyJob::recordDone(size_t record, int error) {
  statuses[record] = error;
  if (outstanding_.fetch_sub(1) == 1) complete();
}

}  // namespace ostraka
