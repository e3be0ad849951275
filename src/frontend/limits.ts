/** The limits of the front ends, each with the reason for its value. */
import { DAY_SECONDS, KiB, MiB } from '../base/limits.js';

/** The most FUSE requests in one batch. */
export const FUSE_SLOTS = 16;

/** The most files of `/.ostraka` that may be open at once. Each open file keeps its text in memory. */
export const CONTROL_HANDLES_MAX = 256;

/**
 * A batch ends with the request that reaches this size, so that a large write is copied while it is still in the CPU
 * cache.
 */
export const FUSE_BATCH_BYTES = 128 * KiB;
/** The size of the buffer in which small replies wait for the end of their batch. */
export const FUSE_OUTBOX_BYTES = 64 * KiB;
/** The snapshots that a mount can read at the same time without losing their caches, which take up to 4 MiB each. */
export const SNAPSHOT_TREES_MAX = 4;
/**
 * The most background requests (read-ahead and write-back) that the kernel may have in flight. Each carries up to 1
 * MiB.
 */
export const FUSE_BACKGROUND_MAX = 16;
/**
 * A larger read cache allows one request for each FUSE_BACKGROUND_CACHE_BYTES, up to this many. A stream has up to
 * eight in flight. With too few, the kernel drops the pages of its read-ahead and allocates them again, which doubles a
 * reader's processor time.
 */
export const FUSE_BACKGROUND_LARGE_MAX = 96;
export const FUSE_BACKGROUND_CACHE_BYTES = 4 * MiB;
/**
 * The most dirty data that the kernel may hold for one mount. It all fits into FUSE_BACKGROUND_MAX requests, so a read
 * or the write-back of a `close` never waits behind more than that in the kernel's single queue. The kernel's default
 * is 1% of its dirty-page limit.
 */
export const FUSE_DIRTY_BYTES_MAX = 16 * MiB;
/**
 * The most requests in flight; at this limit the front end stops reading new ones. Each costs a few hundred bytes and a
 * promise. Requests that wait for the kernel do not count, and there is at most one of those per open file.
 */
export const FUSE_REQUESTS_MAX = 1024;
/**
 * The most bytes of writes that the namespace has copied but not yet accepted. At this limit the front end stops
 * reading requests.
 */
export const FUSE_WRITE_BYTES_MAX = 32 * MiB;
/** The largest reply to a directory listing. Most programs pass a 32 KiB buffer to getdents(2). */
export const FUSE_READDIR_BYTES_MAX = 64 * KiB;
/**
 * After a reply, the channel polls this long for the next request before it sleeps. Sleeping and waking cost about 100
 * µs, for us and for the calling program, so that program's next request arrives within this time.
 */
export const FUSE_SPIN_MICROSECONDS = 100;
/** The longest that the channel serves requests before it lets timers and other I/O run. */
export const FUSE_TICK_MICROSECONDS = 1500;
/**
 * How long the kernel may cache names and attributes: long enough for the next nightly backup to find them. The kernel
 * learns of every change, so the limit is only a safeguard.
 */
export const FUSE_VALIDITY_SECONDS = 7 * DAY_SECONDS;
/**
 * The kernel's read-ahead: four of its largest READs, so that a blob's disks stay busy while the previous READ is
 * copied.
 */
export const FUSE_READAHEAD_BYTES = 4 * MiB;
/**
 * The most names whose inodes the fuse-native binding caches, at about 150 bytes each. The namespace has its own cache
 * for the rest.
 */
export const NATIVE_PATHS_MAX = 16_384;
/** The size of fuse-native's buffer for libfuse options. The package would truncate a longer string. */
export const NATIVE_OPTION_BYTES_MAX = 1023;
/** fuse-native does not report the end of a mount, so the binding checks for it at this interval. */
export const NATIVE_END_INTERVAL_MS = 500;
/** The interval of that check during an unmount. */
export const NATIVE_END_SOON_MS = 10;
