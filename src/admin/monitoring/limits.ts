/** The limits of the status and the health verdict, each with the reason for its size. */
import { BLOB_BYTES_MAX } from '../../base/limits.js';

/**
 * A status request waits this long for a disk. A busy hard disk answers sooner, and a disk that hangs is taken offline
 * much later.
 */
export const PROBE_WAIT_MS = 5000;

/** A pool counts as full when one blob of the largest size no longer fits. */
export const POOL_FREE_BYTES_MIN = BLOB_BYTES_MAX;

/** The status lists this many of the fullest quotas. Each has four series in the metrics, and takes about 200 bytes. */
export const STATUS_QUOTAS_MAX = 100;
