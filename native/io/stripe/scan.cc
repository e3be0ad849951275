// See scan.h.
#include "stripe/scan.h"

#include <cstring>

#include "codec/codec.h"
#include "disk/transfer.h"
#include "engine/memory.h"

namespace ostraka {

int64_t scanRange(int fd, int64_t offset, size_t bytes, const uint8_t* identity, std::vector<uint8_t>* prefixes,
                  std::vector<uint32_t>* digests) {
  const Memory memory(bytes);
  const int64_t got = Transfer(fd, Route::kDirect).read(offset, memory.get(), bytes);
  if (got < 0) return got;
  const auto count = static_cast<size_t>(got);
  size_t at = 0;
  while (at + kHeaderBytes <= count) {
    const uint8_t* const header = memory.get() + at;
    if (header[0] == 0 && std::memcmp(header, kZeros, kHeaderBytes) == 0) {
      at += kHeaderBytes;
      continue;
    }
    const uint64_t place =
        getU32(header + kPrefixOffsetAt) | static_cast<uint64_t>(getU32(header + kPrefixOffsetAt + 4)) << 32;
    if (std::memcmp(header + kPrefixIdentityAt, identity, kIdentityBytes) != 0 ||
        place != static_cast<uint64_t>(offset) + at)
      break;
    if (std::memcmp(header, kFreedMagic, kFreedMagicBytes) == 0) {
      const size_t freedBytes = getU32(header + kFreedBytesAt);
      if (freedBytes == 0 || freedBytes % kShardAlignBytes != 0 || freedBytes > count - at) break;
      if (getU32(header + kHeaderCrcAt) != crc32c(header, kHeaderCrcAt, 0)) break;
      at += freedBytes;
      continue;
    }
    const size_t shardBytes = getU32(header + kPrefixShardBytesAt);
    if (std::memcmp(header, kRecordMagic, kRecordMagicBytes) != 0 || shardBytes == 0 ||
        shardBytes % kShardAlignBytes != 0 || shardBytes > kShardBytesMax)
      break;
    if (shardBytes > count - at - kHeaderBytes) break;
    if (getU32(header + kHeaderCrcAt) != crc32c(header, kHeaderCrcAt, 0)) break;
    if (!framesMatch(header, header + kHeaderBytes, 0, shardBytes, getU32(header + kPrefixSeedAt))) break;
    prefixes->insert(prefixes->end(), header, header + kPrefixBytes);
    digests->push_back(headerDigest(header, shardBytes));
    at += kHeaderBytes + shardBytes;
  }
  return static_cast<int64_t>(at);
}

}  // namespace ostraka
