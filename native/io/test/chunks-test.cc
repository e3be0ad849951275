// Compression and encryption of chunks: round trips, damaged input, and calls on several threads. Every buffer has
// exactly its size.
#include "content/chunks.h"

#include <algorithm>
#include <random>
#include <vector>

#include "content/lent-call.h"
#include "submitter.h"

using namespace ostraka;
using Bytes = std::vector<uint8_t>;

namespace {

struct Blob {
  Chunks chunks;
  Bytes content, table, stored;

  // Runs of text alternate with runs of random bytes.
  Blob(std::mt19937& random, bool compressed, bool encrypted) {
    chunks.chunkBytes = size_t{4096} << random() % 5;
    chunks.contentBytes = 1 + random() % (4 * chunks.chunkBytes);
    chunks.encrypted = encrypted;
    chunks.blob = uint64_t{random()} << 20;
    chunks.first = random() % 1000;
    for (uint8_t& byte : chunks.key) byte = static_cast<uint8_t>(random());
    const size_t run = 1 + random() % (2 * chunks.chunkBytes);
    for (size_t at = 0; at < chunks.contentBytes; at++)
      content.push_back(static_cast<uint8_t>(at / run % 3 == 1 ? random() : 'a' + random() % 4));
    Bytes work(chunks.workBytes());
    if (compressed) {
      table.resize(2 * chunks.count());
      REQUIRE(compressChunks(chunks, 1 + random() % 3, content.data(), work.data(), table.data()) == 0);
      chunks.table = table.data();
    }
    REQUIRE(chunks.valid() && packChunks(chunks, content.data(), work.data()) == 0);
    stored = Bytes(work.begin(), work.begin() + chunks.storedBytes());
  }

  bool comesBack(size_t skip, size_t bytes) const {
    Bytes out(bytes);
    return decodeChunks(chunks, stored.data(), skip, out.data(), bytes) == static_cast<int64_t>(chunks.count()) &&
           std::equal(out.begin(), out.end(), content.begin() + skip);
  }

  int64_t goodChunks(const Chunks& as, const Bytes& bytes) const {
    Bytes out(content.size());
    return decodeChunks(as, bytes.data(), 0, out.data(), out.size());
  }
};

void roundTrips() {
  std::mt19937 random(1);
  for (int round = 0; round < 200; round++) {
    const Blob blob(random, round % 3 != 0, round % 3 != 1);
    const size_t skip = random() % blob.content.size();
    REQUIRE(blob.comesBack(0, blob.content.size()) && blob.comesBack(0, 0));
    REQUIRE(blob.comesBack(skip, 1 + random() % (blob.content.size() - skip)));
  }
}

// With a key, the damaged chunk is the first bad one. Without, decoding only has to stay within its buffers.
void damage() {
  std::mt19937 random(2);
  for (int round = 0; round < 100; round++) {
    const Blob blob(random, round % 3 != 0, round % 3 != 1);
    for (int flip = 0; flip < 20; flip++) {
      const size_t chunk = random() % blob.chunks.count();
      size_t at =
          random() % (flip % 2 == 0 ? blob.chunks.storedOf(chunk) : std::min<size_t>(blob.chunks.storedOf(chunk), 12));
      for (size_t before = 0; before < chunk; before++) at += blob.chunks.storedOf(before);
      Bytes damaged = blob.stored;
      damaged[at] ^= static_cast<uint8_t>(1 + random() % 255);
      const int64_t good = blob.goodChunks(blob.chunks, damaged);
      REQUIRE(good == static_cast<int64_t>(chunk) ||
              (!blob.chunks.encrypted && good == static_cast<int64_t>(blob.chunks.count())));
    }
    if (!blob.chunks.encrypted) continue;
    Chunks moved = blob.chunks, foreign = blob.chunks, rekeyed = blob.chunks;
    moved.first++;
    foreign.blob++;
    rekeyed.key[31] ^= 1;
    for (const Chunks* as : {&moved, &foreign, &rekeyed}) REQUIRE(blob.goodChunks(*as, blob.stored) == 0);
  }
}

// A valid frame whose content is larger than the chunk is refused.
void bombs() {
  Chunks large;
  large.chunkBytes = large.contentBytes = kChunkBytesMax;
  Bytes zeros(large.contentBytes), work(large.workBytes()), table(2), out(4096);
  REQUIRE(compressChunks(large, 3, zeros.data(), work.data(), table.data()) == 0);
  Chunks small;
  small.chunkBytes = small.contentBytes = out.size();
  small.table = table.data();
  REQUIRE(small.valid() && small.compressedOf(0) > 0);
  REQUIRE(decodeChunks(small, work.data(), 0, out.data(), out.size()) == 0);
}

// Once the queue has been abandoned, no thread touches the submitter's memory.
void threads() {
  for (const bool abandon : {false, true}) {
    Submitter submitter;
    auto rounds = std::make_unique<std::array<int, 16>>();
    std::vector<std::shared_ptr<LentCall>> calls;
    for (int& done : *rounds) {
      calls.push_back(std::make_shared<LentCall>(submitter.core));
      const uint64_t id = calls.back()->id = submitter.nextId();
      calls.back()->start(*submitter.codec, [&done, id] {
        std::mt19937 random(id);
        const Blob blob(random, true, true);
        return done = blob.comesBack(0, blob.content.size());
      });
    }
    if (abandon) {
      submitter.wait(calls.front()->id);
      submitter.codec->abandon();
      rounds.reset();
    }
    for (const auto& call : calls) {
      submitter.wait(call->id);
      REQUIRE(call->outcome.number == 1 || (abandon && call->outcome.number == -ETIMEDOUT));
    }
  }
}

}  // namespace

void chunks() {
  roundTrips();
  damage();
  bombs();
  threads();
}
