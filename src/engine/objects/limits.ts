/** The bounds of buckets, objects and versions, each with the reason for its size. */
import { KiB, MiB } from '../../base/limits.js';

/**
 * The settings of many buckets together. Without these limits, any user who may create buckets could fill the daemon's
 * heap.
 */
export const BUCKET_SETTINGS_CHARS = { ofOwner: 2 * MiB, ofPool: 16 * MiB } as const;
/**
 * A setting up to this size does not count toward BUCKET_SETTINGS_CHARS, so that an owner at the limit cannot prevent
 * `bucket set --private`.
 */
export const SMALL_SETTING_CHARS = 100;
/** The content headers, user metadata and tags of one object. */
export const METADATA_BYTES_MAX = 48 * KiB;
/**
 * The buffers of uploads may always take as much memory as this many full blobs. Beyond their limit, each upload gets
 * an eighth of a blob.
 */
export const DRAFT_BLOBS_IN_MEMORY = 12;
/**
 * An upload bypasses the page cache from the blob with which it reaches this size. It ends with a sync, so the cache
 * only adds a copy.
 */
export const OBJECT_DIRECT_BYTES_MIN = 4 * MiB;
/**
 * A reader of objects holds one piece while its client takes it. Only this many readers get full pieces, and the others
 * small ones.
 */
export const OBJECT_FULL_PIECES_MAX = 48;
export const OBJECT_SMALL_PIECE_BYTES = 64 * KiB;
/** The extents that a reader of an object pins in advance, at about 100 bytes each. As full blobs they cover 64 GiB. */
export const OBJECT_EXTENTS_MAX = 8192;
/** The inline data among those extents. */
export const OBJECT_INLINE_BYTES_MAX = 1 * MiB;
/** The parts that one transaction removes. Each may drop CHANGE_STEP_ROWS extents. */
export const PARTS_REMOVED_AT_A_TIME = 32;
/**
 * The new files in versioned buckets that are remembered as possibly temporary. A file that was forgotten leaves one
 * more version.
 */
export const NEW_FILES_MAX = 16_384;
/**
 * How often a file is copied for one transaction that must keep its version. Each further copy needs a concurrent
 * change of the file.
 */
export const VERSION_COPY_ATTEMPTS_MAX = 64;
/**
 * A key moves from `.s3-keys` this long after the mount has freed its path. A program that replaces a file has reused
 * the name by then.
 */
export const KEY_MOVE_DELAY_MS = 1000;
/**
 * The removed names that wait for a key to move there from `.s3-keys`. After more removals, all escaped keys are tried.
 */
export const FREED_NAMES_MAX = 4096;
/**
 * The most empty directories that are removed with their bucket. They go in one transaction, which holds up all other
 * changes.
 */
export const EMPTY_DIRECTORIES_MAX = 1000;
/** A move and a copy to a replication target look this often whether the other has finished with a key. */
export const FROZEN_POLL_MS = 20;

/** On stores, an object of up to this share of a blob may share its blob with others. */
export const SHARED_OBJECT_SHARE = 1 / 16;
/** The objects in such a blob. One transaction creates the inodes of all. */
export const SHARED_BLOB_OBJECTS_MAX = 32;
/** Objects wait while this many of those blobs are being written, but at most for this time. */
export const SHARED_BLOBS_IN_FLIGHT = 2;
export const SHARED_BLOB_WAIT_MS = 250;
