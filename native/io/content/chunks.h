// Compresses, encrypts and decodes the chunks of a blob with the system's libzstd and libcrypto.
// src/data/storage/codec/README.md has the format. Any thread may call these functions: each thread has its own library
// contexts.
//
// A table has two bytes for each chunk, little endian: the chunk's compressed size, or 0 if it is not compressed.
#ifndef OSTRAKA_IO_CHUNKS_H
#define OSTRAKA_IO_CHUNKS_H

#include <array>
#include <cstddef>
#include <cstdint>

namespace ostraka {

constexpr size_t kChunkBytesMax = 64 * 1024;
constexpr size_t kChunkKeyBytes = 32;
constexpr size_t kChunkTagBytes = 16;

// Consecutive chunks of one blob.
struct Chunks {
  Chunks() = default;
  Chunks(const Chunks&) = default;
  // Erases the key.
  ~Chunks();

  // The content of every chunk but the last.
  size_t chunkBytes = 0;
  // The content of all these chunks.
  size_t contentBytes = 0;
  // Null if no chunk is compressed.
  const uint8_t* table = nullptr;
  bool encrypted = false;
  std::array<uint8_t, kChunkKeyBytes> key{};
  // The blob's id and the number of the first chunk make the nonces.
  uint64_t blob = 0;
  uint32_t first = 0;

  size_t count() const { return (contentBytes + chunkBytes - 1) / chunkBytes; }
  size_t contentOf(size_t chunk) const;
  // Returns 0 if the chunk is not compressed.
  size_t compressedOf(size_t chunk) const {
    return table == nullptr ? 0 : table[2 * chunk] | table[2 * chunk + 1] << 8;
  }
  size_t storedOf(size_t chunk) const;
  size_t storedBytes() const;
  // Whether every compressed chunk is smaller than its content. The functions below require this.
  bool valid() const;
  // `compressChunks` puts chunk i at i times this offset, which leaves room to pack the chunks in place.
  size_t stride() const { return chunkBytes + kChunkTagBytes; }
  // The size of the buffer that `compressChunks` and `packChunks` work in.
  size_t workBytes() const { return contentBytes + count() * kChunkTagBytes; }
};

// Compresses the chunks that shrink into `work`, and fills `table`. The others are not copied. Returns 0 or -ENOMEM.
int compressChunks(const Chunks& chunks, int level, const uint8_t* content, uint8_t* work, uint8_t* table);

// Puts the stored form of all chunks at the start of `work`, which holds the compressed ones as `compressChunks` left
// them. Returns 0, or -ENOTSUP if libcrypto does not provide the cipher.
int packChunks(const Chunks& chunks, const uint8_t* content, uint8_t* work);

// Decodes `stored`, and copies `outBytes` of the content from offset `skip` to `out`. It stops at the first chunk that
// is not authentic or does not decompress to its size; that chunk's part of `out` is then undefined. Returns the number
// of good chunks, -ENOMEM or -ENOTSUP.
int64_t decodeChunks(const Chunks& chunks, const uint8_t* stored, size_t skip, uint8_t* out, size_t outBytes);

}  // namespace ostraka

#endif
