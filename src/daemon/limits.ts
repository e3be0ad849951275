/** The bounds of the daemon, each with the reason for its size. */
import { MiB, BLOB_BYTES_MAX } from '../base/limits.js';

/** The journal in shared memory. Twice the largest burst that one flush takes; counts as resident memory. */
export const JOURNAL_BYTES = 4 * MiB;

/**
 * Data held in memory for uploads (dirty bytes that are not yet in a blob or a row). Three windows: write-back comes out of order, so that a file has two that
 * are not full for a moment, while a third is being stored.
 */
export const WRITE_BACK_BYTES_MAX = 24 * MiB;
/** Blob contents kept for readers: four blobs, of which a sequential reader takes up to three. */
export const READ_CACHE_BYTES_MAX = 32 * MiB;

/** Kinds of long-running jobs that rows may speak of; there are half as many. */
export const JOB_KINDS_MAX = 16;
/** Runs of each kind of job that are remembered: most of a year of monthly scrubs. */
export const JOB_RUNS_KEPT = 10;
/** A job's place is written down so often: what a crash makes it do again. One small row each time. */
export const JOB_SAVE_INTERVAL_MS = 5000;

/** What is on each disk is counted anew for status when the last count is older than this … */
export const DISK_CONTENTS_AGE_MS = 2_000;
/** … and took no more than this part of the time since: a walk over all blobs of a large pool takes seconds … */
export const DISK_CONTENTS_SHARE = 0.02;
/** … for which nobody waits longer than this. */
export const DISK_CONTENTS_WAIT_MS = 3_000;
/** A change of members that could not be made now (too few voters, a failed disk that blobs still name) is tried again so often. */
export const MEMBERS_RETRY_MS = 30_000;

/** The daemon looks this often whether buffers that nobody needs any more have piled up. */
export const MEMORY_CHECK_INTERVAL_MS = 250;
/** So much of them may. A collection takes some 20 ms and makes V8 compile much of what runs anew: with 8 MiB it was a third of what making small files cost. */
export const MEMORY_GARBAGE_BYTES_MAX = 10 * MiB;

/** The service manager's watchdog gets so many signs of life in the time in which it wants one: three may come late. */
export const SIGNS_OF_LIFE_PER_LIMIT = 4;
/** The line that `systemctl status` shows is brought up to date this often. */
export const SERVICE_STATUS_INTERVAL_MS = 10_000;
/** … and is cut at this length: a screen's width or two. */
export const SERVICE_STATUS_CHARACTERS_MAX = 300;

/** Is it time for a snapshot? Asked this often. */
export const BACKUP_POLL_MS = 600_000;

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
