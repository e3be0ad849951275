/** The units, and the bounds that several parts of the program share. */
export const KiB = 1024;
export const MiB = 1024 * KiB;
export const GiB = 1024 * MiB;
export const DAY_SECONDS = 86_400;
export const DAY_MS = 1000 * DAY_SECONDS;
/**
 * The bytes that one CRC covers, and the smallest unit of a verified read. At four pages, the CRCs take 0.025 % of the
 * space.
 */
export const FRAME_BYTES = 16 * KiB;
/** Shards are padded to the block size of common file systems, so that a record can be punched out completely. */
export const SHARD_ALIGN_BYTES = 4 * KiB;
/** The part of a record's header that depends only on the record's identity. The rest is the CRC table. */
export const RECORD_PREFIX_BYTES = 256;
/** The size of a blob. With four data disks each gets 2 MiB, which is enough for a disk's sequential rate. */
export const BLOB_BYTES_MAX = 8 * MiB;
/** The disks that one blob may span. */
export const BLOB_SHARDS_MAX = 32;

/** The size of one log entry. */
export const LOG_ENTRY_BYTES_MAX = 1 * MiB;

/**
 * The blobs that are encoded and written concurrently. With a 4+2 code, each holds its data and half as much parity in
 * memory.
 */
export const STORES_IN_FLIGHT_MAX = 2;
/** The open files of a mount. Each takes about 750 bytes of the V8 heap, which no user may be able to exhaust. */
export const OPEN_FILES_MAX = 100_000;

/** The size of one FUSE READ or WRITE. It is the kernel's default limit (max_pages 256). */
export const FUSE_IO_BYTES_MAX = 1 * MiB;

/** The length of a file name (NAME_MAX). */
export const NAME_BYTES_MAX = 255;
/** The length of an S3 key in UTF-8, as in Amazon S3. */
export const KEY_BYTES_MAX = 1024;
/** The length of a symbolic link's target (PATH_MAX - 1). */
export const SYMLINK_BYTES_MAX = 4095;
/** The size of one extended attribute's value (XATTR_SIZE_MAX). */
export const XATTR_VALUE_BYTES_MAX = 64 * KiB;
/** The disks of one pool. */
export const POOL_DISKS_MAX = 256;

/**
 * The transactions that may wait for a lock. This is far above the requests that a kernel keeps in flight; more get
 * EAGAIN.
 */
export const INDEX_WAITERS_MAX = 4096;

/** A disk's free space is measured again after this time. */
export const CAPACITY_AGE_MS = 1000;
/** A disk that went offline for being slow must write and sync TRIAL_BYTES within TRIAL_MS before it is used again. */
export const TRIAL_BYTES = 1 * MiB;
export const TRIAL_MS = 1_000;
/** A segment with less data counts as small. Each run of the daemon leaves one on each disk. */
export const SMALL_SEGMENT_BYTES = 16 * MiB;
/**
 * A segment of at least this size with less than this share of live data is compacted. Moving the data costs a third of
 * what it frees.
 */
export const COMPACT_LIVE_SHARE = 0.25;
export const COMPACT_SEGMENT_BYTES_MIN = 1 * MiB;
/** Where holes cannot be punched and space is short, a segment is compacted as soon as this share of it is dead. */
export const COMPACT_DEAD_SHARE_MIN = 1 / 32;

/**
 * A replica's thread that makes no progress for this long hangs in its disk. Syncing a large batch on a slow disk takes
 * less.
 */
export const REPLICA_STALL_MS = 120_000;

/**
 * A larger namespace transaction is split into steps. This is far below LOG_ENTRY_BYTES_MAX, and is applied within
 * milliseconds.
 */
export const CHANGE_STEP_BYTES = 256 * KiB;
/**
 * The extents that one transaction drops, and the rows that one background step handles. That takes a millisecond or
 * two.
 */
export const CHANGE_STEP_ROWS = 256;
/**
 * The inline bytes of one commit; more are gathered into blobs first. A write across two inline extents also rewrites
 * the rest of both in its transaction.
 */
export const COMMIT_INLINE_BYTES_MAX = 128 * KiB;
/** A read of up to this size that lies within one shard first asks only that shard's disk. */
export const READ_ALONE_BYTES_MAX = 64 * KiB;
/** A large pooled buffer that was not used for this long is returned to the system. */
export const BUFFERS_REST_MS = 1_000;
/** The pause between two checks of a background service for work. */
export const BACKGROUND_INTERVAL_MS = 500;
/** The most pieces of cleanup that wait to be repeated. The next start finds the others. */
export const LEFTOVERS_MAX = 4096;
/** The pauses of a task that fails. */
export const TASK_RETRY = { firstMs: 1000, maxMs: 60_000 };

/**
 * How often a start adopts a newer membership before it gives up, because another process must be changing the disks.
 */
export const MEMBERSHIP_TRIES_MAX = 4;

/** The size of the blocks from which an `Arena` cuts log entries and inline rows. */
export const ARENA_PIECE_BYTES = 256 * KiB;

/**
 * The nice(2) steps by which the request thread outranks the threads that copy and encode. This gives it nine times
 * their CPU share, so a small request does not wait for them while a large write keeps all processors busy.
 */
export const DAEMON_NICE_STEPS = 10;
/**
 * The segments that are remembered because they have missed a deletion. With this many, all segments are searched
 * instead.
 */
export const UNFREED_SEGMENTS_MAX = 2048;

/** The levels of JSON in a request. None needs as many, and a few thousand would overflow the stack. */
export const REQUEST_DEPTH_MAX = 16;
