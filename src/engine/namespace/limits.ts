/** The bounds of the namespace, each with the reason for its size. */
import { KiB, MiB } from '../../base/limits.js';

/** A write of at most this size does not wait for memory behind larger writes. */
export const BUDGET_SMALL_BYTES_MAX = 64 * KiB;
/**
 * How far small writes may exceed the memory budget: by this much, or by a quarter if that is less, not counting the
 * data of waiting writers.
 */
export const BUDGET_SMALL_OVERDRAFT_BYTES_MAX = 4 * MiB;
/** Large writes wait while this much is being stored, however large the budget is. A `close` queues behind it. */
export const BUDGET_LEAVING_BYTES_MAX = 96 * MiB;
/**
 * While several files are written, each is stored in sequences of this many windows. One commit interval seldom
 * collects more.
 */
export const WRITE_SEQUENCE_WINDOWS = 6;
/**
 * The windows of all files that may be held while the disks run out of work. Without this bound, files that grow at the
 * same rate would all be due at once, and the disks would be idle until then.
 */
export const WRITE_HELD_WINDOWS_MAX = 3;
/**
 * A blob of this size bypasses the disks' page cache, so that the disks work while the writer continues. Cached data
 * reaches them only with the next sync.
 */
export const DIRECT_WRITE_BYTES_MIN = 1 * MiB;
/**
 * The longest time for which the `fsync` of a large write waits for other large writes. Six rotating disks need that
 * long for the windows that eight writers hold.
 */
export const SYNC_GATHER_MS_MAX = 500;
/** The inode rows, and separately the name rows, that are cached in decoded form. */
export const INODE_CACHE_MAX = 8_192;
/** The hash slots (4 bytes each, at least two for each name) and the directories that `KnownNames` keeps. */
export const KNOWN_NAMES_SLOTS_MAX = 1_048_576;
export const KNOWN_DIRECTORIES_MAX = 8_192;

/** Hard links of one file, as in ext4. */
export const LINKS_MAX = 65_000;
/** The total size of the names of one inode's extended attributes (XATTR_LIST_MAX). */
export const XATTR_LIST_BYTES_MAX = 64 * KiB;
/**
 * The total size of one inode's extended attributes, with XATTR_ROW_BYTES added for each. It bounds listing and
 * removing them.
 */
export const XATTRS_BYTES_MAX = 2 * MiB;
export const XATTR_ROW_BYTES = 1 * KiB;

/**
 * The directory quotas of a pool, and likewise its owner quotas. All rows stay in memory, at about 200 bytes each, and
 * are scanned when a quota is set or cleared.
 */
export const QUOTAS_MAX = 10_000;
/** The rows of this many quotas of users fit into one entry of the log. */
export const RECOUNTED_QUOTAS_MAX = 2000;
/** The inodes that one rename may move between quotas. This keeps its transaction about as large as others. */
export const QUOTA_MOVE_INODES_MAX = 256;
/** A commit yields after this many extents. Each costs one index read and up to three rows. */
export const YIELD_EXTENTS = 64;
/** The extents that SEEK_DATA and SEEK_HOLE read first. */
export const SEEK_ROWS = 4;
/** A write buffer with more separate ranges is committed early. This bounds its map and the rows of one commit. */
export const WRITE_BUFFER_RANGES_MAX = 4096;
/**
 * A window keeps up to this many dirty bytes as separate pieces. Beyond that it gets one buffer for the whole window.
 */
export const WINDOW_PIECES_BYTES_MAX = 1 * MiB;
/** The most separate pieces that a window keeps. Beyond that it gets one buffer for the whole window. */
export const WINDOW_PIECES_MAX = 64;
/** The concurrent commits caused by memory or time, and those of each pool-wide sync. Each may hold a gather buffer. */
export const COMMITS_IN_FLIGHT_MAX = 4;
/** The size of a file. Offsets, sizes and their sums stay exact in a double. */
export const FILE_BYTES_MAX = 2 ** 52;
/** A batch of writes that is dated further from our clock gets our time, so that a wrong clock misdates no file. */
export const BATCH_SKEW_SECONDS = 30;
/** What one range of a write buffer adds to the log: its extent, the rest of one that it splits, and their usage. */
export const RANGE_INDEX_BYTES = 256;
/** A writer that empties a file keeps room for this much new content. A larger claim would withhold freed space. */
export const REPLACEMENT_BYTES_MAX = 1 * MiB;
/** Empty files may take the overwrites' share of the reserve, except for this much. */
export const OVERWRITE_ROOM_KEPT_BYTES = 2 * REPLACEMENT_BYTES_MAX;
/**
 * Pages of mappings may exceed a quota by this much. It is four times what the kernel keeps dirty for root's mounts.
 */
