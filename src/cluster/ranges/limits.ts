/** The limits of moves and of split buckets, each with the reason for its value. */

/** The files in one step of a move. Writes to their keys wait for the step, which takes well under a second. */
export const STEP_FILES = 500;
/** The ranges of one bucket. With the longest keys, its entry still fits in one request to etcd. */
export const RANGES_MAX = 100;
/**
 * A partition asks the primary of a split bucket this often for the settings and for the usage of its quota. A failed
 * move resumes then.
 */
export const FOLLOW_MS = 1000;
/**
 * A request whose key is moving tries again after pauses that double between these bounds, and fails after the last
 * value.
 */
export const BACKOFF = { firstMs: 5, maxMs: 200 };
export const KEY_WAIT_MS = 30_000;
/**
 * The longest that uploads which began before a move delay its end. Those that outlast it fail, and their clients
 * repeat them.
 */
export const UPLOADS_WAIT_MS = 180_000;
/**
 * The longest that a step waits for a copy to a replication target, and for the events of files that a mount has
 * written.
 */
export const OUTBOX_WAIT_MS = 10_000;
/**
 * The open readers of other partitions' keys, which bounds their ranges to 256 MiB. They are copies, and downloads that
 * met a move.
 */
export const REMOTE_READERS_MAX = 32;
/** The requests that may wait for one bucket's lock. */
export const LOCK_WAITERS_MAX = 1024;
/** A listener fetches the events of the other partitions this often. They keep this many for it, and for this long. */
export const LISTEN_POLL_MS = 200;
export const LISTEN_EVENTS_MAX = 10_000;
export const LISTEN_IDLE_MS = 10_000;
