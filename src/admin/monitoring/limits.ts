/** The limits of the status and the health verdict, each with the reason for its size. */
import { BLOB_BYTES_MAX, MiB } from '../../base/limits.js';

/**
 * A status request waits this long for a disk. A busy hard disk answers sooner, and a disk that hangs is taken offline
 * much later.
 */
export const PROBE_WAIT_MS = 5000;

/**
 * The free inodes that a disk's file system should have. A disk needs a few new files at a time (segment, log, replica,
 * index backup), and frees and reuses single inodes all the time.
 */
export const FREE_INODES_MIN = 16;

/** With less space than this, counting its reserve file, a disk cannot extend its log or its replica for long. */
export const DISK_FREE_BYTES_MIN = 1 * MiB;

/** A pool counts as full when one blob of the largest size no longer fits. */
export const POOL_FREE_BYTES_MIN = BLOB_BYTES_MAX;

/** The working replica's write-ahead log needs about this much space to grow. */
export const STATE_FREE_BYTES_MIN = 16 * MiB;

/** The status counts at most this much of the queue of conversions, which takes a fraction of a second. */
export const AWAITING_FILES_COUNTED = 50_000;

/**
 * The endangered blobs whose class and disks the status looks up in any case. After those, it skips those that can be
 * neither lost nor the worst, and no longer adds a blob's shards on offline disks to its bad ones.
 */
export const ENDANGERED_LOOKUPS_MAX = 10_000;
/**
 * How long one report may read badly damaged blobs to find out whether they are lost. A failing disk takes seconds for
 * a bad sector.
 */
export const LOSS_EXAMINATION_MS = 2000;
/** A report counts at most this many unreadable blobs. Without several disks, most blobs of a pool may be. */
export const UNREADABLE_COUNTED_MAX = 10_000;

/** The status lists this many of the fullest quotas. Each has four series in the metrics, and takes about 200 bytes. */
export const STATUS_QUOTAS_MAX = 100;
