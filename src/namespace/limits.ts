/** The bounds of the namespace, each with the reason for its size. */
import { KiB, MiB } from '../base/limits.js';

/** Whoever brings at most this much at one time does not wait for memory behind those who bring more … */
export const BUDGET_SMALL_BYTES_MAX = 64 * KiB;
/** … but may overdraw it by this, at most by a quarter, beside what those who wait brought. */
export const BUDGET_SMALL_OVERDRAFT_BYTES_MAX = 4 * MiB;
/** Rows of the index cached as objects (inodes, names). */
export const INODE_CACHE_MAX = 8_192;
/** Names of new directories that are known, two slots of 4 bytes or more for each; and of how many directories. */
export const KNOWN_NAMES_SLOTS_MAX = 1_048_576;
export const KNOWN_DIRECTORIES_MAX = 8_192;

/** Hard links of one file, as in ext4. */
export const LINKS_MAX = 65_000;
/** Names of all extended attributes of one inode together (XATTR_LIST_MAX). */
export const XATTR_LIST_BYTES_MAX = 64 * KiB;
/** All extended attributes of one inode together, each counted with XATTR_ROW_BYTES besides: what listing and removing them may take at a time. */
export const XATTRS_BYTES_MAX = 2 * MiB;
export const XATTR_ROW_BYTES = 1 * KiB;

/** Quotas of a pool: their rows are all in memory, some 200 bytes each, and looked through when one is set or taken away. */
export const QUOTAS_MAX = 10_000;
/** Inodes that a rename takes from one quota to another: about as many rows as other transactions have. */
export const QUOTA_MOVE_INODES_MAX = 256;
/** Extents that a commit puts before others have their turn: each takes a look at the index, and up to three rows. */
export const YIELD_EXTENTS = 64;
/** Extents that SEEK_DATA and SEEK_HOLE look at first. */
export const SEEK_ROWS = 4;
/** Separate dirty ranges of one upload before it is committed early: bounds the map and the rows of one commit. */
export const WRITE_BUFFER_RANGES_MAX = 4096;
/** Dirty bytes of one window that are kept as separate pieces; more, and the window gets one buffer for all of it. */
export const WINDOW_PIECES_BYTES_MAX = 1 * MiB;
/** … and so many pieces. */
export const WINDOW_PIECES_MAX = 64;
/** Uploads that are committed at one time because of memory or time, and as many by each sync of the whole pool; each may hold a buffer for gathering. */
export const COMMITS_IN_FLIGHT_MAX = 4;
/** Length of a file: offsets and lengths stay exact in a double, with room for sums. */
export const FILE_BYTES_MAX = 2 ** 52;
/** The kernel's clock for files is at most a tick ahead of ours; what is further ahead is no clock. */
export const FILE_CLOCK_AHEAD_SECONDS = 1;
/** Files whose ctime the kernel told last. What it flushes late it has read milliseconds before. */
export const TOLD_CTIMES_MAX = 1024;
/** Extents that a sequential reader has: the one that it is in, and those that are fetched ahead of it, which keep all disks busy. */
export const READ_AHEAD_EXTENTS = 3;
/** A pack is read in pieces of this when several files of it are wanted: one disk's part of it. */
export const READ_GRANULE_BYTES = 256 * KiB;
/** A read this far from where the last one ended still counts as sequential: the kernel's read-ahead comes out of order. */
export const READ_SEQUENTIAL_SLACK_BYTES = 2 * MiB;
/** Manifests (stretches of them) kept for readers; inline data counts in full. */
export const EXTENT_CACHE_BYTES_MAX = 4 * MiB;
/** Extents fetched at once for a reader: 512 MiB ahead in a file of whole blobs. */
export const EXTENT_RANGE_ROWS = 64;
/** Locations kept decoded, about 500 bytes each. */
export const LOCATION_CACHE_MAX = 4096;
/** Inline extents up to this stay rows for good: their place in a pack would cost as much. */
export const PACK_EXTENT_BYTES_MIN = 512;
/** A pack's content: enough for the disks' sequential rate, small enough to be read whole. */
export const PACK_BYTES_MAX = 1 * MiB;
/** Extents that go into one pack. */
export const PACK_EXTENTS_MAX = 2048;
/** Then the packer looks at what else there is to do. */
export const PACKS_AT_A_TIME_MAX = 256;
/** One file is not packed beyond this many extents at a time. */
export const PACK_FILE_EXTENTS_MAX = 256;
/** Small extents of large files whose places are known without looking, some 50 bytes each. */
export const SMALL_EXTENTS_MAX = 65_536;
export const SMALL_EXTENTS_PER_FILE_MAX = 16_384;
/** The packer begins when so much waits, or when nothing was written for PACK_IDLE_MS. */
export const PACK_WAITING_BYTES_MIN = 2 * MiB;
export const PACK_IDLE_MS = 2000;
/**
 * While disks are out a new blob has fewer shards than it should: small data, of which every voter has all, stays in the index until they are back, or until
 * so much of it waits.
 */
export const PACK_LACKING_BYTES_MIN = 256 * MiB;
/** Content of small files that are remembered from their commit until they are packed, so that they need not be looked for. */
export const FRESH_BYTES_MAX = 4 * MiB;
/** Packs of which less than this is referred to are packed anew. */
export const REPACK_LIVE_SHARE = 0.5;
/** Packs that are counted at one time, about 200 bytes each; more than lie between two neighbours of one pack. */
export const REPACK_BLOBS_MAX = 4096;
/** A look over all extents for such packs is worth it when so many extents, or one in a hundred files, went from blobs that others still refer to. */
export const REPACK_DROPS_MIN = 256;
export const REPACK_DROPS_SHARE = 0.01;
/** … and not more often than this; nor sooner after a start, where nobody knows what went before. */
export const REPACK_INTERVAL_MS = 300_000;
/** … and while small writes come in all the time, a database's say. */
export const REPACK_BUSY_INTERVAL_MS = 1_800_000;
/** A stretch of a file in so many extents or more, small ones on average, is put together; it must come to so many times fewer pieces by that. */
export const FRAGMENTS_MIN = 16;
export const FRAGMENTS_PER_RUN_MIN = 4;
/** Bytes that one such look puts together, at most; and of the free space, since what was there before goes only when nothing refers to it any more. */
export const DEFRAGMENTED_BYTES_MAX = 1024 * MiB;
export const DEFRAGMENTED_FREE_SHARE = 0.25;
/** Blobs of one file that are counted at a time, about 150 bytes each. */
export const FRAGMENTED_BLOBS_MAX = 32_768;
/** What shares more than this with copies of the file is left alone. */
export const SHARED_BYTES_SHARE = 0.25;
/** Extents that are read at a time. */
export const REPACK_READS_MAX = 16;
/** Pause between two steps of that look: a few milliseconds of work each. */
export const REPACK_PAUSE_MS = 5;
