/** The bounds of conversion and deduplication, each with the reason for its size. */
import { MiB } from '../../base/limits.js';

/**
 * A conversion stops when less than this share of a class's capacity is free, so that it does not take the last room
 * from writers.
 */
export const CONVERT_FREE_SHARE = 0.02;
/** A part of a chunk is skipped if hashing the whole chunk would read more than this many times its size. */
export const DEDUP_READ_FACTOR_MAX = 64;
/** A blob is replaced if this share of its used bytes is stored elsewhere too. The rest must be written again. */
export const DEDUP_SHARE_MIN = 0.1;
/**
 * The size of the blobs that wait for the pack of their unique data. The longer they wait, the more of their extents
 * change.
 */
export const DEDUP_WAITING_BYTES_MAX = 64 * MiB;
/** The entries in each cache of a run. */
export const DEDUP_CACHE_MAX = 4096;
/** The shards of a blob are verified again after this time, before more data shares it. */
export const DEDUP_VERIFIED_MS = 600_000;
/** The table of hashes is swept when this share of the examined blobs is gone. */
export const DEDUP_STALE_SHARE = 0.25;
/** The shared blobs that are counted at one time for the saving, at about 100 bytes each. */
export const DEDUP_COUNTED_BLOBS_MAX = 65_536;
