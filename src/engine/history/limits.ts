/** The bounds of snapshots, rollback and mirrors, each with the reason for its size. */
import { MiB } from '../../base/limits.js';

/**
 * The inode rows and extents that one reader of a snapshot's tree keeps: those of INODE_CACHE_MAX files, or a file of
 * 80 GiB.
 */
export const SNAPSHOT_CACHE_BYTES_MAX = 4 * MiB;
/** If the data of a deleted snapshot cannot be released, that is tried again after this time. */
export const SNAPSHOT_RETRY_MS = 60_000;
/**
 * The extents in shared or compressed blobs that are counted for the space that a deletion frees, at about 100 bytes
 * each. Further ones count as freeing nothing.
 */
export const FREED_EXTENTS_MAX = 1_048_576;
/** The directories whose names a diff remembers. */
export const PATH_DIRECTORIES_MAX = 16_384;
/**
 * The renames that a diff keeps in memory to order them, at about 500 bytes each. Further ones are listed as removed
 * and added.
 */
export const DIFF_MOVES_MAX = 262_144;
/** The changed files whose names one search of all entries finds, at about 40 bytes each. */
export const DIFF_SEARCHED_FILES_MAX = 262_144;
/**
 * The files with several names that a restore remembers, at about 100 bytes each. Further ones become separate copies
 * that share blobs.
 */
export const RESTORED_LINKS_MAX = 1_048_576;
/**
 * The changed names that a rollback holds in memory, at about 100 bytes each. Beyond this, it compares entire
 * directories.
 */
export const ROLLBACK_NAMES_MAX = 262_144;
/** The mirrors of a pool. All rows stay in memory. */
export const MIRRORS_MAX = 1000;
/** The transfers that a pool receives at one time. Each holds two blobs in memory. */
export const RECEIVERS_MAX = 4;
/** A receiver leaves this many of SNAPSHOTS_MAX to the operator and the schedule. */
export const SNAPSHOTS_FOR_OWN_USE = 256;
/** Received changes that could not be applied, as on a full pool, are tried again after this time. */
export const APPLY_RETRY_MS = 5000;
/** A sender reads ahead until it holds this much data, or this many batches. */
export const SEND_AHEAD_BYTES_MAX = 4 * MiB;
export const SEND_AHEAD_BATCHES_MAX = 8;
/**
 * The stored ranges that a sender remembers, at about 50 bytes each. They describe 2 TiB of large files, or half a
 * million small ones.
 */
export const SENT_RANGES_MAX = 2 ** 20;
/**
 * The chunks that a receiver remembers, at 16 bytes each. They describe 4 TiB of large files, or two million small
 * ones.
 */
export const SPOOLED_CHUNKS_MAX = 2 ** 22;
/**
 * The least size of a range that a sender or a receiver remembers: the first value while its table is at most half
 * full, and the second when the table is nearly full.
 */
export const SHARED_BYTES_MIN = 512;
export const SHARED_BYTES_MAX = 1 * MiB;
/** The blobs that an incremental sender looks for in its base, at about 100 bytes each. */
export const BASE_SEARCH_BLOBS_MAX = 2 ** 18;
/**
 * Scanning an extent takes about as long as sending this many bytes. A search may always cost as much as sending the
 * second amount.
 */
export const BASE_SEARCH_ROW_BYTES = 128;
export const BASE_SEARCH_BYTES_MIN = 2 * MiB;
/** The concurrent reads of all senders. */
export const SEND_READS_MAX = 8;
/** The directories that can be excluded from snapshots. The row of each snapshot lists them. */
export const EXCLUDED_DIRECTORIES_MAX = 256;
/** The purges whose snapshots still exist. All their rows stay in memory. */
export const PURGES_MAX = 1000;
/** The directories that may have been above a purged path. The row of the purge lists them, at up to 8 bytes each. */
export const PURGE_DIRECTORIES_MAX = 65_536;
/**
 * The files with several names that a survey of history remembers, at about 200 bytes each. Beyond this, `du` counts
 * the history of such a file under each name, and a purge announces less than it frees.
 */
export const SURVEYED_LINKS_MAX = 1_048_576;
/** The entries of one directory for which `du` keeps sums. The smallest of further ones are added up. */
export const SPACE_ENTRIES_MAX = 100_000;
