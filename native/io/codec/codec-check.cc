// See codec-check.h. The expected results follow the definitions in src/data/storage/README.md and share no code with
// codec.cc.
#include "codec/codec-check.h"

#include <isa-l/crc.h>

#include <algorithm>
#include <array>
#include <set>

namespace ostraka {

namespace {

using Shard = std::vector<uint8_t>;
// A set of shards or of parity rows, one bit each.
using Mask = uint64_t;

// Shorter than a vector register, exactly the widest one, and several of them with a remainder: ISA-L has a path for
// each.
constexpr size_t kLengths[] = {13, 64, 333};
// Up to this many members every subset is tested. Beyond it their number would delay the start.
constexpr int kExhaustiveMax = 6;

// GF(2^8) with the polynomial 0x11d, by logarithms.
class Field {
 public:
  Field() {
    for (unsigned i = 0, x = 1; i < 255; i++) {
      power_[i] = static_cast<uint8_t>(x);
      logarithm_[x] = static_cast<uint8_t>(i);
      x = x << 1 ^ ((x & 0x80) != 0 ? 0x11d : 0);
    }
  }
  uint8_t divide(uint8_t a, int b) const { return a == 0 ? 0 : power_[(logarithm_[a] + 255 - logarithm_[b]) % 255]; }

 private:
  uint8_t power_[255] = {};
  uint8_t logarithm_[256] = {};
};

Shard noise(size_t bytes, uint32_t seed) {
  Shard result(bytes);
  for (uint8_t& byte : result) {
    seed = seed * 1664525u + 1013904223u;
    byte = static_cast<uint8_t>(seed >> 24);
  }
  return result;
}

// All k+m shards of a stripe. The second half of the last data shard is zeros, as the padding of a blob is.
std::vector<Shard> stripeOf(const Code& code, size_t bytes) {
  const Field field;
  std::vector<Shard> shards;
  for (int j = 0; j < code.k; j++) shards.push_back(noise(bytes, static_cast<uint32_t>(j) + 1));
  std::fill(shards.back().begin() + static_cast<std::ptrdiff_t>(bytes / 2), shards.back().end(), 0);
  for (int i = code.k; i < code.k + code.m; i++) {
    Shard parity(bytes);
    for (int j = 0; j < code.k; j++)
      for (size_t at = 0; at < bytes; at++) parity[at] ^= field.divide(shards[j][at], i ^ j);
    shards.push_back(std::move(parity));
  }
  return shards;
}

// Non-empty subsets of `count` members with at most `most` of them. Of many members: each alone, and runs of every
// length with and without a gap.
std::set<Mask> subsets(int count, int most) {
  std::set<Mask> masks;
  const Mask all = (Mask{1} << count) - 1;
  const auto add = [&](Mask mask) {
    if (mask != 0 && __builtin_popcountll(mask) <= most) masks.insert(mask);
  };
  for (Mask mask = 1; count <= kExhaustiveMax && mask <= all; mask++) add(mask);
  for (int i = 0; i < count; i++) {
    const Mask run = (Mask{2} << i) - 1;
    for (const Mask mask : {Mask{1} << i, run, all & ~(run >> 1), run >> 1 | Mask{1} << (count - 1)}) add(mask);
  }
  return masks;
}

// Room for the shards of a set. It is filled with ones, so that a routine that writes nothing fails the test.
class Outputs {
 public:
  Outputs(Mask wanted, size_t bytes) {
    for (int shard = 0; shard < kShardsMax; shard++) {
      if ((wanted >> shard & 1) == 0) continue;
      shards_[shard].assign(bytes, 0xff);
      pointers[shard] = shards_[shard].data();
    }
  }

  std::string compare(const std::vector<Shard>& expected, const std::string& action) const {
    for (size_t shard = 0; shard < expected.size(); shard++)
      if (pointers[shard] != nullptr && shards_[shard] != expected[shard])
        return action + " " + std::to_string(expected[shard].size()) + " bytes of shard " + std::to_string(shard) +
               " gave a wrong result";
    return "";
  }

  std::array<uint8_t*, kShardsMax> pointers{};

 private:
  std::array<Shard, kShardsMax> shards_;
};

std::string checkEncoding(const Code& code, const std::vector<Shard>& shards, Mask rows) {
  const size_t bytes = shards[0].size();
  std::array<ShardView, kShardsMax> data{};
  for (int j = 0; j < code.k; j++) data[j] = {shards[j].data(), j == code.k - 1 ? bytes / 2 : bytes};
  const Outputs outputs(rows << code.k, bytes);
  code.encode(bytes, data.data(), outputs.pointers.data() + code.k);
  return outputs.compare(shards, "encoding");
}

std::string checkReconstruction(const Code& code, const std::vector<Shard>& shards, Mask lost) {
  std::array<const uint8_t*, kShardsMax> sources{};
  for (size_t shard = 0; shard < shards.size(); shard++)
    if ((lost >> shard & 1) == 0) sources[shard] = shards[shard].data();
  const Outputs outputs(lost, shards[0].size());
  if (!code.rebuild(shards[0].size(), sources.data(), outputs.pointers.data()))
    return "the encoding matrix has no inverse";
  return outputs.compare(shards, "reconstructing");
}

// `compute` takes bytes, their count and the register's first value, and returns its last.
template <typename Compute>
std::string checkCrc(const std::string& name, uint32_t polynomial, Compute compute) {
  const Shard bytes = noise(kFrameBytes, 7);
  constexpr uint32_t seed = 0x12345678;
  uint32_t expected = seed;
  for (size_t count = 1; count <= bytes.size(); count++) {
    expected ^= bytes[count - 1];
    for (int bit = 0; bit < 8; bit++) expected = expected >> 1 ^ ((expected & 1) != 0 ? polynomial : 0);
    const bool tested = count <= 300 || count == kHeaderCrcAt || count % kShardAlignBytes == 0;
    if (tested && compute(bytes.data(), count, seed) != expected)
      return "the " + name + " of " + std::to_string(count) + " bytes is wrong";
  }
  return "";
}

}  // namespace

std::string checkCodec(const Code& code) {
  std::string failure = checkCrc("CRC32C", 0x82f63b78u, crc32c);
  // The rows of the index use this one.
  const auto crc32 = [](const uint8_t* bytes, size_t count, uint32_t seed) {
    return ~crc32_gzip_refl(~seed, bytes, count);
  };
  if (failure.empty()) failure = checkCrc("CRC32", 0xedb88320u, crc32);
  for (const size_t bytes : kLengths) {
    const std::vector<Shard> shards = stripeOf(code, bytes);
    for (const Mask rows : subsets(code.m, code.m))
      if (failure.empty()) failure = checkEncoding(code, shards, rows);
    for (const Mask lost : subsets(code.k + code.m, code.m))
      if (failure.empty()) failure = checkReconstruction(code, shards, lost);
  }
  return failure;
}

}  // namespace ostraka
