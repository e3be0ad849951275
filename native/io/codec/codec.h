// The erasure code and the checksums. These are pure functions over memory, which any thread may call.
#ifndef OSTRAKA_IO_CODEC_H
#define OSTRAKA_IO_CODEC_H

#include <cstddef>
#include <cstdint>
#include <vector>

#include "codec/format.h"

namespace ostraka {

// CRC32C without inversion at either end, so it chains: crc(ab, s) = crc(b, crc(a, s)).
uint32_t crc32c(const uint8_t* bytes, size_t count, uint32_t seed);

struct Piece {
  const uint8_t* bytes;
  size_t count;
};

constexpr size_t kXxh128Bytes = 16;

// Computes XXH3-128 over the concatenated pieces, in canonical (big-endian) byte order.
void xxh128(const Piece* pieces, size_t count, uint8_t* out);

// Returns the seed of a frame's CRC. The seeds of adjacent frames differ in about half their bits. Must match
// src/data/disk/device/stripe.ts.
uint32_t frameSeed(uint32_t seed, uint32_t frame);

// A shard of which only the first `present` bytes are in memory; the rest, up to its length, are zeros.
struct ShardView {
  const uint8_t* bytes;
  size_t present;
};

// CRC of frame `frame` of a shard of `shardBytes`.
uint32_t frameCrc(const ShardView& shard, size_t shardBytes, uint32_t seed, uint32_t frame);

// Fills a record's header block: prefix, the frames' CRCs, the header's own CRC.
void fillHeader(uint8_t* header, const uint8_t* prefix, const ShardView& shard, size_t shardBytes, uint32_t seed);

// The digest of a shard: the CRC32C of its table of frame CRCs, with seed 0. The first reads the table from a header,
// the second computes it.
uint32_t headerDigest(const uint8_t* header, size_t shardBytes);
uint32_t shardDigest(const ShardView& shard, size_t shardBytes, uint32_t seed);

// Returns true if the header is undamaged and has the expected prefix.
bool headerMatches(const uint8_t* header, const uint8_t* prefix);

// Returns true if these bytes of a shard match the CRCs in the header. `at` must be the start of a frame, and the bytes
// must end with a frame.
bool framesMatch(const uint8_t* header, const uint8_t* bytes, size_t at, size_t count, uint32_t seed);

// The k+m code: systematic Reed-Solomon over GF(2^8) with a Cauchy matrix. There is one instance for each (k, m), and
// it is never destroyed.
class Code {
 public:
  // k 1…32, m 0…31, k+m at most 32.
  static const Code& get(int k, int m);
  static bool valid(int64_t k, int64_t m) { return k >= 1 && m >= 0 && k + m <= kShardsMax && k <= kShardsMax; }

  const int k;
  const int m;

  // Computes the non-null targets from the first k non-null sources. Both arrays have k+m elements, and each non-null
  // element points to `bytes` bytes. Returns false if there are fewer than k sources.
  bool rebuild(size_t bytes, const uint8_t* const* sources, uint8_t* const* targets) const;

  // Computes the parity shards whose pointers in `parity` (m elements) are not null. Absent parts of the k data shards
  // count as zeros.
  void encode(size_t shardBytes, const ShardView* data, uint8_t* const* parity) const;

  // Calls ISA-L directly with this code's tables. The benchmark uses it as its baseline.
  void encodeBaseline(size_t bytes, const uint8_t* const* data, uint8_t* const* parity) const;

 private:
  Code(int k, int m);
  // Selects the tables that compute the non-null parity shards. Returns the number of those shards and stores their
  // pointers in `outputs`.
  int parityTables(uint8_t* const* parity, uint8_t** outputs, std::vector<uint8_t>& own, const uint8_t** tables) const;

  std::vector<uint8_t> matrix_;  // (k+m) rows of k coefficients, the first k rows the identity
  std::vector<uint8_t> tables_;  // ISA-L's tables for all m parity rows; opaque
};

// A block of zeros for padding.
constexpr size_t kZerosBytes = 65536;
extern const uint8_t kZeros[kZerosBytes];

}  // namespace ostraka

#endif
