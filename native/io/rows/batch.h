// Computes the net effect of log entries: the last write to each key, in key order. A row that is created and deleted
// within one batch never reaches a disk.
//
// The entries are concatenated. Each has a position (f64) and a length (u32), both little endian, followed by a write
// set in the format of src/metadata/index/README.md. All input is validated.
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
    std::optional<std::string_view> value;  // empty if the row is deleted
    int64_t position;
    uint32_t checksum;
  };

  // Returns nothing if the entries are malformed or their positions do not ascend. `entries` must outlive the result.
  // Throws std::bad_alloc.
  static std::optional<Batch> of(std::string_view entries);

  size_t size() const { return writes_.size(); }
  Row operator[](size_t index) const;

 private:
  // Uses offsets instead of pointers to save memory: deleting a heavily fragmented file can produce a million writes.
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
