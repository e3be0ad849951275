/** The limits of the replicated log, each with the reason for its value. */
import { KiB, MiB } from '../../base/limits.js';

/**
 * A voter starts a new log file at this size. It usually keeps two or three files, and each kept entry costs 48 bytes
 * of memory per voter.
 */
export const LOG_FILE_BYTES_MAX = 16 * MiB;
/**
 * A voter starts a new log file before the size above if the present file has reached this share of its disk's free
 * space. The log of a full disk then takes little of the reserve.
 */
export const LOG_FILE_DISK_SHARE = 1 / 64;
/** The approximate memory overhead of an entry that the leader holds in memory. */
export const LOG_ENTRY_MEMORY_BYTES = 600;
/**
 * Appends wait when the entries in memory take this much. It holds the entries that are not replicated yet, and up to
 * half of it holds entries for voters that follow slightly later.
 */
export const LOG_AHEAD_BYTES_MAX = 7 * MiB;
/**
 * Durable replicas are updated in batches of this size. Batches are large so that short-lived rows are never written.
 */
export const REPLICA_BATCH_BYTES = 16 * MiB;
/**
 * Each data entry adds this much to a batch's size, for the memory that its rows take in the thread that writes them.
 */
export const REPLICA_BATCH_ENTRY_BYTES = 2_000;
/**
 * Appends wait while the replicas of a majority lag by more full batches than this. It bounds what a start after a
 * crash must replay.
 */
export const REPLICA_BATCHES_BEHIND_MAX = 2;

/** The size limit of one write to a log file. A voter that is catching up gets several writes before each sync. */
export const LOG_WRITE_BYTES_MAX = 1 * MiB;
/** The most that a voter writes between two syncs. It bounds the memory that a voter uses while it catches up. */
export const LOG_BATCH_BYTES_MAX = 2 * MiB;
/**
 * The logs keep the entries that a lagging voter needs until it lags by this much. That is a few log files, and less
 * than the space that new blobs leave free on a disk.
 */
export const LOG_KEPT_BYTES_MAX = 128 * MiB;
/** Log files are allocated ahead in steps of this, so that most syncs change no allocation metadata. */
export const LOG_PREALLOCATE_BYTES = 1 * MiB;
/**
 * During small appends, log files are zero-filled ahead in steps of this size. The next few hundred syncs then write no
 * metadata.
 */
export const LOG_BLANK_BYTES = 1 * MiB;
/** Zero-filling starts after this many consecutive small appends, so an idle pool never does it. */
export const LOG_BLANK_APPENDS_MIN = 8;
/**
 * The largest append that counts as small. For larger ones, the zeros cost more than the metadata updates that they
 * save.
 */
export const LOG_BLANK_APPEND_BYTES_MAX = 64 * KiB;
/** Voters zero-fill at this many different thresholds, so that they do not all pause at once. */
export const LOG_BLANK_STAGGER = 5;
/** How often a busy voter updates its mark. An update after each append would double the cost of an append. */
export const MARK_INTERVAL_MS = 1_000;
/** Voters that a flush does not wait for get its entries after this delay, together with those of other flushes. */
export const VOTER_FOLLOW_MS = 25;
/** The longest that a flush waits for more concurrent callers. It is about the time needed to create eight files. */
export const COMMIT_DELAY_MS = 3;
/**
 * The minimum hedge delay. A flush waits for the fastest voters four times as long as usual, and then asks all voters.
 */
export const VOTER_HEDGE_MS_MIN = 5;
/**
 * A partial batch is applied to the durable replicas when the log has been quiet for this long. Rows that live for
 * less time may never be written.
 */
export const REPLICA_INTERVAL_MS = 5_000;
/**
 * A busy log puts off a partial batch for at most this long. Each batch takes a rotating disk half a second, in eight
 * flushes.
 */
export const REPLICA_DELAY_MS_MAX = 30_000;
/**
 * A busy log stops putting off a replica's batch once the log has grown by this much. Streams of large writes stay
 * below it, while a larger batch of deletions would take tens of MiB more to apply.
 */
export const REPLICA_DELAY_BYTES_MAX = 1 * MiB;
/** The retry interval for a voter that failed while its disk stayed online, for example because the disk is full. */
export const VOTER_RETRY_MS = 5_000;
/** How often recovery is attempted if voters fail during it. After that the log opens read-only. */
export const RECOVERY_ATTEMPTS_MAX = 4;
/**
 * Journal space reserved for barriers, so that a flush can always finish. It holds hundreds of them, and a flush needs
 * one.
 */
export const JOURNAL_HEADROOM_BYTES = 64 * KiB;
/**
 * How often one flush repeats the data sync because shards had to move. Each round takes a disk offline, so this is
 * never reached.
 */
export const FLUSH_ROUNDS_MAX = 1_000;
