/** The daemon's limits, each with the reason for its size. */
import { GiB, MiB, BLOB_BYTES_MAX } from '../base/limits.js';

/** The size of the journal in shared memory: twice the largest burst that one flush takes. It counts as resident memory. */
export const JOURNAL_BYTES = 4 * MiB;

/**
 * The default limit on dirty data that is not yet in a blob or a row. It allows three windows: the kernel writes back out of order, so a
 * file can briefly have two partly filled windows while a third is being stored.
 */
export const WRITE_BACK_BYTES_MAX = 24 * MiB;
/** The default size of the read cache: four blobs, of which a sequential reader uses up to three. */
export const READ_CACHE_BYTES_MAX = 32 * MiB;

/** The most job kinds whose rows are loaded from the index. About half as many exist. */
export const JOB_KINDS_MAX = 16;
/** The number of finished runs kept for each kind of job: most of a year of monthly scrubs. */
export const JOB_RUNS_KEPT = 10;
/** How often a job's position is saved, as one small row. A crash repeats at most this much work. */
export const JOB_SAVE_INTERVAL_MS = 5000;

/** A status request recounts the shards on each disk only if the last count is at least this old. */
export const DISK_CONTENTS_AGE_MS = 2_000;
/** The largest share of the time that counting shards may take. A pass over all blobs of a large pool takes seconds. */
export const DISK_CONTENTS_SHARE = 0.02;
/** How long a status request waits for a count of shards before it uses the previous one. */
export const DISK_CONTENTS_WAIT_MS = 3_000;
/** How often to retry a membership change that had to wait, because voters were missing or a failed disk still had shards. */
export const MEMBERS_RETRY_MS = 30_000;

/** How often the daemon checks whether unused buffers have piled up. */
export const MEMORY_CHECK_INTERVAL_MS = 250;
/**
 * Buffer memory may grow by this much before a garbage collection starts. A collection takes about 20 ms and makes V8 recompile much of the
 * hot code. With 8 MiB, collections were a third of the cost of creating small files.
 */
export const MEMORY_GARBAGE_BYTES_MAX = 10 * MiB;

/** The number of watchdog pings in each watchdog period. All but one of them may be late. */
export const SIGNS_OF_LIFE_PER_LIMIT = 4;
/** How often the status line of `systemctl status` is updated. */
export const SERVICE_STATUS_INTERVAL_MS = 10_000;
/** The longest status line: one or two widths of a screen. */
export const SERVICE_STATUS_CHARACTERS_MAX = 300;

/** How often the daemon checks whether an index backup is due. */
export const BACKUP_POLL_MS = 600_000;
/** How often it checks whether moves of data call for an earlier one. */
export const RENEWAL_POLL_MS = 5000;
/** Blobs are kept for an index backup for this long, or until they take this share of the free space. A new backup then releases them. */
export const KEPT_BLOBS_MS = 3_600_000;
export const KEPT_FREE_SHARE = 0.25;
/** After such a backup, the next waits for this long, and for this multiple of its duration. Only a write that needs the space does not. */
export const RENEWAL_PAUSE_MS = 30_000;
export const RENEWAL_PAUSE_FACTOR = 20;

/** A status request waits this long for a disk. A busy hard disk answers sooner, and a disk that hangs is taken offline much later. */
export const PROBE_WAIT_MS = 5000;

/** A disk needs a few new files at a time (segment, log, replica, index backup), and frees and reuses single inodes all the time. */
export const FREE_INODES_MIN = 16;

/** With less space than this, counting its reserve file, a disk cannot extend its log or its replica for long. */
export const DISK_FREE_BYTES_MIN = 1 * MiB;

/** A pool counts as full when one blob of the largest size no longer fits. */
export const POOL_FREE_BYTES_MIN = BLOB_BYTES_MAX;

/** The working replica's write-ahead log needs about this much space to grow. */
export const STATE_FREE_BYTES_MIN = 16 * MiB;

/** The default of the setting `audit-size`. Its share for authenticated requests holds about half a million. */
export const AUDIT_BYTES_DEFAULT = 256 * MiB;
/** With this size, the smallest file of the audit log still holds the longest line (audit/limits.ts). */
export const AUDIT_BYTES_MIN = 8 * MiB;
export const AUDIT_BYTES_MAX = 1024 * GiB;

/** A failed conversion is tried again after this time, or when the disks change. A cancelled one starts again after the longer time. */
export const CONVERT_RETRY_SECONDS = 600;
export const CONVERT_CANCELLED_SECONDS = 24 * 3600;
/** The status counts at most this much of the queue of conversions, which takes a fraction of a second. */
export const AWAITING_FILES_COUNTED = 50_000;
/**
 * The endangered blobs whose class and disks the status looks up in any case. After those, it skips those that can be neither lost nor the
 * worst, and no longer adds a blob's shards on offline disks to its bad ones.
 */
export const ENDANGERED_LOOKUPS_MAX = 10_000;

/** After a lazy unmount, programs that still have files open get this long to finish. */
export const LAZY_LIMIT_MS = 10_000;
