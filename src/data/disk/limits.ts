/** The limits of disk access, each with the reason for its value. */
import { BLOB_BYTES_MAX, KiB, MiB } from '../../base/limits.js';

/** The largest size of a disk's reserve file, which holds a few log files. A small disk reserves 1/64 of its size. */
export const RESERVE_FILE_BYTES_MAX = 64 * MiB;
/** A disk that timed out is retried after 1 s, 2 s, 4 s and so on up to this, so that a slow disk does not flap. */
export const LATE_RETRY_MS_MAX = 300_000;
/** The retry delay after a timeout returns to 1 s once the disk has stayed online this long. */
export const LATE_STEADY_MS = 600_000;
/**
 * A call that takes longer than this takes its disk offline. A slow disk may need this long to sync UNSYNCED_BYTES_MAX.
 */
export const DISK_STALL_MS = 30_000;
/** How often running calls are checked for stalls. */
export const DISK_STALL_CHECK_MS = 1_000;

/** How often each disk is probed. A disk that was moved, unmounted or brought back is noticed within this time. */
export const DISK_PROBE_INTERVAL_MS = 1_000;
/** The probe interval for an online disk that has had no read and no write for DISK_IDLE_MS. */
export const IDLE_PROBE_INTERVAL_MS = 5_000;
export const DISK_IDLE_MS = 10_000;
/** A disk that failed is retried after 1 s, 2 s, 4 s and so on up to this, so that a dying disk does not flap. */
export const DISK_RETRY_MS_MAX = 30_000;
/**
 * A store that cannot be opened is tried this often, however long the outage lasts. The attempts hold up no read or
 * write.
 */
export const STORE_RETRY_MS = 3000;
/** The retry delay after other failures returns to 1 s once the disk has stayed online this long. */
export const DISK_STEADY_MS = 60_000;
/** A probe that takes longer makes its disk suspect. A disk that is merely busy answers within this time. */
export const DISK_SUSPECT_MS = 2_000;
/** A disk stays suspect for this long after a call on it failed. */
export const DISK_SUSPICION_MS = 10_000;
/** How often the other known directories are searched for absent disks. */
export const DISK_SEARCH_INTERVAL_MS = 5_000;
/** The number of directories that are inspected concurrently. Each uses threads while it is open. */
export const DISK_INSPECTIONS_MAX = 16;

/**
 * How often a store is probed. Each probe is a request that a provider may bill, and failed I/O reveals an outage
 * sooner.
 */
export const STORE_PROBE_INTERVAL_MS = 5_000;
/** The size of a store's trial write. It takes well under a second on a slow uplink. */
export const STORE_TRIAL_BYTES = 64 * KiB;
/**
 * The free space that a store without a nominal size reports. The sum over POOL_DISKS_MAX stores is far more than one
 * pool holds.
 */
export const STORE_FREE_BYTES = 2 ** 45;
/**
 * A store's records are counted again after this time, because a repeated or late request makes the running total
 * drift.
 */
export const STORE_RECOUNT_MS = 86_400_000;
/** The requests that one read of a file or segment has in flight. */
export const STORE_READS_MAX = 16;
/** A large file on a store is split into objects of this size, and its writer holds one of them in memory. */
export const STORE_PART_BYTES = 4 * MiB;
/**
 * A piece of a superblock or lineage file up to this size is kept in the store's catalog, so that reading it needs no
 * request.
 */
export const STORE_INLINE_BYTES_MAX = 64 * KiB;
/** No object of a segment is larger. The largest record is a blob of a 1+m code with its encoding and header. */
export const STORE_RECORD_BYTES_MAX = BLOB_BYTES_MAX + 128 * KiB;
/**
 * The listings of segments that a store caches, at about a page each. Scrub, the search for stranded records and a
 * probe each need one.
 */
export const STORE_LISTINGS_MAX = 8;
/** A cached listing is used for this long. Only a late request or another program can make it wrong. */
export const STORE_LISTING_MS = 10_000;
/** Coding and checksums yield to the event loop after this many bytes, which take about a millisecond. */
export const CODING_SLICE_BYTES = 1 * MiB;
/** A read of a record takes the header and the frames in one request if no more than this lies between them. */
export const RECORD_GAP_BYTES_MAX = 128 * KiB;

/** A probe asks a store whether it takes writes if its last answer is this old. */
export const STORE_SPACE_AGE_MS = 30_000;

/** A smaller record for a store is left to the garbage collector. */
export const POOLED_RECORD_BYTES_MIN = 32 * KiB;
/** The free buffers of one size that are kept for such records while they are in use. Four blobs of 2+1 fit. */
export const RECORD_POOL_BYTES_MAX = 50 * MiB;
/** The headers of records on stores that are kept, at 4 KiB each, so that a read within a record is one request. */
export const KEPT_HEADERS_MAX = 1024;
