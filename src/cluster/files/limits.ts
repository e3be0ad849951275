/** The limits of mounts on nodes, with the reasons for their values. */
import { BLOB_BYTES_MAX, KiB, MiB } from '../../base/limits.js';

/** The reads, and separately the changes, that a mount has in flight. */
export const FILE_CALLS_MAX = 32;
/** The largest message between a mount and its leader, which is a full batch. */
export const FILE_MESSAGE_BYTES_MAX = BLOB_BYTES_MAX + 256 * KiB;

/** The longest time for which a dead host delays a change. */
export const LEASE_MS = 6000;
/** Each renewal costs a request to etcd. One that is a second late still leaves the lease unbroken. */
export const RENEWAL_MS = 2000;
/** The slots are used in turn, so a receipt outlives its answer by at least half of them. */
export const RECEIPT_SLOTS = 2 * FILE_CALLS_MAX;

/** The inodes, names and listed entries that a mount caches for each partition, at about 500 bytes each. */
export const CACHED_ITEMS_MAX = 100_000;
/** The kernel starts its timer for a reply when it wakes the caller, and in ticks. */
export const KERNEL_DELAY_MS = 100;

/** A new writer is granted this much room, so that a small file needs no further call. */
export const FIRST_GRANT_BYTES = 1 * MiB;
/** Each further claim of a writer is this many times what it has written, up to two blobs for each direct write. */
export const GRANT_GROWTH = 8;
export const GRANT_BYTES_MAX = 48 * MiB;
/** Writers wait while a mount has this much unsaved data. */
export const UNSAVED_BYTES_MAX = 64 * MiB;
/** The blobs that a mount writes at a time, and those that may wait for their batches on one connection. */
export const DIRECT_WRITES_MAX = 3;
export const STAGED_BLOBS_MAX = 256;

/** After ESTALE, lookups hold their files for this long, which covers the second attempt of the kernel. */
export const RETRY_HOLD_MS = 2000;
