// See rows.h.
#include "rows/rows.h"

#include <sqlite3ext.h>

#include <cinttypes>
#include <cstdio>
#include <memory>
#include <new>
#include <string>
#include <utility>

#include "codec/format.h"

// The macros of sqlite3ext.h call SQLite through this variable. Each thread sets it when it loads the extension.
static thread_local const sqlite3_api_routines* sqlite3_api;

namespace ostraka {

namespace {

// A row that shrinks by more than this is deleted and reinserted. SQLite merges pages after a delete but not after a
// row shrinks, so the page that held a small file's content would otherwise stay empty.
constexpr int64_t kShorterBytes = 128;
// SUM_MODULUS of src/metadata/index/sqlite/sqlite-file.ts.
constexpr uint64_t kSumModulus = uint64_t{1} << 48;

// Ends a function with SQLite's extended code, by which callers tell a full disk from a damaged file.
struct Failure {
  int code;
  std::string message;
};

[[noreturn]] void impossible() { throw Failure{SQLITE_CORRUPT, "a row has a column of the wrong type"}; }

uint32_t u32Of(sqlite3_value* value) {
  if (sqlite3_value_type(value) != SQLITE_INTEGER) impossible();
  const int64_t number = sqlite3_value_int64(value);
  if (number < 0 || number > UINT32_MAX) impossible();
  return static_cast<uint32_t>(number);
}

// The checksum of the row that the running statement has found. A separate query for it would search both trees a
// second time.
thread_local std::optional<uint32_t> foundChecksum;

void foundRow(sqlite3_context* context, sqlite3_value** arguments) {
  foundChecksum = u32Of(arguments[0]);
  sqlite3_result_int64(context, u32Of(arguments[1]));
}

// Its parameters are a row's key, position, checksum and value, or the first alone. Prepared when it is first used.
class Statement {
 public:
  Statement(sqlite3* db, std::string text) : db_(db), text_(std::move(text)) {}
  ~Statement() { sqlite3_finalize(statement_); }
  Statement(const Statement&) = delete;
  Statement& operator=(const Statement&) = delete;

  // Returns true if it changed a row.
  bool run(const Batch::Row& row) {
    if (statement_ == nullptr) check(sqlite3_prepare_v2(db_, text_.c_str(), -1, &statement_, nullptr));
    bind(1, row.key);
    if (sqlite3_bind_parameter_count(statement_) > 1) {
      check(sqlite3_bind_int64(statement_, 2, row.position));
      check(sqlite3_bind_int64(statement_, 3, row.checksum));
      bind(4, *row.value);
    }
    foundChecksum.reset();
    if (const int status = sqlite3_step(statement_); status != SQLITE_DONE) fail(status);
    check(sqlite3_reset(statement_));
    return sqlite3_changes(db_) == 1;
  }

 private:
  void bind(int at, std::string_view bytes) {
    check(sqlite3_bind_blob64(statement_, at, bytes.data(), bytes.size(), SQLITE_STATIC));
  }

  [[noreturn]] void fail(int status) const { throw Failure{status, sqlite3_errmsg(db_)}; }

  void check(int status) const {
    if (status != SQLITE_OK) fail(status);
  }

  sqlite3* const db_;
  const std::string text_;
  sqlite3_stmt* statement_ = nullptr;
};

class RowWriter {
 public:
  // OR FAIL: the whole transaction is taken back after any error, so that SQLite need not keep what it takes to undo
  // one statement.
  explicit RowWriter(sqlite3* db)
      : insert_(db, "INSERT OR IGNORE INTO kv VALUES (?1, ?2, ?3, ?4)"),
        update_(db, "UPDATE OR FAIL kv SET position = ?2, checksum = ?3, value = ?4 WHERE key = ?1 AND " + kFoundBytes +
                        " <= length(?4) + " + std::to_string(kShorterBytes)),
        delete_(db, "DELETE FROM kv WHERE key = ?1 AND " + kFoundBytes + " >= 0") {}

  void write(const Batch::Row& row) {
    if (!row.value) {
      if (!takeOut(delete_, row)) agree(!foundChecksum);
      return;
    }
    rows_++;
    sum_ += row.checksum;
    // After a new row, the next one is usually new too, so try inserting it first.
    if (growing_ && insert_.run(row)) return;
    const bool updated = takeOut(update_, row);
    growing_ = !foundChecksum;
    if (updated) return;
    if (!growing_) agree(takeOut(delete_, row));
    agree(insert_.run(row));
  }

  std::string growth() const { return std::to_string(rows_) + " " + std::to_string(sum_); }

