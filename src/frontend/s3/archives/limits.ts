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
/** The extended header of one entry. That is far more than a key and the headers of a PUT can have. */
export const EXTENDED_HEADER_BYTES_MAX = 256 * KiB;
