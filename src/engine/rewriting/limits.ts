/** The bounds of conversion and deduplication, each with the reason for its size. */

/** A blob is replaced if this share of its used bytes is stored elsewhere too. The rest must be written again. */
export const DEDUP_SHARE_MIN = 0.1;
/** The entries in each cache of a run. */
export const DEDUP_CACHE_MAX = 4096;
