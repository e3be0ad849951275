// See codec-exports.h. src/base/native/native-io.ts documents each function.
#include "exports/codec-exports.h"

#include <algorithm>
#include <chrono>
#include <cstring>
#include <vector>

#include "codec/codec-check.h"
#include "content/lent-call.h"

namespace ostraka {

const Code& codeAt(const Arguments& args) {
  const int64_t k = args.integer(0, 1, kShardsMax);
  const int64_t m = args.integer(1, 0, kShardsMax);
  if (!Code::valid(k, m)) throwType(args.env, "a code has at most 32 shards");
  return Code::get(static_cast<int>(k), static_cast<int>(m));
}

// Arrays of shards, some of which may be missing; all of one length.
static void shardsAt(const Arguments& args, size_t at, size_t places, bool optional, uint8_t** pointers,
                     int64_t* length) {
  const std::vector<napi_value> elements = args.elements(at, places);
  if (elements.size() != places) throwType(args.env, "the array must have an element for each shard");
  for (size_t i = 0; i < places; i++) {
    const Bytes bytes = optional ? args.optionalBytes(elements[i], "a shard") : args.bytesOf(elements[i], "a shard");
    pointers[i] = bytes.data;
    if (bytes.data == nullptr) continue;
    if (*length < 0) *length = static_cast<int64_t>(bytes.count);
    if (*length != static_cast<int64_t>(bytes.count) || *length > INT32_MAX)
      throwType(args.env, "all shards must have the same length");
  }
}

napi_value rebuild(const Arguments& args, Environment&) {
  const Code& code = codeAt(args);
  const auto places = static_cast<size_t>(code.k + code.m);
  uint8_t* sources[kShardsMax];
  uint8_t* targets[kShardsMax];
  int64_t length = -1;
  shardsAt(args, 2, places, true, sources, &length);
  shardsAt(args, 3, places, true, targets, &length);
  if (!code.rebuild(static_cast<size_t>(length < 0 ? 0 : length), sources, targets))
    throwType(args.env, "fewer than k shards were given");
  return undefined(args.env);
}

namespace {

// The bytes of each shard that are coded at a time. They are still in the processor's cache when they are copied.
constexpr size_t kColumnBytes = 64 * 1024;

struct ShardCopy {
  const Code* code;
  uint8_t* sources[kShardsMax];
  uint8_t* targets[kShardsMax];
  size_t bytes;

  int64_t operator()() const {
    for (size_t at = 0; at < bytes; at += kColumnBytes) {
      const size_t count = std::min(kColumnBytes, bytes - at);
      const uint8_t* from[kShardsMax] = {};
      uint8_t* computed[kShardsMax] = {};
      bool computes = false;
      for (int shard = 0; shard < code->k + code->m; shard++) {
        if (sources[shard] != nullptr) from[shard] = sources[shard] + at;
        if (targets[shard] == nullptr) continue;
        if (from[shard] != nullptr) {
          std::memcpy(targets[shard] + at, from[shard], count);
        } else {
          computed[shard] = targets[shard] + at;
          computes = true;
        }
      }
      if (computes && !code->rebuild(count, from, computed)) return -EINVAL;
    }
    return 0;
  }
};

}  // namespace

napi_value fillShards(const Arguments& args, Environment& environment) {
  ShardCopy copy{&codeAt(args), {}, {}, 0};
  const auto places = static_cast<size_t>(copy.code->k + copy.code->m);
  int64_t length = -1;
  shardsAt(args, 2, places, true, copy.sources, &length);
  shardsAt(args, 3, places, true, copy.targets, &length);
  copy.bytes = static_cast<size_t>(std::max<int64_t>(length, 0));
  if (!args.boolean(4)) return number(args.env, copy());
  const auto call = std::make_shared<LentCall>(environment.core);
  return environment.submit(call, {args.value(2), args.value(3)}, [&] { call->start(*environment.decoders, copy); });
}

napi_value checkCodecOf(const Arguments& args, Environment&) {
  const std::string failure = checkCodec(codeAt(args));
  napi_value result;
  check(napi_create_string_utf8(args.env, failure.data(), failure.size(), &result));
  return result;
}

napi_value encodeBaselineMs(const Arguments& args, Environment&) {
  const Code& code = codeAt(args);
  uint8_t* data[kShardsMax];
  uint8_t* parity[kShardsMax];
  int64_t length = -1;
  shardsAt(args, 2, static_cast<size_t>(code.k), false, data, &length);
  shardsAt(args, 3, static_cast<size_t>(code.m), false, parity, &length);
  const int64_t rounds = args.integer(4, 1, 1000000);
  const auto start = std::chrono::steady_clock::now();
  for (int64_t i = 0; i < rounds; i++) code.encodeBaseline(static_cast<size_t>(length), data, parity);
  napi_value result;
  check(napi_create_double(
      args.env, std::chrono::duration<double, std::milli>(std::chrono::steady_clock::now() - start).count(), &result));
  return result;
}

napi_value crc32cOf(const Arguments& args, Environment&) {
  const Bytes bytes = args.bytes(0);
  return number(args.env, crc32c(bytes.data, bytes.count, static_cast<uint32_t>(args.integer(1, 0, UINT32_MAX))));
}

napi_value putXxh128(const Arguments& args, Environment&) {
  const Bytes target = args.bytes(0);
  const auto at = static_cast<size_t>(args.integer(1, 0, kSafe));
  if (target.count < kXxh128Bytes || at > target.count - kXxh128Bytes)
    throwType(args.env, "no room for a checksum at this offset");
  Piece pieces[Arguments::kMax];
  size_t count = 0;
  for (size_t i = 2; i < args.count(); i++) {
    const Bytes piece = args.bytes(i);
    pieces[count++] = {piece.data, piece.count};
  }
  xxh128(pieces, count, target.data + at);
  return undefined(args.env);
}

napi_value frameSeedOf(const Arguments& args, Environment&) {
  const auto seed = static_cast<uint32_t>(args.integer(0, 0, UINT32_MAX));
  return number(args.env, frameSeed(seed, static_cast<uint32_t>(args.integer(1, 0, UINT32_MAX))));
}

napi_value frameCrcs(const Arguments& args, Environment&) {
  const Bytes bytes = args.bytes(0);
  const auto seed = static_cast<uint32_t>(args.integer(1, 0, UINT32_MAX));
  const auto first = static_cast<uint32_t>(args.integer(2, 0, UINT32_MAX));
  const size_t frames = (bytes.count + kFrameBytes - 1) / kFrameBytes;
  napi_value memory, result;
  void* data;
  check(napi_create_arraybuffer(args.env, frames * sizeof(uint32_t), &data, &memory));
  for (size_t i = 0; i < frames; i++) {
    const size_t from = i * kFrameBytes;
    static_cast<uint32_t*>(data)[i] = crc32c(bytes.data + from, std::min(kFrameBytes, bytes.count - from),
                                             frameSeed(seed, first + static_cast<uint32_t>(i)));
  }
  check(napi_create_typedarray(args.env, napi_uint32_array, frames, memory, 0, &result));
  return result;
}

}  // namespace ostraka
