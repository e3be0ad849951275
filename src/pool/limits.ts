/** The limits of an open pool and its jobs, each with the reason for its size. */
import { MiB } from '../base/limits.js';

/**
 * The size of the journal in shared memory: twice the largest burst that one flush takes. It counts as resident memory.
 */
export const JOURNAL_BYTES = 4 * MiB;

/** The length in JSON of a run's options, which are stored in its row. It has room for the longest path. */
export const JOB_OPTIONS_LENGTH_MAX = 8192;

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

/**
 * How often to retry a membership change that had to wait, because voters were missing or a failed disk still had
 * shards.
 */
export const MEMBERS_RETRY_MS = 30_000;

/** How often the daemon checks whether an index backup is due. */
export const BACKUP_POLL_MS = 600_000;
/**
 * The first check comes sooner, because the pool may be mounted only briefly. The mount and the first reads go before
 * it.
 */
export const BACKUP_FIRST_MS = 10_000;
/**
 * How long an unmount waits for a backup that is due. systemd allows five minutes for all of it. The next daemon writes
 * what is cut short.
 */
export const BACKUP_STOP_MS = 60_000;

/** How often the daemon checks whether moves of data call for an early index backup. */
export const RENEWAL_POLL_MS = 5000;

/**
 * Blobs are kept for an index backup for this long, or until they take this share of the free space. A new backup then
 * releases them.
 */
export const KEPT_BLOBS_MS = 3_600_000;
export const KEPT_FREE_SHARE = 0.25;
/** If the index has disks of its own, the blobs wait for the daily backup instead. */
export const KEPT_BLOBS_PLACED_MS = 25 * 3_600_000;

/**
 * After such a backup, the next waits for this long, and for this multiple of its duration. Only a write that needs the
 * space does not.
 */
export const RENEWAL_PAUSE_MS = 30_000;
export const RENEWAL_PAUSE_FACTOR = 20;
/** After a disk has failed such a backup, a write that needs the space causes another attempt no sooner than this. */
export const RENEWAL_RETRY_MS = 1000;

/** The next index backup is expected to be this much larger than the newest. */
export const BACKUP_GROWTH = 1.25;
/**
 * The next index backup is expected to take at least this much for each inode, and this share of the data, which allows
 * 160 bytes for each full blob.
 */
export const BACKUP_BYTES_PER_INODE = 100;
export const BACKUP_SHARE_OF_DATA = 1 / 50_000;

/**
 * A failed conversion is tried again after this time, or when the disks change. A cancelled one starts again after the
 * longer time.
 */
export const CONVERT_RETRY_SECONDS = 600;
export const CONVERT_CANCELLED_SECONDS = 24 * 3600;

/** The most snapshots that a schedule may keep. It leaves some of SNAPSHOTS_MAX for the operator's own. */
export const SCHEDULE_COUNT_MAX = 4000;
/**
 * The number of snapshots for which the schedule notes the last skip, at about 25 bytes each in one row. An older
 * snapshot counts by its own time.
 */
export const NOTED_SKIPS_MAX = 2000;

/** The most backups of a pool. Each backup is a row of the table of settings, which may have SETTING_ROWS_MAX. */
export const BACKUPS_MAX = 64;
/** The largest file of key shares. A pool gets a further key only after it has lost one, and 48 shares fit. */
export const SHARE_FILE_BYTES_MAX = 4096;
/** How often a pool retries what remains to be done for its secrets. */
export const SECRETS_POLL_MS = 30_000;

/** A pool counts as idle for deduplication if nothing was read or changed for this long. */
export const DEDUP_IDLE_MS = 10_000;
/**
 * A pool that is never idle is deduplicated after this time, at the pace of a scrub. Data that had to wait is retried
 * as often.
 */
export const DEDUP_OVERDUE_MS = 3_600_000;
/**
 * Each run and each count scans all extents, so the next one waits this many times as long as a scan takes, and at
 * least this time.
 */
export const DEDUP_PAUSE_FACTOR = 50;
export const DEDUP_PAUSE_MS = 30_000;

/** How often the daemon looks at the disks that are out of use. */
export const OUTAGE_POLL_MS = 5000;
/**
 * How often the daemon records how long disks have been out of use. That matters only on a machine whose date does not
 * survive a restart.
 */
export const OUTAGE_SAVE_MS = 300_000;
/**
 * An outage is forgotten once its disk has worked for this long. The outages of a disk that comes and goes add up until
 * then.
 */
export const OUTAGE_FORGET_MS = 600_000;
/** After a start, a disk gets this long to appear, even if `rebuild-after` has passed while the pool was closed. */
export const OUTAGE_GRACE_MS = 120_000;
/** How often a rebuild that is blocked looks for disks and room again. Each attempt needs a pass over all blobs. */
export const REBUILD_PLAN_MS = 30_000;
/**
 * The share of each disk's size that the rebuild of a dead disk leaves free beyond the reserve, so that users can go on
 * writing. Ceph leaves as much between its ratios `backfillfull` and `full`.
 */
export const REBUILD_HEADROOM_SHARE = 0.05;
/** How often the daemon looks for room that a nearly full pool cannot use, because too few disks have it. */
export const UNEVEN_POLL_MS = 60_000;
/**
 * A rebalance reads the rows of all blobs, so it starts by itself only if it may gain this share of the usable space.
 */
export const UNEVEN_SHARE_MIN = 0.02;
/** A write may search all blobs in vain for shards to move. No other write then does so for this many times as long. */
export const SPREAD_REST_FACTOR = 20;

/**
 * How often the error counts of the disks are recorded, if they have changed. A crash forgets the errors of at most
 * this time.
 */
export const DISK_ERRORS_SAVE_MS = 10_000;
/** The count of the disks' contents stays valid for this much longer while the index does not change. */
export const DISK_CONTENTS_UNCHANGED_MS = 3_600_000;
/** How long `doctor` waits for the used space of a disk that other pools share. */
export const SHARED_CAPACITY_MS = 10_000;

/** The rows that hold the record of `ostraka apply`. The number places the entries, so it must not change. */
export const MANAGED_ROWS = 32;
/** The tombstones in each of those rows, which makes about 10,000. Beyond that, the pool forgets the oldest. */
export const MANAGED_TOMBSTONES_MAX = 320;
