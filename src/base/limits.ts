/** The units and the bounds that several services share. A bound of a single service is in the `limits.ts` of that service. */
export const KiB = 1024;
export const MiB = 1024 * KiB;
export const GiB = 1024 * MiB;
/** Bytes that one CRC covers; the smallest unit of a verified read. 16 KiB: four pages, one CRC per 0.025 % of space. */
export const FRAME_BYTES = 16 * KiB;
/** Shards are padded to this: the block of common file systems, so that records can be punched out whole. */
export const SHARD_ALIGN_BYTES = 4 * KiB;
/** The part of the header that is a pure function of the record's identity; the rest is the CRC table. */
export const RECORD_PREFIX_BYTES = 256;
/** A blob's bytes at most. 8 MiB: with 4 data disks 2 MiB a disk, where disks reach their sequential rate. */
export const BLOB_BYTES_MAX = 8 * MiB;
/** Disks that one blob may span. */
export const BLOB_SHARDS_MAX = 32;

/** One entry of the log. */
export const LOG_ENTRY_BYTES_MAX = 1 * MiB;

/** Blobs that are being encoded and written at one time. Each pins its data and 1/2 as much parity (4+2). */
export const STORES_IN_FLIGHT_MAX = 2;
/** Open files of a mount. Each takes three quarters of a KiB of V8's heap, which must not burst whoever opens how many. */
export const OPEN_FILES_MAX = 100_000;

/** FUSE: bytes of one READ or WRITE. The kernel's own limit by default (max_pages 256). */
export const FUSE_IO_BYTES_MAX = 1 * MiB;

/** Length of a file name, bytes (NAME_MAX). */
export const NAME_BYTES_MAX = 255;
/** Length of a symbolic link's target, bytes (PATH_MAX - 1). */
export const SYMLINK_BYTES_MAX = 4095;
/** Value of one extended attribute (XATTR_SIZE_MAX). */
export const XATTR_VALUE_BYTES_MAX = 64 * KiB;
/** Attributes that are looked at in one go, and inodes of which it is known what theirs take. */
export const XATTR_PAGE_ROWS = 32;
export const XATTR_TOTALS_MAX = 1024;
/** Disks of one pool. */
export const POOL_DISKS_MAX = 256;

/** Transactions that wait for their turn; far above the requests that a kernel keeps in flight. More are refused with EAGAIN. */
export const INDEX_WAITERS_MAX = 4096;

/** How old a disk's free space may be before it is asked again. */
export const CAPACITY_AGE_MS = 1000;
/** A disk that was put out for being late shall write this much, synced, within so long before it is in again: a megabyte a second. */
export const TRIAL_BYTES = 1 * MiB;
export const TRIAL_MS = 1_000;
/** A segment with less in it is small: each life of the daemon leaves one on each disk. */
export const SMALL_SEGMENT_BYTES = 16 * MiB;
/** A segment of which less than this part is live, and that is not shorter than so much, is nearly empty: moving costs a third of what it frees. */
export const COMPACT_LIVE_SHARE = 0.25;
export const COMPACT_SEGMENT_BYTES_MIN = 1 * MiB;

/** A replica's thread that showed no progress for so long hangs in its disk. A sync of one large batch on a slow disk stays below it. */
export const REPLICA_STALL_MS = 120_000;

/** A transaction of the namespace is cut into steps past this: far below LOG_ENTRY_BYTES_MAX, and applied within a few milliseconds. */
export const CHANGE_STEP_BYTES = 256 * KiB;
/** Extents that one transaction drops, and parts or rows that one background step handles: a millisecond or two of the event loop. */
export const CHANGE_STEP_ROWS = 256;
/** Small pieces of one commit that ride in its transaction, together; more are gathered into blobs first. Who writes across two of them puts what is left of both into it, too. */
export const COMMIT_INLINE_BYTES_MAX = 128 * KiB;
/** Reads up to this that lie in one shard ask its disk alone at first. */
export const READ_ALONE_BYTES_MAX = 64 * KiB;
/** Large buffers that nobody took for so long are given back … */
export const BUFFERS_REST_MS = 1_000;
/** … and what was read for readers who did not come for it. One who takes 1 MiB each second asks every four seconds: the kernel reads so far ahead. */
export const READ_CACHE_REST_MS = 10_000;
/** Pause between looks of the background services for work. */
export const BACKGROUND_INTERVAL_MS = 500;
/** Background work that failed is tried again after its interval, twice that … up to this. */
export const REPEAT_PAUSE_MS_MAX = 60_000;
/** Blobs that are rebuilt or moved at one time while nobody uses the pool: small ones need so many to keep disks busy. Memory has a bound of its own. */
export const REBUILDS_IN_FLIGHT_MAX = 16;
/** … and what they hold in memory together, outside of JavaScript's: four of 4+2 and 8 MiB, so that disks read for some while others write. */
export const REBUILD_BYTES_MAX = 48 * MiB;

/** Memberships that a start takes over, each newer than the last, before it gives up: another process is at work on the disks. */
export const MEMBERSHIP_TRIES_MAX = 4;

/** Log entries and rows with content are cut from pieces of this size. */
export const ARENA_PIECE_BYTES = 256 * KiB;

/**
 * How far the thread that answers goes before those that copy and encode (nice(2)): while a big write keeps all processors busy, a small request waits for none
 * of them. Nine times their share, for the moments in which it has something to answer.
 */
export const DAEMON_NICE_STEPS = 10;
