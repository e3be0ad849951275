/** The limits of snowball uploads. They apply to each process that serves S3. */
import { KiB, MiB } from '../../../base/limits.js';

/**
 * The size of an archive, before and after decompression. An archive is held in memory, because nothing may be
 * published before its signature is verified.
 */
export const ARCHIVE_BYTES_MAX = 64 * MiB;
/** The memory for all archives as they were sent, and the same again for their decompressed forms. */
export const ARCHIVES_BYTES_MAX = 2 * ARCHIVE_BYTES_MAX;
/** The input that a decompressor gets between two yields to the event loop. bzip2 needs milliseconds for it. */
export const DECOMPRESSION_STEP_BYTES = 16 * KiB;
/** The headers that are parsed between two yields to the event loop, which take a few milliseconds. */
export const HEADER_STEP_BYTES = 128 * KiB;
/** The PUT of an entry gets its content in pieces of this size, as it would from a socket. */
export const CONTENT_STEP_BYTES = 256 * KiB;
/** The extended headers of one entry. That is far more than a key and the headers of a PUT can have. */
export const EXTENDED_HEADER_BYTES_MAX = 256 * KiB;
/** An entry needs at most four: a global one, its own, and those for a long path and a long link. */
export const ENTRY_EXTENSIONS_MAX = 8;
/** Decoding these PAX records takes about a second. They suffice for 20 in each entry of the largest archive. */
export const ARCHIVE_RECORDS_MAX = 1_000_000;
/** No file system has a longer path. A shorter one that is too long for a key costs only its entry. */
export const PATH_BYTES_MAX = 4096;
/** The objects of one archive. Each hard link of 512 bytes becomes a copy of its target. */
export const CONTENTS_BYTES_MAX = 4 * ARCHIVE_BYTES_MAX;
/** The chunks of S2 or Snappy, which may be empty. That is two for each block of the largest archive. */
export const S2_CHUNKS_MAX = (2 * ARCHIVE_BYTES_MAX) / 512;