export const MAPPING_QUOTA_RESERVE_BYTES = 64 * MiB;
/** The files that have a preallocation. Each takes about 300 bytes of memory. */
export const PREALLOCATIONS_MAX = 100_000;
/**
 * The extents that are read ahead for a new sequential reader, and how many more each full extent that it reads allows.
 */
export const READ_AHEAD_FIRST_EXTENTS = 2;
export const READ_AHEAD_GROWTH = 3;
/**
 * The reads ahead that the disks of a class have at a time. With a 4+2 code, six consecutive blobs load six disks
 * evenly.
 */
export const READ_AHEAD_IN_FLIGHT_MAX = 6;
/**
 * The most extents that are read ahead in one sequence. A rotating disk then spends a tenth of its time on the seek
 * before it.
 */
export const READ_RUN_EXTENTS_MAX = 8;
/** A sequence takes at most this share of the cache's remaining room, so each further reader gets a shorter one. */
export const READ_AHEAD_ROOM_SHARE = 1 / 8;
/**
 * The units that stay cached after their readers have finished them. The kernel may ask for a skipped page megabytes
 * later.
 */
export const READ_FINISHED_UNITS_MAX = 4;
/** When several files of a pack are read, the pack is fetched in granules of this size, which is one disk's share. */
export const READ_GRANULE_BYTES = 256 * KiB;
/**
 * A read this far from the end of the previous one still counts as sequential, because the kernel's read-ahead arrives
 * out of order.
 */
export const READ_SEQUENTIAL_SLACK_BYTES = 2 * MiB;
/** The size of the cache of extent lists. Inline data counts in full. */
export const EXTENT_CACHE_BYTES_MAX = 4 * MiB;
/** The extents fetched at once for a reader. In a file of full blobs they cover 512 MiB. */
export const EXTENT_RANGE_ROWS = 64;
/** The locations that are cached in decoded form, at about 500 bytes each, or twice as much with a chunk table. */
export const LOCATION_CACHE_MAX = 4096;
/** Inline extents up to this size are never packed, because the row that points into a pack would cost as much. */
export const PACK_EXTENT_BYTES_MIN = 512;
/** The size of a pack: large enough for the disks' sequential rate, and small enough to read in one piece. */
export const PACK_BYTES_MAX = 1 * MiB;
/** The extents in one pack. */
export const PACK_EXTENTS_MAX = 2048;
/** After this many packs the packer checks what else it has to do. */
export const PACKS_AT_A_TIME_MAX = 256;
/** The extents of one file that are packed at a time. */
export const PACK_FILE_EXTENTS_MAX = 256;
/**
 * The small extents of large files whose offsets are remembered, at about 50 bytes each: in total, and for one file.
 */
export const SMALL_EXTENTS_MAX = 65_536;
export const SMALL_EXTENTS_PER_FILE_MAX = 16_384;
/** The packer starts when this much data waits, or when nothing was written for PACK_IDLE_MS. */
export const PACK_WAITING_BYTES_MIN = 2 * MiB;
export const PACK_IDLE_MS = 2000;
/**
 * While disks are offline, a new blob has too few shards. Small data then stays in the index, of which every voter has
 * a copy, until the disks return. Once this much has accumulated, further small data is stored like large data.
 */
export const UNPACKED_BYTES_MAX = 256 * MiB;
/**
 * The content of small files that stays in memory between commit and packing, so that the packer need not read it from
 * the index.
 */
export const FRESH_BYTES_MAX = 4 * MiB;
/**
 * Sparse blobs are ordered in this many ranks. A blob is not repacked to gain less than one rank's share of its space.
 */
