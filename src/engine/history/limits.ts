/** The bounds of snapshots, rollback and mirrors, each with the reason for its size. */
import { MiB } from '../../base/limits.js';

/**
 * The inode rows and extents that one reader of a snapshot's tree keeps: those of INODE_CACHE_MAX files, or a file of
 * 80 GiB.
 */
export const SNAPSHOT_CACHE_BYTES_MAX = 4 * MiB;
/** The directories whose names a diff remembers. */
export const PATH_DIRECTORIES_MAX = 16_384;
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
/**
 * The least size of a range that a sender or a receiver remembers: the first value while its table is at most half
 * full, and the second when the table is nearly full.
 */
export const SHARED_BYTES_MIN = 512;
export const SHARED_BYTES_MAX = 1 * MiB;
/**
 * The files with several names that a survey of history remembers, at about 200 bytes each. Beyond this, `du` counts
 * the history of such a file under each name, and a purge announces less than it frees.
 */
export const SURVEYED_LINKS_MAX = 1_048_576;