 private:
  static inline const std::string kFoundBytes = "found_row(checksum, length(value))";

  // Runs a statement that replaces or deletes the row with this key, and subtracts the old row. Returns false if
  // nothing changed.
  bool takeOut(Statement& statement, const Batch::Row& row) {
    if (!statement.run(row)) return false;
    agree(foundChecksum.has_value());
    rows_--;
    sum_ -= *foundChecksum;
    return true;
  }

  static void agree(bool agreed) {
    if (!agreed) throw Failure{SQLITE_CORRUPT, "a lookup and a write disagree on whether a row exists"};
  }

  Statement insert_, update_, delete_;
  bool growing_ = false;
  int64_t rows_ = 0;
  int64_t sum_ = 0;
};

void writeRows(sqlite3_context* context, sqlite3_value** arguments) {
  sqlite3* const db = sqlite3_context_db_handle(context);
  const std::optional<Batch>& batch = stagedBatch();
  const auto from = static_cast<size_t>(sqlite3_value_int64(arguments[0]));
  const auto to = static_cast<size_t>(sqlite3_value_int64(arguments[1]));
  if (!batch || from > to || to > batch->size()) throw Failure{SQLITE_MISUSE, "no such rows are staged"};
  if (sqlite3_get_autocommit(db) != 0) throw Failure{SQLITE_MISUSE, "rows must be written within a transaction"};
  RowWriter writer(db);
  for (size_t i = from; i < to; i++) writer.write((*batch)[i]);
  sqlite3_result_text(context, writer.growth().c_str(), -1, SQLITE_TRANSIENT);
}

std::string_view blobOf(sqlite3_value* value) {
  if (sqlite3_value_type(value) != SQLITE_BLOB) impossible();
  const auto* bytes = static_cast<const char*>(sqlite3_value_blob(value));
  return {bytes, static_cast<size_t>(sqlite3_value_bytes(value))};
}

void stagedThrough(sqlite3_context* context, sqlite3_value** arguments) {
  const std::optional<Batch>& batch = stagedBatch();
  if (!batch) throw Failure{SQLITE_MISUSE, "no rows are staged"};
  const std::string_view key = blobOf(arguments[0]);
  size_t low = 0;
  for (size_t high = batch->size(); low < high;) {
    const size_t middle = low + (high - low) / 2;
    if ((*batch)[middle].key <= key) {
      low = middle + 1;
    } else {
      high = middle;
    }
  }
  sqlite3_result_int64(context, static_cast<int64_t>(low));
}

// Of a row given as key, position, checksum and value.
uint32_t verifiedChecksum(sqlite3_value** row) {
  if (sqlite3_value_type(row[1]) != SQLITE_INTEGER || sqlite3_value_type(row[2]) != SQLITE_INTEGER) impossible();
  const uint32_t checksum = rowChecksum(blobOf(row[0]), sqlite3_value_int64(row[1]), blobOf(row[3]));
  if (checksum != sqlite3_value_int64(row[2])) throw Failure{SQLITE_CORRUPT, "a row does not match its checksum"};
  return checksum;
}

void verifiedValue(sqlite3_context* context, sqlite3_value** row) {
  verifiedChecksum(row);
  sqlite3_result_value(context, row[3]);
}

// Where an aggregate keeps its state from row to row; null at first.
template <typename State>
State** stateOf(sqlite3_context* context) {
  auto** state = static_cast<State**>(sqlite3_aggregate_context(context, sizeof(State*)));
  if (state == nullptr) throw std::bad_alloc();
  return state;
}

struct Tally {
  std::string lastKey;
  int64_t rows = 0;
  uint64_t sum = 0;
};

void tallyRow(sqlite3_context* context, sqlite3_value** row) {
  Tally*& tally = *stateOf<Tally>(context);
  if (tally == nullptr) tally = new Tally;
  tally->sum += verifiedChecksum(row);
  const std::string_view key = blobOf(row[0]);
  if (tally->rows++ > 0 && key <= tally->lastKey) throw Failure{SQLITE_CORRUPT, "rows are out of order"};
  tally->lastKey = key;
}

// SQLite calls it after an error, too.
void endTally(sqlite3_context* context) {
  auto** state = static_cast<Tally**>(sqlite3_aggregate_context(context, 0));
  const std::unique_ptr<Tally> tally(state == nullptr ? nullptr : *state);
  char text[48] = "0 0";
  if (tally) snprintf(text, sizeof text, "%" PRId64 " %" PRIu64, tally->rows, tally->sum % kSumModulus);
  sqlite3_result_text(context, text, -1, SQLITE_TRANSIENT);
}

void packRow(sqlite3_context* context, sqlite3_value** arguments) {
  sqlite3_str** const packed = stateOf<sqlite3_str>(context);
  if (*packed == nullptr) *packed = sqlite3_str_new(sqlite3_context_db_handle(context));
  for (const std::string_view bytes : {blobOf(arguments[0]), blobOf(arguments[1])}) {
    uint8_t length[4];
    putU32(length, static_cast<uint32_t>(bytes.size()));
    sqlite3_str_append(*packed, reinterpret_cast<const char*>(length), sizeof length);
    if (!bytes.empty()) sqlite3_str_append(*packed, bytes.data(), static_cast<int>(bytes.size()));
  }
}

// SQLite calls it after an error, too.
void endPacking(sqlite3_context* context) {
  auto** packed = static_cast<sqlite3_str**>(sqlite3_aggregate_context(context, 0));
  if (packed == nullptr) return sqlite3_result_null(context);
  const int status = sqlite3_str_errcode(*packed);
  const int length = sqlite3_str_length(*packed);
  char* const bytes = sqlite3_str_finish(*packed);
  if (status == SQLITE_OK) return sqlite3_result_blob(context, bytes, length, sqlite3_free);
  sqlite3_free(bytes);
  sqlite3_result_error_code(context, status);
}

void copyDatabase(sqlite3_context* context, sqlite3_value** arguments) {
  const auto text = [arguments](int index) {
    return reinterpret_cast<const char*>(sqlite3_value_text(arguments[index]));
  };
  const auto check = [](int status) {
    if (status != SQLITE_OK) throw Failure{status, sqlite3_errstr(status)};
  };
  if (text(0) == nullptr || text(1) == nullptr) check(SQLITE_MISUSE);
  sqlite3* const source = sqlite3_context_db_handle(context);
  sqlite3* opened = nullptr;
  const int opening = sqlite3_open_v2(text(0), &opened, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, nullptr);
  const std::unique_ptr<sqlite3, int (*)(sqlite3*)> target(opened, sqlite3_close);
  check(opening);
  check(sqlite3_extended_result_codes(opened, 1));
  check(sqlite3_exec(opened, text(1), nullptr, nullptr, nullptr));
  const std::unique_ptr<sqlite3_backup, int (*)(sqlite3_backup*)> backup(
      sqlite3_backup_init(opened, "main", source, "main"), sqlite3_backup_finish);
  if (!backup) throw Failure{sqlite3_extended_errcode(opened), sqlite3_errmsg(opened)};
  for (int status; (status = sqlite3_backup_step(backup.get(), sqlite3_value_int(arguments[2]))) != SQLITE_DONE;) {
    check(status);
    check(sqlite3_exec(source, "SELECT progress()", nullptr, nullptr, nullptr));
  }
}

template <void (*function)(sqlite3_context*, sqlite3_value**)>
void call(sqlite3_context* context, int, sqlite3_value** arguments) {
  try {
    function(context, arguments);
  } catch (const Failure& failure) {
    sqlite3_result_error(context, failure.message.c_str(), -1);
    sqlite3_result_error_code(context, failure.code);
  } catch (const std::bad_alloc&) {
    sqlite3_result_error_nomem(context);
  }
}

}  // namespace

std::optional<Batch>& stagedBatch() {
  static thread_local std::optional<Batch> batch;
  return batch;
}

extern "C" __attribute__((visibility("default"))) int ostraka_plain_init(sqlite3* db, char**,
                                                                         const sqlite3_api_routines* api) {
  sqlite3_api = api;
  constexpr int flags = SQLITE_UTF8 | SQLITE_DIRECTONLY;
  for (const int status :
       {sqlite3_create_function(db, "write_rows", 2, flags, nullptr, call<writeRows>, nullptr, nullptr),
        sqlite3_create_function(db, "found_row", 2, flags, nullptr, call<foundRow>, nullptr, nullptr),
        sqlite3_create_function(db, "staged_through", 1, flags, nullptr, call<stagedThrough>, nullptr, nullptr),
        sqlite3_create_function(db, "verified_value", 4, flags, nullptr, call<verifiedValue>, nullptr, nullptr),
        sqlite3_create_function(db, "verified_rows", 4, flags, nullptr, nullptr, call<tallyRow>, endTally),
        sqlite3_create_function(db, "packed_rows", 2, flags, nullptr, nullptr, call<packRow>, endPacking),
        sqlite3_create_function(db, "copy_database", 3, flags, nullptr, call<copyDatabase>, nullptr, nullptr)})
    if (status != SQLITE_OK) return status;
  return SQLITE_OK;
}

}  // namespace ostraka
