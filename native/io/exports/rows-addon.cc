// The export of the second module, ostraka_rows.node, which is also an SQLite extension (rows/rows.h).
// src/base/native/native-rows.ts is the typed binding.
#include <cerrno>
#include <new>
#include <utility>

#include "exports/arguments.h"
#include "rows/rows.h"

namespace ostraka {

namespace {

napi_value stageBatch(napi_env env, napi_callback_info info) {
  // Keeps the entries of the batch that is staged. A thread has one environment, which takes its references with it.
  static thread_local napi_ref kept = nullptr;
  try {
    const Arguments args(env, info);
    const Bytes entries = args.bytes(0);
    std::optional<Batch>& batch = stagedBatch();
    batch.reset();
    if (kept != nullptr) napi_delete_reference(env, std::exchange(kept, nullptr));
    check(napi_create_reference(env, args.value(0), 1, &kept));
    batch = Batch::of({reinterpret_cast<const char*>(entries.data), entries.count});
    return number(env, batch ? static_cast<int64_t>(batch->size()) : -EBADMSG);
  } catch (const Thrown&) {
    // Does nothing where an exception is pending already.
    napi_throw_error(env, "ERR_NATIVE", "the call could not be made");
  } catch (const std::bad_alloc&) {
    napi_throw_error(env, "ENOMEM", "out of memory");
  }
  return nullptr;
}

}  // namespace

}  // namespace ostraka

NAPI_MODULE_INIT() {
  const napi_property_descriptor method = {"stageBatch", nullptr, ostraka::stageBatch, nullptr,
                                           nullptr,      nullptr, napi_enumerable,     nullptr};
  return napi_define_properties(env, exports, 1, &method) == napi_ok ? exports : nullptr;
}
