// Finds and verifies the good records in a range of a segment file, many of them with one read.
#ifndef OSTRAKA_IO_SCAN_H
#define OSTRAKA_IO_SCAN_H

#include <cstdint>
#include <vector>

#include "codec/format.h"

namespace ostraka {

// The size of the prefix fields that identify a record's segment: pool, disk, epoch and segment.
constexpr size_t kIdentityBytes = 32;

// Reads up to `bytes` from `offset` and walks over good records, marks of freed records and blocks of zeros. A record
// is good if its header and frames match their checksums and its header names this location. The walk stops at the
// first block that is none of these, or at a record that extends beyond the range. Returns the number of bytes walked,
// or a negative errno. `prefixes` receives the records' prefixes, concatenated, and `digests` their digests.
int64_t scanRange(int fd, int64_t offset, size_t bytes, const uint8_t* identity, std::vector<uint8_t>* prefixes,
                  std::vector<uint32_t>* digests);

}  // namespace ostraka

#endif
