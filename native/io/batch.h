// The net effect of log entries: the last write to each key, in order of the keys. Rows that come and go within a batch never reach a disk.
//
// Entries lie one behind the other: position (f64), length (u32), both little endian, then a write set as src/index/README.md lays it out. None of it is trusted.
#ifndef OSTRAKA_IO_BATCH_H
#define OSTRAKA_IO_BATCH_H

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

namespace ostraka {

// CRC-32 (IEEE, as zlib's) over key and value, seeded by the position's low 32 bits.
uint32_t rowChecksum(std::string_view key, int64_t position, std::string_view value);

class Batch {
 public:
  struct Row {
    std::string_view key;
    std::optional<std::string_view> value;  // none: deleted
    int64_t position;
    uint32_t checksum;
  };

  // None where they are not what an encoder makes, or not in the order of their positions. `entries` must stay as long as the result. Throws std::bad_alloc.
  static std::optional<Batch> of(std::string_view entries);

  size_t size() const { return writes_.size(); }
  Row operator[](size_t index) const;

 private:
  // Places instead of pointers: a file in very many pieces that goes is a million of these.
  struct Write {
    uint32_t entry;
    uint32_t keyAt;
    uint32_t mark;  // 0: deleted; else the value's length + 1
    uint32_t checksum;
    uint16_t keyBytes;
    uint8_t markBytes;
  };

  explicit Batch(std::string_view entries) : entries_(entries) {}
  bool addWrites(size_t at, size_t end);
  void keepLast();
  std::string_view keyOf(const Write& write) const { return {entries_.data() + write.keyAt, write.keyBytes}; }

  std::string_view entries_;
  std::vector<int64_t> positions_;
  std::vector<Write> writes_;
};

}  // namespace ostraka

#endif
