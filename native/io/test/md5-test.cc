// MD5 of interleaved streams: without lanes, with lanes that libcrypto imitates, with failing ones, and with ISA-L
// crypto if it is installed.
#include "content/md5.h"

#define OPENSSL_SUPPRESS_DEPRECATED
#include <openssl/md5.h>

#include <array>
#include <cstring>
#include <random>

#include "submitter.h"

using namespace ostraka;

namespace {

size_t bytesInLanes = 0;

bool imitated(Md5Lane* lanes, size_t count, uint32_t bytes) {
  REQUIRE(count <= kMd5LanesMax && bytes > 0 && bytes % kMd5BlockBytes == 0);
  for (Md5Lane* lane = lanes; lane < lanes + count; lane++) {
    MD5_CTX context{};
    std::memcpy(&context, lane->words, sizeof lane->words);
    MD5_Update(&context, lane->data, bytes);
    std::memcpy(lane->words, &context, sizeof lane->words);
    bytesInLanes += bytes;
  }
  return true;
}

bool failing(Md5Lane* lanes, size_t count, uint32_t bytes) { return imitated(lanes, count, bytes) && bytes % 128 != 0; }

bool wrongInLastLane(Md5Lane* lanes, size_t count, uint32_t bytes) {
  imitated(lanes, count, bytes);
  if (count == kMd5LanesMax) lanes[count - 1].words[3] ^= 1;
  return true;
}

void interleaved(Md5Lanes lanes) {
  std::mt19937 random(1);
  std::vector<uint8_t> data(1 << 20);
  for (uint8_t& byte : data) byte = static_cast<uint8_t>(random());
  for (size_t count = 1; count <= 40; count++) {
    std::vector<std::array<uint8_t, kMd5StateBytes>> states(count);
    std::vector<size_t> lengths(count);
    for (auto& state : states) startMd5(state.data());
    for (int batch = 0; batch < 5; batch++) {
      std::vector<Md5Piece> pieces(random() % 60);
      for (Md5Piece& piece : pieces) {
        const size_t i = random() % count;
        piece = {states[i].data(), &data[i + lengths[i]], random() % (random() % 2 == 0 ? 130 : 3000)};
        lengths[i] += piece.bytes;
      }
      updateMd5(pieces, lanes);
    }
    for (size_t i = 0; i < count; i++) {
      uint8_t digest[kMd5DigestBytes], expected[kMd5DigestBytes];
      finishMd5(states[i].data(), digest);
      REQUIRE(std::memcmp(digest, MD5(&data[i], lengths[i], expected), sizeof digest) == 0);
    }
  }
}

// The count of bits passes 32 bits at 512 MiB.
void longStreams() {
  const std::vector<uint8_t> data(1 << 20, 7);
  uint8_t states[3][kMd5StateBytes], digests[3][kMd5DigestBytes];
  MD5_CTX start;
  MD5_Init(&start);
  start.Nl = UINT32_MAX - 511;
  for (auto& state : states) std::memcpy(state, &start, sizeof start);
  updateMd5({{states[0], data.data(), data.size()}}, nullptr);
  updateMd5({{states[1], data.data(), data.size()}, {states[2], data.data(), data.size()}}, imitated);
  for (int i = 0; i < 3; i++) finishMd5(states[i], digests[i]);
  REQUIRE(std::memcmp(digests[0], digests[1], kMd5DigestBytes) == 0 &&
          std::memcmp(digests[0], digests[2], kMd5DigestBytes) == 0);
}

}  // namespace

void md5() {
  interleaved(nullptr);
  interleaved(imitated);
  REQUIRE(bytesInLanes > 1000000);
  interleaved(failing);
  longStreams();
  REQUIRE(checkMd5Lanes(imitated) && !checkMd5Lanes(wrongInLastLane) && !checkMd5Lanes(failing));
  if (installedMd5Lanes() == nullptr)
    std::printf("native/io: ISA-L crypto is not installed, so it is not tested\n");
  else
    interleaved(installedMd5Lanes());
}
