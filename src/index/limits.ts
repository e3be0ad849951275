/** Bounds of the verification and the shrinking of replicas. */
import { KiB, MiB } from '../base/limits.js';

/** Rows that one query of a verification reads. The largest rows make this 32 MiB. */
export const VERIFY_QUERY_ROWS = 512;
/** One step of a verification holds the replica and its thread for about this long; batches are applied between steps. */
export const VERIFY_STEP_MS = 25;
/** One step reads this much of a durable replica's file from the media. */
export const VERIFY_READ_BYTES = 1 * MiB;
/** SQLite's check of all pages cannot be done in steps. Up to this size it takes less than half a second; of a larger file only the free list is checked that way. */
export const VERIFY_PAGES_BYTES_MAX = 64 * MiB;
/** A shrink journals the pages that it moves. On a nearly full disk it is tried with ever smaller steps, down to this one. */
export const SHRINK_BYTES_MIN = 16 * KiB;
/** The working replica frees its unused space after this long without a write. */
export const WORKING_IDLE_MS = 3000;
/** While a pool closes, a replica's thread that shows no progress for this long is left behind. Nothing is lost, because the logs hold what the replica lacks. */
export const REPLICA_STOP_STALL_MS = 20_000;

/** A key of the index: two names of NAME_BYTES_MAX with every byte escaped would still fit. */
export const INDEX_KEY_BYTES_MAX = 1 * KiB;
/** What a log entry's own header may take; the rest of LOG_ENTRY_BYTES_MAX is a transaction's write set. */
export const LOG_ENTRY_OVERHEAD_BYTES = 4 * KiB;
/** Rows that one scan may ask for; a caller that wants more goes on behind the last key. */
export const INDEX_SCAN_ROWS_MAX = 16_384;

/**
 * SQLite pages of the index (src/index/README.md). Small, since a new name falls anywhere among those of its table, and the page where it does is written; and since what a
 * small file's content leaves behind, once it is packed, are whole pages.
 */
export const INDEX_PAGE_BYTES = 4 * KiB;
/** Pages without rows that a replica keeps for the rows to come: so much, or an eighth of all, whichever is more. */
export const INDEX_FREE_BYTES_MIN = 1 * MiB;
export const INDEX_FREE_SHARE = 8;
/** What is more than that is given back to the file system, so much behind each batch, about what a batch can empty … */
export const REPLICA_SHRINK_BYTES = 16 * MiB;
/** … and with each commit of the working replica. */
export const WORKING_SHRINK_BYTES = 4 * MiB;
/** Page cache of the working replica. */
export const WORKING_CACHE_BYTES = 4 * MiB;
/**
 * The working replica has its rows written to its file by a thread, after so many rows, bytes of entries or milliseconds: what a kill -9 makes us replay. Once so much
 * waits while the thread is still writing, commits wait.
 */
export const WORKING_WRITE_ROWS = 4096;
export const WORKING_WRITE_BYTES = 2 * MiB;
export const WORKING_WRITE_MS = 500;
/** Its write-ahead file is copied into the database after so many of these. */
export const WORKING_CHECKPOINT_COMMITS = 8;
/** It cannot start over while a view is open (check, export). Past this the view is given up, so that the state folder does not fill. */
export const WORKING_VIEW_WAL_BYTES_MAX = 1024 * MiB;
/** Page cache of the durable replica that is being written; one at a time. What does not fit is written before the end of a batch, with a sync more. */
export const REPLICA_CACHE_BYTES = 4 * MiB;
/** A replica up to this size is verified when it is opened (10 ms); a larger one in the background after the start, and when it is copied. */
export const REPLICA_CHECK_BYTES_MAX = 1 * MiB;
/** A replica with pages of another size, or that cannot shrink, as earlier versions made them, is written anew when it is opened, up to this size. */
export const REPLICA_REWRITE_BYTES_MAX = 64 * MiB;
/** Calls waiting for one replica; the log waits for each, so more is a bug. */
export const REPLICA_CALLS_MAX = 16;
/** A call on a replica that takes longer keeps its thread, and the other replicas get a new one: commits wait for them once LOG_STRETCHES_BEHIND_MAX are reached. */
export const REPLICA_TIMEOUT_MS = 2_000;
/** The thread of the replicas lets go of what it keeps for the next batch when none came for so long. */
export const REPLICA_REST_MS = 15_000;

/** Index export: rows of one chunk, about; what either side holds at one time. */
export const EXPORT_CHUNK_BYTES = 64 * KiB;
/** … at most: the last rows of it may be the largest there are. */
export const EXPORT_CHUNK_BYTES_MAX = 64 * MiB;
/** The extended attributes that one scan reads. */
export const XATTR_PAGE_ROWS = 32;
