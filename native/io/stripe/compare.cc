// CompareJob (see stripe.h). It reports which shards disagree; src/data/storage/operations/parity-verdict.ts decides
// which of them are wrong.
#include <algorithm>
#include <bitset>
#include <cerrno>
#include <cstring>

#include "stripe/stripe.h"

namespace ostraka {

static bool uniform(const uint8_t* bytes, size_t count) { return std::memcmp(bytes, bytes + 1, count - 1) == 0; }

// Reads one record from the disk itself, not from the page cache, into the job's memory.
class CompareJob::WholeTask : public ReadTask {
 public:
  WholeTask(std::shared_ptr<CompareJob> owner, size_t index)
      : ReadTask(owner, owner->records_[index], owner->shape_.shardBytes, 0, owner->shape_.shardBytes,
                 owner->read_[index].get(), Route::kDirect),
        owner_(*owner),
        index_(index) {}

  void finished(int error) override {
    owner_.statuses[index_] = error;
    owner_.stepDone();
  }

 private:
  CompareJob& owner_;
  const size_t index_;
};

class CompareJob::CodeTask : public Task {
 public:
  explicit CodeTask(std::shared_ptr<CompareJob> owner) : Task(owner), owner_(*owner) {}

  int run(Scratch&) override {
    const Claim claim(*this);
    return claim ? owner_.compare() : ETIMEDOUT;
  }

  void finished(int error) override {
    owner_.statuses[owner_.records_.size()] = error;
    owner_.complete();
  }

 private:
  CompareJob& owner_;
};

CompareJob::CompareJob(std::shared_ptr<Core> core, std::shared_ptr<Queue> codec, const Shape& shape,
                       std::vector<Record> records, std::vector<uint32_t> seeds)
    : StripeJob(std::move(core), shape, std::move(records)),
      codec_(std::move(codec)),
      seeds_(std::move(seeds)),
      demand_((records_.size() + static_cast<size_t>(shape.m)) * shape.shardBytes) {
  statuses.resize(2 * records_.size() + 2 + seeds_.size());
}

void CompareJob::start() {
  try {
    for (size_t i = 0; i < records_.size(); i++) read_.emplace_back(shape_.shardBytes);
  } catch (const std::bad_alloc&) {
    statuses[records_.size()] = ENOMEM;
    complete();
    return;
  }
  outstanding_ = records_.size() + 1;
  auto self = std::static_pointer_cast<CompareJob>(shared_from_this());
  for (size_t i = 0; i < records_.size(); i++)
    records_[i].file->disk->transfers->push(std::make_shared<WholeTask>(self, i));
  stepDone();
}

void CompareJob::stepDone() {
  if (outstanding_.fetch_sub(1) == 1)
    codec_->push(std::make_shared<CodeTask>(std::static_pointer_cast<CompareJob>(shared_from_this())), true);
}

// Runs on a codec thread when every read has ended.
int CompareJob::compare() {
  const size_t count = records_.size();
  std::array<const uint8_t*, kShardsMax> sources{};
  int chosen = 0;
  for (size_t i = 0; i < count && chosen < shape_.k; i++) {
    if (statuses[i] != 0) continue;
    sources[records_[i].shard] = read_[i].get();
    chosen++;
  }
  if (chosen < shape_.k) return EIO;
  std::vector<Memory> made;
  std::array<uint8_t*, kShardsMax> targets{};
  for (size_t shard = 0; shard < seeds_.size(); shard++)
    if (sources[shard] == nullptr) targets[shard] = made.emplace_back(shape_.shardBytes).get();
  if (!Code::get(shape_.k, shape_.m).rebuild(shape_.shardBytes, sources.data(), targets.data())) return EIO;
  std::array<const uint8_t*, kShardsMax> computed{};
  for (size_t shard = 0; shard < seeds_.size(); shard++)
    computed[shard] = sources[shard] != nullptr ? sources[shard] : targets[shard];
  statuses[2 * count + 1] = patterned(computed) ? 1 : 0;
  for (size_t i = 0; i < count; i++)
    if (statuses[i] == 0) statuses[count + 1 + i] = flagsOf(i, computed[records_[i].shard]);
  for (size_t shard = 0; shard < seeds_.size(); shard++)
    statuses[2 * count + 2 + shard] =
        static_cast<int32_t>(shardDigest({computed[shard], shape_.shardBytes}, shape_.shardBytes, seeds_[shard]));
  return 0;
}

int32_t CompareJob::flagsOf(size_t record, const uint8_t* expected) const {
  const size_t count = shape_.shardBytes;
  const uint8_t* const bytes = read_[record].get();
  const int shard = records_[record].shard;
  const auto equals = [&](const uint8_t* other) { return other == bytes || std::memcmp(bytes, other, count) == 0; };
  bool degenerate = shard > shape_.k && bytes[0] == 0 && uniform(bytes, count);
  for (size_t i = 0; i < records_.size(); i++)
    degenerate = degenerate || (statuses[i] == 0 && records_[i].shard > shape_.k && records_[i].shard < shard &&
                                equals(read_[i].get()));
  return (equals(expected) ? 0 : kDiffers) | (degenerate ? kDegenerate : 0);
}

bool CompareJob::patterned(const std::array<const uint8_t*, kShardsMax>& shards) const {
  const size_t count = shape_.shardBytes;
  for (int shard = 0; shard < shape_.k; shard++) {
    const uint8_t* const bytes = shards[shard];
    bool explained = uniform(bytes, count);
    for (int other = 0; other < shape_.k; other++)
      explained = explained || (other != shard && std::memcmp(bytes, shards[other], count) == 0);
    std::bitset<256> seen;
    for (size_t at = 0, values = 0; !explained && at < count; at++) {
      if (!seen[bytes[at]] && ++values == kVariedValuesMin) return false;
      seen.set(bytes[at]);
    }
  }
  return true;
}

}  // namespace ostraka
