// See batch.h.
#include "rows/batch.h"

#include <isa-l/crc.h>

#include <algorithm>
#include <cstring>

#include "codec/format.h"

namespace ostraka {

namespace {

constexpr size_t kEntryHeaderBytes = 12;
constexpr char kVersion = 1;
// INDEX_KEY_BYTES_MAX of src/metadata/index/limits.ts.
constexpr uint32_t kKeyBytesMax = 3200;
constexpr double kPositionEnd = 0x1p53;

const uint8_t* bytesOf(std::string_view text) { return reinterpret_cast<const uint8_t*>(text.data()); }

// LEB128 in as few bytes as it takes; four are more than any length in an entry needs.
bool readVarint(std::string_view bytes, size_t* at, uint32_t* value) {
  *value = 0;
  for (int shift = 0; shift < 28 && *at < bytes.size(); shift += 7) {
    const uint32_t byte = bytesOf(bytes)[(*at)++];
    *value |= (byte & 0x7f) << shift;
    if (byte < 0x80) return byte != 0 || shift == 0;
  }
  return false;
}

double getDouble(const uint8_t* bytes) {
  const uint64_t bits = getU32(bytes) | static_cast<uint64_t>(getU32(bytes + 4)) << 32;
  double value;
  std::memcpy(&value, &bits, sizeof value);
  return value;
}

}  // namespace

uint32_t rowChecksum(std::string_view key, int64_t position, std::string_view value) {
  auto crc = static_cast<uint32_t>(position);
  for (const std::string_view part : {key, value})
    if (!part.empty()) crc = crc32_gzip_refl(crc, bytesOf(part), part.size());
  return crc;
}

std::optional<Batch> Batch::of(std::string_view entries) {
  if (entries.size() > UINT32_MAX) return std::nullopt;
  Batch batch(entries);
  double before = 0;
  for (size_t at = 0; at < entries.size();) {
    if (entries.size() - at < kEntryHeaderBytes) return std::nullopt;
    const double position = getDouble(bytesOf(entries) + at);
    const size_t bytes = getU32(bytesOf(entries) + at + sizeof position);
    at += kEntryHeaderBytes;
    // Written so that NaN fails too.
    if (!(position > before && position < kPositionEnd) || bytes > entries.size() - at) return std::nullopt;
    if (!batch.addWrites(at, at + bytes)) return std::nullopt;
    batch.positions_.push_back(static_cast<int64_t>(position));
    before = position;
    at += bytes;
  }
  batch.keepLast();
  return batch;
}

bool Batch::addWrites(size_t at, size_t end) {
  const std::string_view bytes = entries_.substr(0, end);
  uint32_t count;
  if (at == end || bytes[at++] != kVersion || !readVarint(bytes, &at, &count)) return false;
  for (uint32_t i = 0; i < count; i++) {
    uint32_t keyBytes;
    if (!readVarint(bytes, &at, &keyBytes) || keyBytes == 0 || keyBytes > kKeyBytesMax || keyBytes > end - at)
      return false;
    Write write{
        static_cast<uint32_t>(positions_.size()), static_cast<uint32_t>(at), 0, 0, static_cast<uint16_t>(keyBytes), 0};
    if (i > 0 && keyOf(writes_.back()) >= keyOf(write)) return false;
    const size_t markAt = at += keyBytes;
    if (!readVarint(bytes, &at, &write.mark) || write.mark > end - at + 1) return false;
    write.markBytes = static_cast<uint8_t>(at - markAt);
    if (write.mark > 0) at += write.mark - 1;
    writes_.push_back(write);
  }
  return at == end;
}

void Batch::keepLast() {
  std::sort(writes_.begin(), writes_.end(), [this](const Write& a, const Write& b) {
    const int order = keyOf(a).compare(keyOf(b));
    return order != 0 ? order < 0 : a.entry > b.entry;
  });
  const auto sameKey = [this](const Write& a, const Write& b) { return keyOf(a) == keyOf(b); };
  writes_.erase(std::unique(writes_.begin(), writes_.end(), sameKey), writes_.end());
  // The checksums are computed once for all replicas that receive the batch.
  for (size_t i = 0; i < size(); i++)
    if (const Row row = (*this)[i]; row.value) writes_[i].checksum = rowChecksum(row.key, row.position, *row.value);
}

Batch::Row Batch::operator[](size_t index) const {
  const Write& write = writes_[index];
  Row row{keyOf(write), std::nullopt, positions_[write.entry], write.checksum};
  if (write.mark > 0) row.value = entries_.substr(write.keyAt + write.keyBytes + write.markBytes, write.mark - 1);
  return row;
}

}  // namespace ostraka
