// Computes the MD5 of several streams at once. One stream cannot use vector instructions, but the lanes of a vector can
// each serve one. The system's libcrypto keeps each stream's state and hashes what cannot run in lanes. ISA-L crypto
// provides the lanes, if it is installed.
#ifndef OSTRAKA_IO_MD5_H
#define OSTRAKA_IO_MD5_H

#include <cstddef>
#include <cstdint>
#include <vector>

namespace ostraka {

constexpr size_t kMd5BlockBytes = 64;
constexpr size_t kMd5DigestBytes = 16;
// A state is plain memory of this size, with any alignment.
constexpr size_t kMd5StateBytes = 128;
constexpr size_t kMd5LanesMax = 16;

struct Md5Lane {
  uint32_t words[4];
  const uint8_t* data;
};

// Advances the words of each lane over `bytes` of its data, which are whole blocks. Returns false if it fails.
using Md5Lanes = bool (*)(Md5Lane* lanes, size_t count, uint32_t bytes);

struct Md5Piece {
  uint8_t* state;
  const uint8_t* data;
  size_t bytes;
};

void startMd5(uint8_t* state);
// Adds each piece to its state, in their order. `lanes` may be null.
void updateMd5(const std::vector<Md5Piece>& pieces, Md5Lanes lanes);
void finishMd5(const uint8_t* state, uint8_t* digest);

// Returns true if `lanes` gives the results of libcrypto for every number of lanes.
bool checkMd5Lanes(Md5Lanes lanes);

// Returns the lanes of ISA-L crypto, or null if that library is missing or fails the check.
Md5Lanes installedMd5Lanes();

}  // namespace ostraka

#endif
