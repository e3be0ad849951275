/** The bounds of blob storage, each with the reason for its size. */
import { GiB, KiB, MiB } from '../../base/limits.js';

/** A shard record's header takes one block: identity, lengths, the frames' CRC table. */
export const RECORD_HEADER_BYTES = 4 * KiB;
/**
 * Encryption adds at most this much to a blob: a tag for each chunk, the trailer, and zeros up to the end of a block.
 */
export const ENCODING_OVERHEAD_BYTES_MAX = 64 * KiB;

/** New blobs leave 2 % of each disk for the log, the replica and heal, but no more than this. */
export const DISK_RESERVE_BYTES_MAX = 1 * GiB;
/** The smallest reserve, which holds two log files. A very small disk reserves an eighth of its size instead. */
export const DISK_RESERVE_BYTES_MIN = 64 * MiB;

/** Returns the space on a disk of this size that new blobs may not use. */
export function reserveBytes(totalBytes: number): number {
  const small = Math.min(DISK_RESERVE_BYTES_MIN, totalBytes / 8);
  return Math.floor(Math.min(DISK_RESERVE_BYTES_MAX, Math.max(totalBytes / 50, small)));
}

/** The fraction of the reserve that a repack leaves for the log, the replica and an index backup. */
export const REPACK_RESERVE_LEFT = 0.25;
/**
 * Where holes cannot be punched, a segment is no larger than this fraction of the reserve. Heal and the repacker leave
 * that much more, because such a disk gains space only if compaction has room for the rest of a segment.
 */
export const SEGMENT_RESERVE_SHARE = 0.25;
/** The largest read of a segment scan. The scan crosses runs of zeros in steps of this size. */
export const SCAN_READ_BYTES_MAX = 1 * MiB;
/**
 * Replaces WRITE_TIMEOUT_MS_MIN for a store, which may be much farther away than the other disks and may have to repeat
 * a request.
 */
export const STORE_TIMEOUT_MS_MIN = 2_000;
/**
 * A store is not late before this multiple of the time that the other disks took. On a shared link, uploads end one
 * after another.
 */
export const STORE_TIMEOUT_FACTOR = 3;
/** A disk is late with a sync after this multiple of the time that the other disks took. */
export const SYNC_TIMEOUT_FACTOR = 4;
/** A disk is never late with a sync before this time. */
export const SYNC_TIMEOUT_MS_MIN = 1_000;
/** How long statfs waits for the disks' figures before it answers with the last known ones. */
export const CAPACITY_TIMEOUT_MS = 500;

/**
 * The stored bytes that large reads of encoded blobs hold in memory: four full blobs, so that some are read while
 * others are decoded. Heal and check together may hold as much again.
 */
export const DECODING_BYTES_MAX = 34 * MiB;
