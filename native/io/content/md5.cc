// See md5.h.
#include "content/md5.h"

// Only the older interface of libcrypto exposes the state that the lanes continue from.
#define OPENSSL_SUPPRESS_DEPRECATED
#include <dlfcn.h>
#include <openssl/md5.h>

#include <algorithm>
#include <cstring>
#include <deque>
#include <unordered_map>

namespace ostraka {

namespace {

static_assert(sizeof(MD5_CTX) <= kMd5StateBytes, "a state holds libcrypto's context");

// The time of the lanes does not depend on how many are in use. With AVX2 it is that of 1.7 streams in libcrypto.
constexpr size_t kLanesMin = 2;
constexpr size_t kLaneBytesMax = 1024 * 1024;

struct Stream {
  MD5_CTX context;
  // None is empty.
  std::deque<Md5Piece> pieces;

  void skip(size_t bytes) {
    pieces.front().data += bytes;
    if ((pieces.front().bytes -= bytes) == 0) pieces.pop_front();
  }

  void hashAlone(size_t bytes) {
    MD5_Update(&context, pieces.front().data, bytes);
    skip(bytes);
  }

  // Hashes until a whole block begins in the first piece. Returns false if the pieces end before that.
  bool reachBlock() {
    while (!pieces.empty() && (context.num != 0 || pieces.front().bytes < kMd5BlockBytes))
      hashAlone(std::min(pieces.front().bytes, kMd5BlockBytes - context.num));
    return !pieces.empty();
  }
};

// Hashes as many blocks as all streams have in their first piece. Returns false, and changes nothing, if the lanes
// fail.
bool hashTogether(Stream* const* streams, size_t count, Md5Lanes run) {
  Md5Lane lanes[kMd5LanesMax];
  size_t bytes = kLaneBytesMax;
  for (size_t i = 0; i < count; i++) {
    const auto& [context, pieces] = *streams[i];
    lanes[i] = {{context.A, context.B, context.C, context.D}, pieces.front().data};
    bytes = std::min(bytes, pieces.front().bytes / kMd5BlockBytes * kMd5BlockBytes);
  }
  if (!run(lanes, count, static_cast<uint32_t>(bytes))) return false;
  for (size_t i = 0; i < count; i++) {
    MD5_CTX& context = streams[i]->context;
    const uint64_t bits = (uint64_t{context.Nh} << 32 | context.Nl) + 8 * uint64_t{bytes};
    context.A = lanes[i].words[0];
    context.B = lanes[i].words[1];
    context.C = lanes[i].words[2];
    context.D = lanes[i].words[3];
    context.Nl = static_cast<uint32_t>(bits);
    context.Nh = static_cast<uint32_t>(bits >> 32);
    streams[i]->skip(bytes);
  }
  return true;
}

// The interface of ISA-L crypto since version 2.25. It is declared here, so that one build works with and without the
// library. The structures have room to spare, and a context of zeros is idle. The library's name fixes their layout,
// and `checkMd5Lanes` confirms it.
struct alignas(64) IsalManager {
  uint8_t opaque[4096];
};
struct alignas(64) IsalContext {
  uint8_t job[64];
  uint32_t words[4];
  uint8_t rest[432];
};
constexpr int kIsalUpdate = 0;
int (*isalInit)(IsalManager*);
int (*isalSubmit)(IsalManager*, IsalContext*, IsalContext**, const void*, uint32_t, int);
int (*isalFlush)(IsalManager*, IsalContext**);

bool isalLanes(Md5Lane* lanes, size_t count, uint32_t bytes) {
  IsalManager manager{};
  IsalContext contexts[kMd5LanesMax];
  IsalContext* done = nullptr;
  if (isalInit(&manager) != 0) return false;
  for (size_t i = 0; i < count; i++) {
    contexts[i] = {};
    std::memcpy(contexts[i].words, lanes[i].words, sizeof lanes[i].words);
    if (isalSubmit(&manager, &contexts[i], &done, lanes[i].data, bytes, kIsalUpdate) != 0) return false;
  }
  do {
    if (isalFlush(&manager, &done) != 0) return false;
  } while (done != nullptr);
  for (size_t i = 0; i < count; i++) std::memcpy(lanes[i].words, contexts[i].words, sizeof lanes[i].words);
  return true;
}

template <typename Function>
bool lookUp(void* library, const char* name, Function* function) {
  return (*function = reinterpret_cast<Function>(dlsym(library, name))) != nullptr;
}

}  // namespace

void startMd5(uint8_t* state) {
  MD5_CTX context;
  MD5_Init(&context);
  std::memcpy(state, &context, sizeof context);
}

void updateMd5(const std::vector<Md5Piece>& pieces, Md5Lanes lanes) {
  std::unordered_map<uint8_t*, Stream> streams;
  for (const Md5Piece& piece : pieces)
    if (piece.bytes > 0) streams[piece.state].pieces.push_back(piece);
  std::vector<Stream*> active;
  for (auto& [state, stream] : streams) {
    std::memcpy(&stream.context, state, sizeof stream.context);
    active.push_back(&stream);
  }
  while (lanes != nullptr) {
    active.erase(std::remove_if(active.begin(), active.end(), [](Stream* stream) { return !stream->reachBlock(); }),
                 active.end());
    if (active.size() < kLanesMin || !hashTogether(active.data(), std::min(active.size(), kMd5LanesMax), lanes)) break;
  }
  for (auto& [state, stream] : streams) {
    while (!stream.pieces.empty()) stream.hashAlone(stream.pieces.front().bytes);
    std::memcpy(state, &stream.context, sizeof stream.context);
  }
}

void finishMd5(const uint8_t* state, uint8_t* digest) {
  MD5_CTX context;
  std::memcpy(&context, state, sizeof context);
  MD5_Final(digest, &context);
}

bool checkMd5Lanes(Md5Lanes run) {
  std::vector<uint8_t> data(8192);
  uint32_t seed = 1;
  for (uint8_t& byte : data) byte = static_cast<uint8_t>((seed = seed * 1664525 + 1013904223) >> 24);
  for (size_t count = 1; count <= kMd5LanesMax; count++) {
    for (const uint32_t blocks : {1, 2, 67}) {
      Md5Lane lanes[kMd5LanesMax];
      MD5_CTX expected[kMd5LanesMax];
      for (size_t i = 0; i < count; i++) {
        // Each lane has its own earlier state and its own alignment.
        MD5_CTX& context = expected[i];
        MD5_Init(&context);
        MD5_Update(&context, data.data(), i * kMd5BlockBytes);
        lanes[i] = {{context.A, context.B, context.C, context.D}, &data[101 * i]};
        MD5_Update(&context, lanes[i].data, blocks * kMd5BlockBytes);
      }
      if (!run(lanes, count, blocks * kMd5BlockBytes)) return false;
      for (size_t i = 0; i < count; i++) {
        const uint32_t words[] = {expected[i].A, expected[i].B, expected[i].C, expected[i].D};
        if (std::memcmp(lanes[i].words, words, sizeof words) != 0) return false;
      }
    }
  }
  return true;
}

Md5Lanes installedMd5Lanes() {
  static const Md5Lanes lanes = []() -> Md5Lanes {
    void* const library = dlopen("libisal_crypto.so.2", RTLD_NOW | RTLD_LOCAL);
    const bool usable = library != nullptr && lookUp(library, "isal_md5_ctx_mgr_init", &isalInit) &&
                        lookUp(library, "isal_md5_ctx_mgr_submit", &isalSubmit) &&
                        lookUp(library, "isal_md5_ctx_mgr_flush", &isalFlush);
    return usable && checkMd5Lanes(isalLanes) ? isalLanes : nullptr;
  }();
  return lanes;
}

}  // namespace ostraka
