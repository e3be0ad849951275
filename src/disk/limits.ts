/** The limits of disk access, each with the reason for its value. */
import { MiB } from '../base/limits.js';

/** The largest size of a disk's reserve file, which holds a few log files. A small disk reserves 1/64 of its size. */
export const RESERVE_FILE_BYTES_MAX = 64 * MiB;
/** A disk that timed out is retried after 1 s, 2 s, 4 s and so on up to this, so that a slow disk does not flap. */
export const LATE_RETRY_MS_MAX = 300_000;
/** The retry delay after a timeout returns to 1 s once the disk has stayed online this long. */
export const LATE_STEADY_MS = 600_000;
/** A call that takes longer than this takes its disk offline. A slow disk may need this long to sync UNSYNCED_BYTES_MAX. */
export const DISK_STALL_MS = 30_000;
/** How often running calls are checked for stalls. */
export const DISK_STALL_CHECK_MS = 1_000;

/** How often each disk is probed. A disk that was moved, unmounted or brought back is noticed within this time. */
export const DISK_PROBE_INTERVAL_MS = 1_000;
/** A disk that failed is retried after 1 s, 2 s, 4 s and so on up to this, so that a dying disk does not flap. */
export const DISK_RETRY_MS_MAX = 30_000;
/** The retry delay after other failures returns to 1 s once the disk has stayed online this long. */
export const DISK_STEADY_MS = 60_000;
/** A probe that takes longer makes its disk suspect. A disk that is merely busy answers within this time. */
export const DISK_SUSPECT_MS = 2_000;
/** A disk stays suspect for this long after a call on it failed. */
export const DISK_SUSPICION_MS = 10_000;
/** How often the other known directories are searched for absent disks. */
export const DISK_SEARCH_INTERVAL_MS = 5_000;
/** The number of directories that are inspected concurrently. Each uses threads while it is open. */
export const DISK_INSPECTIONS_MAX = 16;