export const REPACK_RANKS = 32;
/** Little used data is collected until each shard has this size. Its header and padding then take at most 1.6 %. */
export const REPACKED_SHARD_BYTES_MIN = 512 * KiB;
/**
 * The sparse blobs that are examined for one new blob, and the unreadable ones that are remembered. Only damage
 * exhausts it.
 */
export const REPACK_EXAMINED_MAX = 65_536;
/** How often the repacker looks for the extents of a blob that keep changing while it moves them. */
export const REPACK_PASSES_MAX = 8;
/** An unreadable blob is examined again after this time. */
export const REPACK_RETRY_MS = 60_000;
/** The repacker keeps this share of a pool free, or this share of its free and reclaimable space if that is less. */
export const FREE_SHARE_OF_POOL = 0.1;
export const FREE_SHARE_OF_UNUSED = 0.25;
/**
 * The repacker compares the free space with its target this soon after a change, and also at the interval below,
 * because other programs use space too.
 */
export const RECLAIM_DELAY_MS = 200;
export const RECLAIM_POLL_MS = 60_000;
/** After the repacker has examined the sparse blobs in vain, it does not do so again for this long. */
export const RECLAIM_REST_MS = 5000;
/**
 * A batch of rewrites takes this many times as long as the index backup that frees its old blobs, if there is room for
 * that.
 */
export const RELEASE_TIME_FACTOR = 2;
/**
 * The meter starts this long after a change, so that a blob that changes often is measured once. It takes this share of
 * the time.
 */
export const MEASURE_DELAY_MS = 1000;
export const MEASURE_SHARE = 0.2;
/** The blobs that the usage meter measures between two pauses. Each takes up to a few milliseconds. */
export const MEASURE_STEP_BLOBS = 8;
/**
 * Blobs that several partitions use are measured again at this interval, and at the shorter one while writes find no
 * room.
 */
export const SHARED_MEASURE_INTERVAL_MS = 24 * 3_600_000;
export const SHARED_MEASURE_URGENT_MS = 60_000;
/** The time between two passes that defragment files and repack the blobs that are at most half in use. */
export const REPACK_INTERVAL_MS = 300_000;
/** The time between two passes that defragment and repack, while small writes never pause, as with a database. */
export const REPACK_BUSY_INTERVAL_MS = 1_800_000;
/**
 * A window is defragmented if it has this many extents, small ones on average, and the result has FRAGMENTS_PER_RUN_MIN
 * times fewer.
 */
export const FRAGMENTS_MIN = 16;
export const FRAGMENTS_PER_RUN_MIN = 4;
/**
 * The most that one pass defragments, in bytes and as a share of the free and reclaimable space. The old blobs are
 * freed only later.
 */
export const DEFRAGMENTED_BYTES_MAX = 1024 * MiB;
export const DEFRAGMENTED_FREE_SHARE = 0.25;
/** Data that shares more than this fraction with copies of the file is not defragmented. */
export const SHARED_BYTES_SHARE = 0.25;
/** The extents that the defragmenter reads concurrently. */
export const REPACK_READS_MAX = 16;
/** The pause between two steps of the defragmenter. A step takes a few milliseconds. */
export const REPACK_PAUSE_MS = 5;
/** The inodes for which the total size of the extended attributes is cached. */
export const XATTR_TOTALS_MAX = 1024;
/**
 * Unused cache entries are evicted after this time. With the read-ahead of the kernel, a reader of 1 MiB/s asks every
 * four seconds.
 */
export const READ_CACHE_REST_MS = 10_000;
/** No path can create directories this deep (PATH_MAX). The limit bounds a walk to the root. */
export const DIRECTORY_DEPTH_MAX = 65_536;

