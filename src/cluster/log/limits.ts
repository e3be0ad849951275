/** The limits of the log on etcd and of its checkpoints, with the reasons for their values. */
import { KiB, LOG_ENTRY_BYTES_MAX, MiB } from '../../base/limits.js';

/**
 * A batch ends at this size, unless it has only one entry. The largest entry has 1 MiB, and etcd accepts 1.5 MiB by
 * default.
 */
export const BATCH_BYTES_MAX = 256 * KiB;
/** The largest request to etcd: the largest entry, and the head that is written with it. */
export const REQUEST_BYTES_MAX = LOG_ENTRY_BYTES_MAX + 4 * KiB;
/** The most entries in a batch. A reader therefore knows in which range of keys an entry is. */
export const BATCH_ENTRIES_MAX = 1024;
/** What etcd stores for a batch besides its entries: two keys, the head's value, and their revisions. */
export const BATCH_OVERHEAD_BYTES = 400;
/** The batches that one request reads. */
export const READ_BATCHES_MAX = 64;
/**
 * A reader asks for as many batches as it expects to make up this size, which a link of 10 Mbit/s carries within a
 * request's time limit.
 */
export const READ_BYTES = MiB;
/**
 * Commits wait while this much is not durable. A failover loses at most that, and none of it was acknowledged as
 * durable.
 */
export const BACKLOG_BYTES_MAX = 4 * MiB;
/**
 * A batch is sent again after this time, because etcd drops requests when its leader changes. The time doubles with
 * each attempt.
 */
export const RESEND_MS = { first: 1500, max: 6000 } as const;
/** The log refuses changes once a batch has been unanswered for this long. An election in etcd takes less. */
export const OUTAGE_MS = 5000;
/** The pause after a failed request to etcd. */
export const RETRY_PAUSE_MS = 200;
/** The pause while etcd has used up its quota. etcd logs every request that it refuses. */
export const FULL_PAUSE_MS = 1000;

/** The logs of all partitions together stay below this size, which is a quarter of etcd's default quota. */
export const LOGS_BYTES_MAX = 512 * MiB;
/**
 * A leader that finds the log full may add this much, so that it can open the pool and the operator can repair the
 * stores.
 */
export const LOG_GRACE_BYTES = 256 * KiB;
/** A changed index gets an increment at this interval. That bounds what the loss of etcd and of all nodes can cost. */
export const INCREMENT_INTERVAL_MS = 2000;
/** An increment is sorted in memory, and ends after this many bytes of the log or this many rows. */
export const INCREMENT_LOG_BYTES_MAX = 16 * MiB;
export const INCREMENT_ROWS_MAX = 32_768;
/** The log in etcd keeps the entries of this many of the newest runs. */
export const UNTRIMMED_RUNS = 4;
/**
 * A merge reads this many runs of one level, and holds a part of each. Four levels then cover 24 days of uninterrupted
 * changes.
 */
export const MERGE_RUNS = 32;
/**
 * How many of the newest runs of each level are left unmerged, so that a replica that was away reads little that it
 * already has.
 */
export const UNMERGED_RUNS = 4;
/** The increments are merged into the full run when more than this share of all rows are deletions. */
export const DELETED_SHARE_MAX = 1 / 3;
/**
 * The least age of an increment that is merged into the full run. Younger ones are left out, because a replica that
 * lacks one of its rows must load the whole index.
 */
export const FULL_MERGE_AGE_SECONDS = 3600;
/**
 * The whole index is written again after this many attempts to read the runs of a merge, or if merges leave this many
 * runs.
 */
export const UNREADABLE_MERGES_MAX = 3;
export const RUNS_MAX = 1024;
/**
 * A run is due when the log has grown by this much. Without increments, it must also have grown by the size of the last
 * run.
 */
export const CHECKPOINT_LOG_BYTES_MIN = 4 * MiB;
/**
 * While the index changes, etcd's history is compacted at this interval. Without increments, it is also that of full
 * runs.
 */
export const CHECKPOINT_INTERVAL_MS = 60_000;
/** How often a leader tests whether a checkpoint is due. */
export const CHECKPOINT_POLL_MS = 1000;
/** The pause after a failed or incomplete checkpoint. It doubles with each one in a row. */
export const CHECKPOINT_BACKOFF = { firstMs: 1000, maxMs: 30_000 } as const;
/** A run is stored in objects of about this size. Its writer and its reader each hold one in memory. */
export const CHECKPOINT_PART_BYTES = MiB;

/**
 * A follower compares its replica with the head at this interval, because a silent watch does not prove that it is up
 * to date.
 */
export const FOLLOW_CHECK_MS = 5000;
/** The pause after a follower has failed. It doubles with each failure in a row. */
export const FOLLOW_BACKOFF = { firstMs: 250, maxMs: 5000 } as const;

/** A write to a store needs a confirmation of the leadership that is at most this old. */
export const CONFIRMATION_MS_MAX = 2000;
/**
 * How long a new leader waits for the remaining stores once enough have answered. A store that answers later is then
 * brought online.
 */
export const STORE_GRACE_MS = 700;

/** A leader writes a high-water mark into each store at this interval while its log grows. A cloud charges for each. */
export const MARK_INTERVAL_MS = 1000;
/** A leader deletes the older marks of a store in one request when it has this many. */
export const MARKS_KEPT_MAX = 16;
/** A leader that stops waits this long for its last marks, so that a dead store hardly delays a handover. */
export const MARK_CLOSE_MS = 1000;
/**
 * A leader compares etcd with what it has seen at this interval, because an idle one would not notice a rollback
 * otherwise.
 */
export const ROLLBACK_CHECK_MS = 2000;
/**
 * etcd keeps the last points of this many epochs, which take 90 bytes each. A node that was away for longer is not
 * compared with them.
 */
export const EPOCH_ENDS_MAX = 32;
/**
 * If only etcd's root user may compact, etcd should compact its history by itself. Health reports it once that has not
 * happened for this long.
 */
export const UNCOMPACTED_MS_MAX = 3_600_000;
/**
 * How often a scrub turns to the replacements of a store's runs. Without increments each new run replaces all, so it
 * might never end.
 */
export const AUDIT_ROUNDS_MAX = 8;
