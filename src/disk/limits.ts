/** The bounds of disk access, each with the reason for its size. */
import { MiB } from '../base/limits.js';

/** Of that, what is kept allocated in a file, against other programs: two log files. A sixty-fourth of a small disk. */
export const RESERVE_FILE_BYTES_MAX = 64 * MiB;
/** It is tried again after 1 s, 2 s, 4 s … up to this, and only after so long without lateness from 1 s on again: one that stays slow does not flap. */
export const LATE_RETRY_MS_MAX = 300_000;
export const LATE_STEADY_MS = 600_000;
/** A call on a disk that takes longer takes the disk out. As long as a slow disk may need to sync UNSYNCED_BYTES_MAX. */
export const DISK_STALL_MS = 30_000;
/** How often the age of running calls is looked at. */
export const DISK_STALL_CHECK_MS = 1_000;

/** How often each disk is probed, and an absent one looked for: a moved or unmounted disk is noticed within this. */
export const DISK_PROBE_INTERVAL_MS = 1_000;
/** A disk that failed is tried again after 1 s, 2 s, 4 s … up to this, so that a dying one does not flap. */
export const DISK_RETRY_MS_MAX = 30_000;
/** A disk that stayed in for so long starts again with the shortest wait when it fails. */
export const DISK_STEADY_MS = 60_000;
/** A probe that takes longer makes its disk suspect: a disk that is merely busy answers within this. */
export const DISK_SUSPECT_MS = 2_000;
/** … and so does a call that failed, for so long after it. */
export const DISK_SUSPICION_MS = 10_000;
/** How often absent disks are looked for in the other known directories. */
export const DISK_SEARCH_INTERVAL_MS = 5_000;
/** Directories that are looked into at one time; each takes threads while it is open. */
export const DISK_INSPECTIONS_MAX = 16;
