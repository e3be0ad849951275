// SQL functions that write and verify rows of the index. They form a loadable extension
// (https://www.sqlite.org/loadext.html) for the SQLite in better-sqlite3, which manages connections and transactions.
// They exist because passing a row through JavaScript costs several times SQLite's own work, and each row is written to
// every replica.
//
//   write_rows(from, to)
//       Writes these rows of the staged batch to `kv`. Returns "ROWS SUM": the growth of the row count and of the sum
//       of checksums.
//   found_row(checksum, bytes)
//       Returns `bytes`. The statements of write_rows call it to report the row that they replace or delete.
//   staged_through(key)
//       Returns how many rows of the staged batch have this key or a lower one.
//   verified_value(key, position, checksum, value)
//       Returns the value, or fails with SQLITE_CORRUPT if the checksum does not match (I6).
//   verified_rows(key, position, checksum, value)
//       An aggregate that returns "ROWS SUM", with the sum modulo 2^48. Fails with SQLITE_CORRUPT if a checksum does
//       not match or the keys do not ascend.
//   packed_rows(key, value)
//       An aggregate that concatenates keys and values, each preceded by its length (u32, little endian). Returns NULL
//       for no rows.
//   copy_database(path, statements, pages)
//       Copies the database to a new file, on whose connection it first runs the statements. It copies `pages` at a
//       time, and then calls the caller's function progress().
//
// The entry point is ostraka_plain_init.
//
// The functions are SQLITE_DIRECTONLY, so a trigger or view in a crafted database file cannot call them.
#ifndef OSTRAKA_IO_ROWS_H
#define OSTRAKA_IO_ROWS_H

#include <optional>

#include "rows/batch.h"

namespace ostraka {

// Returns the calling thread's staged batch.
std::optional<Batch>& stagedBatch();

}  // namespace ostraka

#endif
