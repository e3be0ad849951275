/** The limits of snowball uploads. They apply to each process that serves S3. */
import { MiB } from '../../../base/limits.js';

/**
 * The size of an archive, before and after decompression. An archive is held in memory, because nothing may be
 * published before its signature is verified.
 */
export const ARCHIVE_BYTES_MAX = 64 * MiB;
/** The memory for all archives as they were sent, and the same again for their decompressed forms. */
export const ARCHIVES_BYTES_MAX = 2 * ARCHIVE_BYTES_MAX;
