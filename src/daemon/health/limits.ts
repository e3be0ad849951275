/** The bounds and thresholds of the health report. */
import { BLOB_BYTES_MAX, MiB } from '../../base/limits.js';

/** A status request waits this long for a disk. A busy hard disk answers sooner, and a disk that hangs is taken offline much later. */
export const PROBE_WAIT_MS = 5000;

/** A disk needs a few new files at a time (segment, log, replica, index backup), and frees and reuses single inodes as it goes. */
export const FREE_INODES_MIN = 16;

/** With less space than this, counting its reserve file, a disk cannot extend its log or its replica for long. */
export const DISK_FREE_BYTES_MIN = 1 * MiB;

/** A pool counts as full when one blob of the largest size no longer fits. */
export const POOL_FREE_BYTES_MIN = BLOB_BYTES_MAX;

/** The working replica's write-ahead log needs about this much space to grow. */
export const STATE_FREE_BYTES_MIN = 16 * MiB;
