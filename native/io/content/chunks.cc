// See chunks.h. Node exports its own copies of both libraries' symbols. `RTLD_DEEPBIND` makes this module use the
// system's, and binding.gyp keeps Node's headers away from this file.
#include "content/chunks.h"

#include <openssl/evp.h>
#include <zstd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <memory>
#include <new>

#include "content/gcm.h"

namespace ostraka {

namespace {

// A chunk is kept compressed only if that saves this fraction, because every read of it must decompress it.
constexpr size_t kSavingDivisor = 16;
// The byte statistics of a chunk come from this many evenly spaced runs.
constexpr size_t kSampleRuns = 32;
constexpr size_t kSampleRunBytes = 16;

// One thread's contexts. Each is made when it is first needed, and the getters return null if that fails.
class Contexts {
 public:
  ~Contexts() {
    ZSTD_freeCCtx(compressor_);
    ZSTD_freeDCtx(decompressor_);
    EVP_CIPHER_CTX_free(cipher_);
  }

  ZSTD_CCtx* compressor() { return compressor_ != nullptr ? compressor_ : compressor_ = ZSTD_createCCtx(); }
  ZSTD_DCtx* decompressor() { return decompressor_ != nullptr ? decompressor_ : decompressor_ = ZSTD_createDCtx(); }

  // Room for two chunks.
  uint8_t* scratch() {
    if (!scratch_) scratch_.reset(new (std::nothrow) uint8_t[2 * kChunkBytesMax]);
    return scratch_.get();
  }

  // Only the key schedule is computed here. Looking up the cipher and allocating its state happen once for each thread.
  EVP_CIPHER_CTX* cipher(const Chunks& chunks, bool encrypting) {
    if (gcm() == nullptr || (cipher_ == nullptr && (cipher_ = EVP_CIPHER_CTX_new()) == nullptr)) return nullptr;
    ready_ = EVP_CipherInit_ex(cipher_, ready_ ? nullptr : gcm(), nullptr, chunks.key.data(), nullptr, encrypting) == 1;
    return ready_ ? cipher_ : nullptr;
  }

 private:
  ZSTD_CCtx* compressor_ = nullptr;
  ZSTD_DCtx* decompressor_ = nullptr;
  EVP_CIPHER_CTX* cipher_ = nullptr;
  bool ready_ = false;
  std::unique_ptr<uint8_t[]> scratch_;
};

thread_local Contexts contexts;

// Encrypts or decrypts one chunk, without its tag. `from` and `to` are equal or do not overlap.
bool crypt(EVP_CIPHER_CTX* cipher, const Chunks& chunks, size_t chunk, const uint8_t* from, size_t bytes, uint8_t* to) {
  uint8_t nonce[12];
  for (int i = 0; i < 8; i++) nonce[i] = static_cast<uint8_t>(chunks.blob >> 8 * i);
  for (int i = 0; i < 4; i++) nonce[8 + i] = static_cast<uint8_t>((chunks.first + chunk) >> 8 * i);
  int written = 0;
  return EVP_CipherInit_ex(cipher, nullptr, nullptr, nullptr, nonce, -1) == 1 &&
         EVP_CipherUpdate(cipher, to, &written, from, static_cast<int>(bytes)) == 1 &&
         static_cast<size_t>(written) == bytes;
}

bool encrypt(EVP_CIPHER_CTX* cipher, const Chunks& chunks, size_t chunk, const uint8_t* from, size_t bytes,
             uint8_t* to) {
  int written;
  return crypt(cipher, chunks, chunk, from, bytes, to) && EVP_CipherFinal_ex(cipher, to + bytes, &written) == 1 &&
         EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_GET_TAG, kChunkTagBytes, to + bytes) == 1;
}

bool decrypt(EVP_CIPHER_CTX* cipher, const Chunks& chunks, size_t chunk, const uint8_t* from, size_t bytes,
             uint8_t* to) {
  int written;
  return crypt(cipher, chunks, chunk, from, bytes, to) &&
         EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_SET_TAG, kChunkTagBytes, const_cast<uint8_t*>(from + bytes)) == 1 &&
         EVP_CipherFinal_ex(cipher, to + bytes, &written) == 1;
}

// A call with the whole output buffer allocates no window, whatever the frame's header asks for. The test of the magic
// number keeps damaged input away from the decoders of zstd's obsolete formats.
bool decompress(ZSTD_DCtx* decompressor, const uint8_t* from, size_t bytes, uint8_t* to, size_t contentBytes) {
  static constexpr uint8_t kMagic[] = {0x28, 0xb5, 0x2f, 0xfd};
  return bytes >= sizeof kMagic && std::memcmp(from, kMagic, sizeof kMagic) == 0 &&
         ZSTD_findFrameCompressedSize(from, bytes) == bytes &&
         ZSTD_decompressDCtx(decompressor, to, contentBytes, from, bytes) == contentBytes;
}

