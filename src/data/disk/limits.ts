/** The limits of disk access, each with the reason for its value. */
import { BLOB_BYTES_MAX, KiB } from '../../base/limits.js';

/**
 * A call that takes longer than this takes its disk offline. A slow disk may need this long to sync UNSYNCED_BYTES_MAX.
 */
export const DISK_STALL_MS = 30_000;

/** How often each disk is probed. A disk that was moved, unmounted or brought back is noticed within this time. */
export const DISK_PROBE_INTERVAL_MS = 1_000;

/** No object of a segment is larger. The largest record is a blob of a 1+m code with its encoding and header. */
export const STORE_RECORD_BYTES_MAX = BLOB_BYTES_MAX + 128 * KiB;
