// Rows of the index on their way into and out of SQLite: a loadable extension (https://www.sqlite.org/loadext.html) of the SQLite that better-sqlite3 brings, which
// keeps connections and transactions. A row that passes through JavaScript costs several times what SQLite does with it, and each is written to six files.
//
//   write_rows(from, to)                            writes these rows of the staged batch to `kv`; returns "ROWS SUM": by how much their number and the sum of their
//                                                   checksums grew
//   staged_through(key)                             how many rows of the staged batch have this key or a lower one
//   verified_value(key, position, checksum, value)  the value; SQLITE_CORRUPT where it does not match (I6)
//   verified_rows(key, position, checksum, value)   an aggregate: "ROWS SUM", the sum modulo 2^48; SQLITE_CORRUPT where a row does not match, or keys do not ascend
//   packed_rows(key, value)                         an aggregate: keys and values as they come, each behind its length (u32, little endian); NULL of no rows
//
// No trigger or view of a file that somebody prepared can call them (SQLITE_DIRECTONLY).
#ifndef OSTRAKA_IO_ROWS_H
#define OSTRAKA_IO_ROWS_H

#include <optional>

#include "batch.h"

namespace ostraka {

// Of the calling thread.
std::optional<Batch>& stagedBatch();

}  // namespace ostraka

#endif