// Whether all byte values are about equally frequent in a sample. It counts the pairs of equal bytes: random data has
// one in 256.
bool looksRandom(const uint8_t* bytes, size_t count) {
  constexpr size_t sampled = kSampleRuns * kSampleRunBytes;
  if (count < sampled) return false;
  uint16_t seen[256] = {};
  size_t pairs = 0;
  for (size_t run = 0; run < kSampleRuns; run++)
    for (size_t i = 0; i < kSampleRunBytes; i++) pairs += seen[bytes[run * (count / kSampleRuns) + i]]++;
  constexpr size_t expected = sampled * (sampled - 1) / 2 / 256;
  return pairs < expected + expected / 4;
}

}  // namespace

Chunks::~Chunks() { explicit_bzero(key.data(), key.size()); }

size_t Chunks::contentOf(size_t chunk) const { return std::min(chunkBytes, contentBytes - chunk * chunkBytes); }

size_t Chunks::storedOf(size_t chunk) const {
  const size_t compressed = compressedOf(chunk);
  return (compressed > 0 ? compressed : contentOf(chunk)) + (encrypted ? kChunkTagBytes : 0);
}

size_t Chunks::storedBytes() const {
  size_t bytes = 0;
  for (size_t chunk = 0; chunk < count(); chunk++) bytes += storedOf(chunk);
  return bytes;
}

bool Chunks::valid() const {
  if (chunkBytes == 0 || chunkBytes > kChunkBytesMax) return false;
  for (size_t chunk = 0; chunk < count(); chunk++)
    if (compressedOf(chunk) >= contentOf(chunk)) return false;
  return true;
}

int compressChunks(const Chunks& chunks, int level, const uint8_t* content, uint8_t* work, uint8_t* table) {
  ZSTD_CCtx* const compressor = contexts.compressor();
  if (compressor == nullptr) return -ENOMEM;
  // Repeated random bytes look random too. The first chunk is therefore always tried, and so is each one after a
  // success.
  bool promising = true;
  for (size_t chunk = 0; chunk < chunks.count(); chunk++) {
    const uint8_t* const from = content + chunk * chunks.chunkBytes;
    const size_t bytes = chunks.contentOf(chunk);
    size_t size = 0;
    if (promising || !looksRandom(from, bytes)) {
      size = ZSTD_compressCCtx(compressor, work + chunk * chunks.stride(), bytes, from, bytes, level);
      if (ZSTD_isError(size) || size >= bytes - bytes / kSavingDivisor) size = 0;
    }
    promising = size > 0;
    table[2 * chunk] = static_cast<uint8_t>(size);
    table[2 * chunk + 1] = static_cast<uint8_t>(size >> 8);
  }
  return 0;
}

int packChunks(const Chunks& chunks, const uint8_t* content, uint8_t* work) {
  EVP_CIPHER_CTX* const cipher = chunks.encrypted ? contexts.cipher(chunks, true) : nullptr;
  if (chunks.encrypted && cipher == nullptr) return -ENOTSUP;
  uint8_t* to = work;
  for (size_t chunk = 0; chunk < chunks.count(); to += chunks.storedOf(chunk++)) {
    const uint8_t* from = content + chunk * chunks.chunkBytes;
    size_t bytes = chunks.contentOf(chunk);
    if (const size_t compressed = chunks.compressedOf(chunk); compressed > 0) {
      std::memmove(to, work + chunk * chunks.stride(), compressed);
      from = to;
      bytes = compressed;
    }
    if (cipher != nullptr && !encrypt(cipher, chunks, chunk, from, bytes, to)) return -ENOTSUP;
    if (cipher == nullptr && from != to) std::memcpy(to, from, bytes);
  }
  return 0;
}

int64_t decodeChunks(const Chunks& chunks, const uint8_t* stored, size_t skip, uint8_t* out, size_t outBytes) {
  EVP_CIPHER_CTX* const cipher = chunks.encrypted ? contexts.cipher(chunks, false) : nullptr;
  if (chunks.encrypted && cipher == nullptr) return -ENOTSUP;
  ZSTD_DCtx* const decompressor = chunks.table != nullptr ? contexts.decompressor() : nullptr;
  uint8_t* const scratch = contexts.scratch();
  if (scratch == nullptr || (chunks.table != nullptr && decompressor == nullptr)) return -ENOMEM;
  size_t chunk = 0;
  for (; chunk < chunks.count(); stored += chunks.storedOf(chunk++)) {
    const size_t start = chunk * chunks.chunkBytes;
    const size_t bytes = chunks.contentOf(chunk);
    const size_t compressed = chunks.compressedOf(chunk);
    const size_t from = std::max(start, skip);
    const size_t to = std::min(start + bytes, skip + outBytes);
    // A chunk that is wanted entirely is decoded straight into its place.
    uint8_t* const target = from == start && to == start + bytes ? out + (start - skip) : scratch;
    const uint8_t* decoded = stored;
    if (cipher != nullptr) {
      uint8_t* const plain = compressed > 0 ? scratch + kChunkBytesMax : target;
      if (!decrypt(cipher, chunks, chunk, stored, compressed > 0 ? compressed : bytes, plain)) break;
      decoded = plain;
    }
    if (compressed > 0) {
      if (!decompress(decompressor, decoded, compressed, target, bytes)) break;
      decoded = target;
    }
    if (from < to && decoded + (from - start) != out + (from - skip))
      std::memcpy(out + (from - skip), decoded + (from - start), to - from);
  }
  return static_cast<int64_t>(chunk);
}

}  // namespace ostraka
