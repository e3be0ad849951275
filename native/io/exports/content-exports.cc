// See content-exports.h. src/base/native/native-chunks.ts and native-md5.ts document each function.
#include "exports/content-exports.h"

#include <cerrno>
#include <cstring>

#include "content/chunks.h"
#include "content/lent-call.h"
#include "content/md5.h"
#include "content/messages.h"

namespace ostraka {

namespace {

constexpr int64_t kContentBytesMax = 64 * 1024 * 1024;
constexpr int kLevelMax = 22;
constexpr size_t kMd5PiecesMax = 65536;

// The shape of the chunks, without their table and key.
Chunks shapeAt(const Arguments& args) {
  size_t count;
  const double* numbers = args.doubles(1, &count);
  if (count != 4) throwType(args.env, "four numbers describe the chunks");
  static const auto* const what = new std::string("a number that describes the chunks");
  Chunks chunks;
  chunks.chunkBytes = static_cast<size_t>(args.whole(numbers[0], 1, kChunkBytesMax, *what));
  chunks.contentBytes = static_cast<size_t>(args.whole(numbers[1], 1, kContentBytesMax, *what));
  chunks.blob = static_cast<uint64_t>(args.whole(numbers[2], 0, kSafe, *what));
  chunks.first = static_cast<uint32_t>(args.whole(numbers[3], 0, INT32_MAX, *what));
  return chunks;
}

// The bounds of all later accesses follow from the table, so the call works on a copy that JavaScript cannot change.
struct Described {
  Chunks chunks;
  std::vector<uint8_t> table;
};

std::shared_ptr<const Described> describedAt(const Arguments& args) {
  const Bytes table = args.bytes(2);
  const Bytes key = args.bytes(3);
  auto described = std::make_shared<Described>(Described{shapeAt(args), {table.data, table.data + table.count}});
  Chunks& chunks = described->chunks;
  if (table.count != 0 && table.count != 2 * chunks.count())
    throwType(args.env, "the table must have two bytes for each chunk");
  if (key.count != 0 && key.count != kChunkKeyBytes) throwType(args.env, "a key has 32 bytes");
  if (table.count != 0) chunks.table = described->table.data();
  chunks.encrypted = key.count != 0;
  std::memcpy(chunks.key.data(), key.data, key.count);
  if (!chunks.valid()) throwType(args.env, "a compressed chunk must be smaller than its content");
  return described;
}

Bytes bytesAt(const Arguments& args, size_t at, size_t least) {
  const Bytes bytes = args.bytes(at);
  if (bytes.count < least) throwType(args.env, "argument " + std::to_string(at) + " is too short for these chunks");
  return bytes;
}

// Computes at once, or on the queue if the first argument is true.
template <typename Compute>
napi_value run(const Arguments& args, Environment& environment, Queue& queue, Compute compute) {
  if (!args.boolean(0)) return number(args.env, compute());
  const auto call = std::make_shared<LentCall>(environment.core);
  return environment.submit(call, {args.value(2), args.value(4), args.value(5)},
                            [&] { call->start(queue, std::move(compute)); });
}

struct MessageArguments {
  Message message;
  uint8_t* plaintext;
  uint8_t* sealed;
};

// The ciphertext and the tag are the end of the last argument.
MessageArguments messageAt(const Arguments& args) {
  const Bytes key = args.bytes(0);
  const auto counter = static_cast<uint32_t>(args.integer(1, 0, UINT32_MAX));
  const Bytes context = args.bytes(2);
  const Bytes plaintext = args.bytes(3);
  const Bytes sealed = bytesAt(args, 4, plaintext.count + kMessageTagBytes);
  if (key.count != kMessageKeyBytes) throwType(args.env, "a key has 32 bytes");
  if (context.count > INT32_MAX || plaintext.count > INT32_MAX) throwType(args.env, "the message is too long");
  const Message message{key.data, counter, context.data, context.count, plaintext.count};
  return {message, plaintext.data, sealed.data + sealed.count - kMessageTagBytes - plaintext.count};
}

uint8_t* md5StateOf(const Arguments& args, napi_value value) {
  const Bytes state = args.bytesOf(value, "a state");
  if (state.count != kMd5StateBytes) throwType(args.env, "a state of MD5 has another size");
  return state.data;
}

}  // namespace

napi_value md5HasLanes(const Arguments& args, Environment&) {
  return boolean(args.env, installedMd5Lanes() != nullptr);
}

napi_value startMd5Of(const Arguments& args, Environment&) {
  startMd5(md5StateOf(args, args.value(0)));
  return undefined(args.env);
}

napi_value updateMd5Of(const Arguments& args, Environment& environment) {
  Queue& queue = *environment.hashers[static_cast<size_t>(args.integer(0, 0, Environment::kHashers - 1))];
  std::vector<napi_value> lent = args.elements(1, kMd5PiecesMax);
  const std::vector<napi_value> buffers = args.elements(2, kMd5PiecesMax);
  if (buffers.size() != lent.size()) throwType(args.env, "each piece needs a state");
  std::vector<Md5Piece> pieces;
  for (size_t i = 0; i < buffers.size(); i++) {
    const Bytes piece = args.bytesOf(buffers[i], "a piece");
    pieces.push_back({md5StateOf(args, lent[i]), piece.data, piece.count});
  }
  lent.insert(lent.end(), buffers.begin(), buffers.end());
  const auto call = std::make_shared<LentCall>(environment.core);
  return environment.submit(call, lent, [&] {
    call->start(queue, [pieces = std::move(pieces)] {
      updateMd5(pieces, installedMd5Lanes());
      return 0;
    });
  });
}

napi_value finishMd5Of(const Arguments& args, Environment&) {
  const Bytes digest = args.bytes(1);
  if (digest.count != kMd5DigestBytes) throwType(args.env, "a digest of MD5 has 16 bytes");
  finishMd5(md5StateOf(args, args.value(0)), digest.data);
  return undefined(args.env);
}

napi_value sealMessageOf(const Arguments& args, Environment&) {
  const auto [message, plaintext, sealed] = messageAt(args);
  return number(args.env, sealMessage(message, plaintext, sealed) ? 0 : -ENOMEM);
}

napi_value unsealMessageOf(const Arguments& args, Environment&) {
  const auto [message, plaintext, sealed] = messageAt(args);
  return number(args.env, unsealMessage(message, sealed, plaintext));
}

napi_value compressChunksOf(const Arguments& args, Environment& environment) {
  const Chunks chunks = shapeAt(args);
  const Bytes table = bytesAt(args, 2, 2 * chunks.count());
  const auto level = static_cast<int>(args.integer(3, 1, kLevelMax));
  const Bytes content = bytesAt(args, 4, chunks.contentBytes);
  const Bytes work = bytesAt(args, 5, chunks.workBytes());
  return run(args, environment, *environment.encoders,
             [=] { return compressChunks(chunks, level, content.data, work.data, table.data); });
}

napi_value packChunksOf(const Arguments& args, Environment& environment) {
  const auto described = describedAt(args);
  const Bytes content = bytesAt(args, 4, described->chunks.contentBytes);
  const Bytes work = bytesAt(args, 5, described->chunks.workBytes());
  // This is as quick as computing parity, and must not wait for another blob's slow compression.
  return run(args, environment, *environment.codec,
             [=] { return packChunks(described->chunks, content.data, work.data); });
}

napi_value decodeChunksOf(const Arguments& args, Environment& environment) {
  const auto described = describedAt(args);
  const Bytes stored = bytesAt(args, 4, described->chunks.storedBytes());
  const Bytes out = args.bytes(5);
  const auto skip = static_cast<size_t>(args.integer(6, 0, kContentBytesMax));
  if (skip + out.count > described->chunks.contentBytes) throwType(args.env, "the range extends beyond the chunks");
  return run(args, environment, *environment.decoders,
             [=] { return decodeChunks(described->chunks, stored.data, skip, out.data, out.count); });
}

}  // namespace ostraka
