/** The bounds of the replicated log, each with the reason for its size. */
import { KiB, MiB } from '../base/limits.js';

/** A voter's log file is closed and the next one opened past this. What is kept of the logs is mostly two or three, and costs 48 bytes of memory an entry and voter. */
export const LOG_FILE_BYTES_MAX = 16 * MiB;
/** What an entry that is kept takes in memory beside its bytes, about. */
export const LOG_ENTRY_MEMORY_BYTES = 600;
/** Entries in memory, with what they take there, before appends wait: those that are not replicated, and up to half of it for voters that follow a little later. */
export const LOG_AHEAD_BYTES_MAX = 7 * MiB;
/** Durable replicas follow in stretches of the log of this size: large, so that rows that come and go cancel out. */
export const LOG_BATCH_BYTES = 16 * MiB;
/** … in which each entry counts for so much more: for its rows, in the memory of the thread that writes them. */
export const LOG_BATCH_ENTRY_BYTES = 2_000;
/** Appends wait while a majority of them lacks more whole stretches. What they lack is in the logs, and a start after a crash catches up with it. */
export const LOG_BATCHES_BEHIND_MAX = 2;

/** One write to a voter's log file. A batch up to this is one write; a voter that catches up gets several before each sync. */
export const LOG_WRITE_BYTES_MAX = 1 * MiB;
/** What a voter gets at most between two syncs; bounds what one that catches up holds in memory. */
export const LOG_BATCH_BYTES_MAX = 2 * MiB;
/** Logs keep what a voter needs that is being brought up, until so much has come meanwhile: a few log files, less than new blobs leave free on a disk. */
export const LOG_KEPT_BYTES_MAX = 128 * MiB;
/** Log files are allocated ahead in steps of this, so that most syncs change no allocation metadata. */
export const LOG_PREALLOCATE_BYTES = 1 * MiB;
/** … and where appends are small, written with zeros in steps of this: some hundred appends, each of which then syncs nothing but its data. */
export const LOG_BLANK_BYTES = 1 * MiB;
/** After so many small appends in a row: a pool that is at rest writes none. */
export const LOG_BLANK_APPENDS_MIN = 8;
/** Above this the zeros cost more than the metadata. */
export const LOG_BLANK_APPEND_BYTES_MAX = 64 * KiB;
/** Voters write their zeros at so many different times. */
export const LOG_BLANK_STAGGER = 5;
/** A voter's mark is brought up so often while it is written to: with each append it would cost as much as the append. */
export const MARK_INTERVAL_MS = 1_000;
/** Voters that a flush does not wait for get what it wrote so much later, many flushes together. */
export const VOTER_FOLLOW_MS = 25;
/** Where many sync at one time a flush waits so long at most for more of them: what eight new files take. */
export const COMMIT_DELAY_MS = 3;
/** A flush waits at least so long for the quickest voters alone, and four times as long as it usually takes; then all are asked. */
export const VOTER_HEDGE_MS_MIN = 5;
/** Durable replicas follow the barrier so late when nothing presses: what comes and goes within it is never written to them. */
export const REPLICA_INTERVAL_MS = 5_000;
/** A voter that failed while its disk stayed (a full disk, a damaged file) is tried again so often. */
export const VOTER_RETRY_MS = 5_000;
/** Recovery begins anew without a voter that fails in the midst of it, so many times. */
export const RECOVERY_ATTEMPTS_MAX = 4;
/** Room in the journal that only barriers may take, so that a flush can always end. Some hundred barriers; one is used a flush. */
export const JOURNAL_HEADROOM_BYTES = 64 * KiB;
/** Rounds of one flush in which synced data had to be moved and asked for again. Each takes a disk out, so it ends long before. */
export const FLUSH_ROUNDS_MAX = 1_000;
