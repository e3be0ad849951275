// See stripe-exports.h. src/base/native/native-io.ts documents each function.
#include "exports/stripe-exports.h"

#include "exports/codec-exports.h"

#include <cstring>

namespace ostraka {

namespace {

constexpr size_t kRecordColumns = 5;

// The records of a table (arguments `at` and `at` + 1) that shall fit the code.
std::vector<Record> recordsAt(const Arguments& args, const Environment& environment, const Code& code, size_t at) {
  size_t columns;
  const double* table = args.doubles(at, &columns);
  const Bytes prefixes = args.bytes(at + 1);
  const size_t count = columns / kRecordColumns;
  if (columns % kRecordColumns != 0 || count > static_cast<size_t>(code.k + code.m) ||
      prefixes.count != count * kPrefixBytes)
    throwType(args.env, "the record table does not fit the code or the prefixes");
  bool taken[kShardsMax] = {};
  std::vector<Record> records;
  records.reserve(count);
  for (size_t i = 0; i < count; i++) {
    const double* row = table + i * kRecordColumns;
    Record record;
    record.shard = static_cast<int>(args.whole(row[0], 0, code.k + code.m - 1, "a shard number"));
    if (std::exchange(taken[record.shard], true)) throwType(args.env, "a shard is listed twice");
    record.file = environment.file(static_cast<uint64_t>(args.whole(row[1], 1, kSafe, "a file handle")));
    record.offset =
        args.whole(row[2], 0, kSafe - static_cast<int64_t>(kHeaderBytes + kShardBytesMax), "a record's offset");
    record.seed = static_cast<uint32_t>(args.whole(row[3], 0, UINT32_MAX, "a seed"));
    if (row[4] != -1) record.digest = static_cast<uint32_t>(args.whole(row[4], 0, UINT32_MAX, "a digest"));
    std::memcpy(record.prefix.data(), prefixes.data + i * kPrefixBytes, kPrefixBytes);
    records.push_back(std::move(record));
  }
  return records;
}

Shape shapeAt(const Arguments& args, const Code& code) {
  const int64_t shardBytes = args.integer(2, kShardAlignBytes, kShardBytesMax);
  if (shardBytes % static_cast<int64_t>(kShardAlignBytes) != 0)
    throwType(args.env, "shards must be a multiple of 4 KiB");
  return {code.k, code.m, static_cast<size_t>(shardBytes)};
}

std::vector<uint32_t> seedsAt(const Arguments& args, const Code& code, size_t at, bool optional) {
  size_t count;
  const double* numbers = args.doubles(at, &count);
  if (count != static_cast<size_t>(code.k + code.m) && !(optional && count == 0))
    throwType(args.env, "there must be a seed for each shard");
  std::vector<uint32_t> seeds(count);
  for (size_t i = 0; i < count; i++) seeds[i] = static_cast<uint32_t>(args.whole(numbers[i], 0, UINT32_MAX, "a seed"));
  return seeds;
}

Route routeAt(const Arguments& args, size_t at) { return args.boolean(at) ? Route::kDirect : Route::kCached; }

}  // namespace

napi_value store(const Arguments& args, Environment& environment) {
  const Code& code = codeAt(args);
  const Shape shape = shapeAt(args, code);
  const Bytes data = args.bytes(5);
  if (data.count > shape.shardBytes * static_cast<size_t>(shape.k))
    throwType(args.env, "more data than the shards hold");
  const auto job =
      std::make_shared<StoreJob>(environment.core, environment.codec, shape, recordsAt(args, environment, code, 3),
                                 data.data, data.count, seedsAt(args, code, 8, true));
  job->token = static_cast<uint64_t>(args.integer(6, 0, kSafe));
  job->route = routeAt(args, 7);
  return environment.submit(job, {args.value(5)});
}

napi_value fetch(const Arguments& args, Environment& environment) {
  const Code& code = codeAt(args);
  const Shape shape = shapeAt(args, code);
  const auto most = static_cast<int64_t>(shape.shardBytes) * shape.k;
  const int64_t offset = args.integer(5, 0, most);
  const Bytes out = args.bytes(6);
  if (out.count > static_cast<size_t>(most - offset)) throwType(args.env, "the range extends beyond the shards");
  const auto job =
      std::make_shared<FetchJob>(environment.core, environment.codec, shape, recordsAt(args, environment, code, 3),
                                 static_cast<size_t>(offset), out.data, out.count);
  job->token = static_cast<uint64_t>(args.integer(7, 0, kSafe));
  job->route = routeAt(args, 8);
  return environment.submit(job, {args.value(6)});
}

napi_value remake(const Arguments& args, Environment& environment) {
  const Code& code = codeAt(args);
  const Shape shape = shapeAt(args, code);
  return environment.submit(
      std::make_shared<RemakeJob>(environment.core, environment.codec, shape, recordsAt(args, environment, code, 3),
                                  recordsAt(args, environment, code, 5)),
      {});
}

napi_value hedge(const Arguments& args, Environment& environment) {
  if (const auto job = environment.stripe(static_cast<uint64_t>(args.integer(0, 1, kSafe)))) job->hedge();
  return undefined(args.env);
}

napi_value lateShards(const Arguments& args, Environment& environment) {
  const auto job = environment.stripe(static_cast<uint64_t>(args.integer(0, 1, kSafe)));
  napi_value result;
  check(napi_create_uint32(args.env, job ? job->late() : 0, &result));
  return result;
}

napi_value giveUp(const Arguments& args, Environment& environment) {
  const auto shards = static_cast<uint32_t>(args.integer(1, 0, UINT32_MAX));
  if (const auto job = environment.stripe(static_cast<uint64_t>(args.integer(0, 1, kSafe)))) job->giveUp(shards);
  return undefined(args.env);
}

napi_value verify(const Arguments& args, Environment& environment) {
  const Code& code = codeAt(args);
  return environment.submit(
      std::make_shared<VerifyJob>(environment.core, shapeAt(args, code), recordsAt(args, environment, code, 3)), {});
}

napi_value compare(const Arguments& args, Environment& environment) {
  const Code& code = codeAt(args);
  const auto job = std::make_shared<CompareJob>(environment.core, environment.codec, shapeAt(args, code),
                                                recordsAt(args, environment, code, 3), seedsAt(args, code, 5, false));
  return environment.submit(job, {});
}

}  // namespace ostraka
