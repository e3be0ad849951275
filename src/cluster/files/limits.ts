/** The limits of mounts on nodes, with the reasons for their values. */
import { BLOB_BYTES_MAX, KiB, MiB } from '../../base/limits.js';

/** The reads, and separately the changes, that a mount has in flight. */
export const FILE_CALLS_MAX = 32;
/** All calls in flight on one connection. Those that wait for recalls hold no data, and the kernel bounds them. */
export const CONNECTION_CALLS_MAX = 4096;
/** The largest message between a mount and its leader, which is a full batch. */
export const FILE_MESSAGE_BYTES_MAX = BLOB_BYTES_MAX + 256 * KiB;
/** The entries in one answer to a listing. The kernel usually asks for a page, which holds at most 128. */
export const LISTED_ENTRIES_MAX = 128;
/** The files that one mount may have open. Each costs the leader a few hundred bytes. */
export const OPEN_FILES_MAX = 100_000;
/** The files that one call opens again. */
export const REOPENED_FILES_MAX = 1000;
/**
 * How long a call waits for a leader. Few programs repeat a call that has failed, so this is much longer than the wait
 * of an S3 request.
 */
export const LEADER_WAIT_MS = 120_000;

/** The longest time for which a dead host delays a change. */
export const LEASE_MS = 6000;
/** A mount ends its lease this much earlier, because the kernel's timers are coarse and clocks run differently. */
export const LEASE_MARGIN_MS = 500;
/** Each renewal costs a request to etcd. One that is a second late still leaves the lease unbroken. */
export const RENEWAL_MS = 2000;
/** A mount whose renewal has no answer for this long connects again, because TCP may have backed off for minutes. */
export const SILENT_LEADER_MS = 10_000;
/** A silent mount loses its locks after this time. It outlasts a short failure of the network. */
export const SESSION_MS = 30_000;
/** The receipts of a silent mount are kept this long, which is much longer than it repeats a call. */
export const RECEIPTS_MS = 600_000;
/** The slots are used in turn, so a receipt outlives its answer by at least half of them. */
export const RECEIPT_SLOTS = 2 * FILE_CALLS_MAX;
/** The receipts that a leader remembers beyond the slots. The kernel resends at most half as many requests. */
export const RECENT_RECEIPTS_MAX = 2048;

/** The inodes that a leader remembers for one mount, at about 40 bytes each, and how many it recalls beyond that. */
export const LEASED_INODES_MAX = 200_000;
export const EVICTED_INODES = 1000;
/** A mount that leaves more recalls unanswered loses its connection. */
export const RECALLS_MAX = 10_000;
/** The latest changes of inodes that a leader remembers, to find the answers that they have overtaken. */
export const RECENT_CHANGES_MAX = 16_384;
/** The removed directories that a leader remembers, at about 300 bytes each. */
export const REMOVED_DIRECTORIES_MAX = 16_384;
/** The answer to a change brings the new attributes of this many inodes. A rename changes four. */
export const CHANGED_INODES_MAX = 4;
/** The inodes, names and listed entries that a mount caches for each partition, at about 500 bytes each. */
export const CACHED_ITEMS_MAX = 100_000;
/** A larger extended attribute is not cached. */
export const CACHED_VALUE_BYTES_MAX = 1 * KiB;
/** The kernel starts its timer for a reply when it wakes the caller, and in ticks. */
export const KERNEL_DELAY_MS = 100;
/** The notifications about names that are in flight. Each may block a thread, of which those about pages need some. */
export const NAME_NOTIFICATIONS_MAX = 16;

/** The writes to a file that stays open are sent after this time. */
export const BATCH_MS = 1000;
/** A new writer is granted this much room, so that a small file needs no further call. */
export const FIRST_GRANT_BYTES = 1 * MiB;
/** Each further claim of a writer is this many times what it has written, up to two blobs for each direct write. */
export const GRANT_GROWTH = 8;
export const GRANT_BYTES_MAX = 48 * MiB;
/** A mount stops using a grant after this time, so that its batches arrive before the leader takes the room back. */
export const GRANT_USE_MS = 3000;
/** The separate ranges of one batch. One transaction can write them all. */
export const BATCH_RANGES_MAX = 256;
/** Writers wait while a mount has this much unsaved data. */
export const UNSAVED_BYTES_MAX = 64 * MiB;
/** A shorter range passes through the leader, which needs fewer round trips. */
export const DIRECT_RANGE_BYTES_MIN = 512 * KiB;
/** The blobs that a mount writes at a time, and those that may wait for their batches on one connection. */
export const DIRECT_WRITES_MAX = 3;
export const STAGED_BLOBS_MAX = 256;

/** The ranges that one mount may lock in one file, which are one row, and in one partition. */
export const FILE_LOCKS_MAX = 1024;
export const MOUNT_LOCKS_MAX = 65_536;
/** A mount that waits for a lock asks again after this time, in case the leader's notice was lost. */
export const LOCK_RETRY_MS = 1000;
/** After ESTALE, lookups hold their files for this long, which covers the second attempt of the kernel. */
export const RETRY_HOLD_MS = 2000;
/** How often a lookup follows a file that other hosts keep replacing. */
export const HOLD_ATTEMPTS_MAX = 20;