/** The buckets of a pool, as in Amazon S3. All rows stay in memory. */
export const BUCKETS_MAX = 10_000;
/** The size of a bucket's row. It has room for the CORS rules and tags that Amazon S3 allows. */
export const BUCKET_SETTINGS_BYTES_MAX = 160 * KiB;
/** All accounts stay in memory, and a request evaluates every policy of its user and of the user's groups. */
export const ACCOUNT_LIMITS = {
  users: 10_000,
  /** Users, and the reserved names of deleted users. */
  userNames: 100_000,
  keys: 10_000,
  groups: 1000,
  roles: 1000,
  policies: 1000,
  policyBytes: 20 * KiB,
  allPolicyBytes: 2 * MiB,
  /** As in IAM. */
  trustPolicyBytes: 4 * KiB,
  /**
   * The most identity providers. All of them fit one answer on the control socket. The settings include a CA's
   * certificates.
   */
  providers: 20,
  providerBytes: 32 * KiB,
  allKeyPolicyBytes: 4 * MiB,
  /** The policies of one user, group or role. This and the next are the defaults of IAM. */
  attachedPolicies: 10,
  groupsOfUser: 10,
  /** The last three bound the transaction that deletes a user, which rewrites each role that trusts it. */
  keysOfUser: 100,
  trustedByRole: 50,
  rolesOfUser: 50,
} as const;
/** The range and the default of a role's longest session. STS issues no shorter or longer one. */
export const ROLE_SESSION_SECONDS = { min: 900, default: 3600, max: 12 * 3600 } as const;
/** The uploads that collect blobs at one time. More get EAGAIN. */
export const DRAFTS_MAX = 256;
/** The reads that one range of an object has in flight when it bypasses the cache. Each may be a whole blob. */
export const DIRECT_READS_MAX = 8;
/** The mounts on the nodes of a cluster have this long to open their files again on a new leader. */
export const REOPEN_MS = 30_000;
/** Another node reads an extent of at least this size by itself. Smaller ones would each cost it two round trips. */
export const LOCATED_BYTES_MIN = 128 * KiB;

/**
 * The snapshots of a pool. All rows stay in memory, and a read of the oldest may have to look at the saved ranges of
 * each.
 */
export const SNAPSHOTS_MAX = 4096;
/**
 * The earlier sizes of files that are remembered with the snapshots that show them. They take up to 20 MiB, and suffice
 * for 250 files that change in each of 1,000 snapshots.
 */
export const CACHED_VIEWS_MAX = 256 * 1024;
/** The directories for which it is remembered which snapshots leave their entries out. */
export const VIEWED_DIRECTORIES_MAX = 4096;
/**
 * The directories that are remembered to hold no locked file with several names, between the search for one and their
 * renames.
 */
export const SEARCHED_DIRECTORIES_MAX = 1024;

/** The longest default retention, as in Amazon S3. */
export const DEFAULT_RETENTION_MAX = { days: 36_500, years: 100 } as const;

/**
 * The inodes of which it is remembered whether they lie in a mirror. Any other costs a read for each directory above
 * it.
 */
export const MIRROR_MEMBERS_MAX = 16_384;
/**
 * An S3 request waits this long for a changing mirror, which is enough for most changes and below the timeouts of
 * clients.
 */
export const MIRROR_WAIT_MS = 5000;
export const MIRROR_POLL_MS = 50;

/** The storage classes of a pool. The free space of each is computed every second while data is written. */
export const CLASSES_MAX = 32;
/** The blobs of one batch of a conversion, and their extents at about 400 bytes each. */
export const CONVERT_BLOBS_MAX = 8192;
export const CONVERT_EXTENTS_MAX = 32_768;
/** The extents that a conversion reads at a time. Inline ones have up to 128 KiB each. */
export const CONVERT_SCAN_ROWS = 128;

/**
 * Deduplication divides a full blob into this many chunks, of 1 MiB each. Smaller ones would fragment files and enlarge
 * the table.
 */
export const DEDUP_CHUNKS_PER_BLOB = 8;
/**
 * A blob with this many references gains no more, so that a repack or a conversion can hold all its extents in memory.
 */
export const DEDUP_REFERENCES_MAX = CONVERT_EXTENTS_MAX - 2 * PACK_EXTENTS_MAX;

/** The lost loans that are handled at a time, in one transaction. More appear when these are repaired or given up. */
export const LOST_LOANS_MAX = 1000;

/** The most lost blobs whose files are named. A longer list would be of no use. */
export const LOST_BLOBS_MAX = 1024 * KiB;

/** The unit in which statfs(2) reports space. It is the size of a page, and of a block of ext4. */
export const STATFS_BLOCK_BYTES = 4096;
