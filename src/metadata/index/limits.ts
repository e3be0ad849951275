/** The bounds of the index and its replicas, each with the reason for its size. */
import { KiB, MiB } from '../../base/limits.js';

/** Rows that one query of a verification reads. The largest rows make this 32 MiB. */
export const VERIFY_QUERY_ROWS = 512;
/**
 * One step of a verification holds the replica and its thread for about this long; batches are applied between steps.
 */
export const VERIFY_STEP_MS = 25;
/** One step reads this much of a durable replica's file from the media. */
export const VERIFY_READ_BYTES = 1 * MiB;
/**
 * The largest file in which SQLite checks all pages. That check cannot run in steps, and takes less than half a second
 * at this size. In a larger file, SQLite checks only the free list.
 */
export const VERIFY_PAGES_BYTES_MAX = 64 * MiB;
/**
 * The smallest step in which a replica's file shrinks. A shrink journals the pages that it moves, so on a nearly full
 * disk it is tried with ever smaller steps.
 */
export const SHRINK_BYTES_MIN = 16 * KiB;
/** The working replica frees its unused space after this long without a write. */
export const WORKING_IDLE_MS = 3000;
/**
 * While a pool closes, a replica thread that shows no progress for this long is abandoned. The logs still hold what the
 * replica lacks.
 */
export const REPLICA_STOP_STALL_MS = 20_000;

/**
 * The maximum length of a key. An S3 key with every byte escaped twice, as in a snapshot's saved row of a version,
 * still fits.
 */
export const INDEX_KEY_BYTES_MAX = 3 * KiB + 128;
/** A name that is looked up, or from which a listing starts. Its saved row fits a key even if each byte is escaped. */
export const SOUGHT_NAME_BYTES_MAX = 1.5 * KiB;
/**
 * The space that is reserved for a log entry's header. The rest of LOG_ENTRY_BYTES_MAX is available for the write set.
 */
export const LOG_ENTRY_OVERHEAD_BYTES = 4 * KiB;
/** The most rows that one scan may request. A caller that needs more continues after the last key. */
export const INDEX_SCAN_ROWS_MAX = 16_384;

/**
 * The SQLite page size. It is small for two reasons: a new name can fall on any page of its table, which must then be
 * written, and packing a small file should free entire pages. Larger pages are faster in a fresh database, but make a
 * long-used one several times larger.
 */
export const INDEX_PAGE_BYTES = 4 * KiB;
/** A replica keeps this much free space for future rows, or 1/INDEX_FREE_SHARE of its size if that is more. */
export const INDEX_FREE_BYTES_MIN = 1 * MiB;
export const INDEX_FREE_SHARE = 8;
/**
 * The most free space that a durable replica returns to the file system after a batch. A batch can free about this
 * much.
 */
export const REPLICA_SHRINK_BYTES = 16 * MiB;
/** The most free space that the working replica returns to the file system with each SQLite commit. */
export const WORKING_SHRINK_BYTES = 4 * MiB;
/** Page cache of the working replica. */
export const WORKING_CACHE_BYTES = 4 * MiB;
/**
 * The working replica writes its file after this many rows, bytes of entries or milliseconds, which bounds the replay
 * after a kill -9. If another batch of this size accumulates while the thread is still writing, commits wait.
 */
export const WORKING_WRITE_ROWS = 4096;
export const WORKING_WRITE_BYTES = 2 * MiB;
export const WORKING_WRITE_MS = 500;
/** The working replica checkpoints its write-ahead log after this many SQLite commits. */
export const WORKING_CHECKPOINT_COMMITS = 8;
/**
 * The size of the write-ahead log at which open views are invalidated, so that the system disk does not fill. An open
 * view keeps that log from being reset.
 */
export const WORKING_VIEW_WAL_BYTES_MAX = 1024 * MiB;
/**
 * The page cache of the one durable replica that is being written. A batch that exceeds it spills early, which costs an
 * extra sync.
 */
export const REPLICA_CACHE_BYTES = 4 * MiB;
/**
 * A replica up to this size is verified when it is opened, which takes 10 ms. A larger one is verified in the
 * background after the start, and when it is copied.
 */
export const REPLICA_CHECK_BYTES_MAX = 1 * MiB;
/**
 * A replica of an earlier version (another page size, or unable to shrink) is rewritten when it is opened, up to this
 * size.
 */
export const REPLICA_REWRITE_BYTES_MAX = 64 * MiB;
/** The most calls that may wait for one replica. The log awaits each call, so more would be a bug. */
export const REPLICA_CALLS_MAX = 16;
/**
 * A call that takes longer keeps its thread, and the other replicas get a new one, because commits wait for replicas
 * that fall behind.
 */
export const REPLICA_SLOW_CALL_MS = 2_000;
/** The replica thread releases its batch buffers after this long without a batch. */
export const REPLICA_REST_MS = 15_000;

/**
 * The approximate size of the rows in one chunk of an export. The writer and the reader each hold one chunk at a time.
 */
export const EXPORT_CHUNK_BYTES = 64 * KiB;
/** The maximum size of a chunk. It is far larger than the usual size, because a chunk can end with very large rows. */
export const EXPORT_CHUNK_BYTES_MAX = 64 * MiB;
/** The extended attributes that one scan reads. */
export const XATTR_PAGE_ROWS = 32;
