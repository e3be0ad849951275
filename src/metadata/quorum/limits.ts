/** The limits of the replicated log, each with the reason for its value. */
import { MiB } from '../../base/limits.js';

/**
 * Durable replicas are updated in batches of this size. Batches are large so that short-lived rows are never written.
 */
export const REPLICA_BATCH_BYTES = 16 * MiB;

/** The most that a voter writes between two syncs. It bounds the memory that a voter uses while it catches up. */
export const LOG_BATCH_BYTES_MAX = 2 * MiB;
/** Log files are allocated ahead in steps of this, so that most syncs change no allocation metadata. */
export const LOG_PREALLOCATE_BYTES = 1 * MiB;
/**
 * A partial batch is applied to the durable replicas when the log has been quiet for this long. Rows that live for
 * less time may never be written.
 */
export const REPLICA_INTERVAL_MS = 5_000;
/** The retry interval for a voter that failed while its disk stayed online, for example because the disk is full. */
export const VOTER_RETRY_MS = 5_000;
/**
 * How often one flush repeats the data sync because shards had to move. Each round takes a disk offline, so this is
 * never reached.
 */
export const FLUSH_ROUNDS_MAX = 1_000;
