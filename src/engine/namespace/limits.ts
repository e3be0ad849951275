/** The bounds of the namespace, each with the reason for its size. */
import { KiB, MiB } from '../../base/limits.js';

/**
 * A blob of this size bypasses the disks' page cache, so that the disks work while the writer continues. Cached data
 * reaches them only with the next sync.
 */
export const DIRECT_WRITE_BYTES_MIN = 1 * MiB;

/** Hard links of one file, as in ext4. */
export const LINKS_MAX = 65_000;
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
/**
 * A window keeps up to this many dirty bytes as separate pieces. Beyond that it gets one buffer for the whole window.
 */
export const WINDOW_PIECES_BYTES_MAX = 1 * MiB;
/** The size of a file. Offsets, sizes and their sums stay exact in a double. */
export const FILE_BYTES_MAX = 2 ** 52;
/** A writer that empties a file keeps room for this much new content. A larger claim would withhold freed space. */
export const REPLACEMENT_BYTES_MAX = 1 * MiB;
/** The extents fetched at once for a reader. In a file of full blobs they cover 512 MiB. */
export const EXTENT_RANGE_ROWS = 64;
/** Inline extents up to this size are never packed, because the row that points into a pack would cost as much. */
export const PACK_EXTENT_BYTES_MIN = 512;
/** The size of a pack: large enough for the disks' sequential rate, and small enough to read in one piece. */
export const PACK_BYTES_MAX = 1 * MiB;
/** The extents in one pack. */
export const PACK_EXTENTS_MAX = 2048;
/**
 * Sparse blobs are ordered in this many ranks. A blob is not repacked to gain less than one rank's share of its space.
 */
export const REPACK_RANKS = 32;
/** The repacker keeps this share of a pool free, or this share of its free and reclaimable space if that is less. */
export const FREE_SHARE_OF_POOL = 0.1;
export const FREE_SHARE_OF_UNUSED = 0.25;
/**
 * A window is defragmented if it has this many extents, small ones on average, and the result has FRAGMENTS_PER_RUN_MIN
 * times fewer.
 */
export const FRAGMENTS_MIN = 16;
export const FRAGMENTS_PER_RUN_MIN = 4;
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
/** Another node reads an extent of at least this size by itself. Smaller ones would each cost it two round trips. */
export const LOCATED_BYTES_MIN = 128 * KiB;

/**
 * The snapshots of a pool. All rows stay in memory, and a read of the oldest may have to look at the saved ranges of
 * each.
 */
export const SNAPSHOTS_MAX = 4096;

/** The longest default retention, as in Amazon S3. */
export const DEFAULT_RETENTION_MAX = { days: 36_500, years: 100 } as const;

/**
 * The inodes of which it is remembered whether they lie in a mirror. Any other costs a read for each directory above
 * it.
 */
export const MIRROR_MEMBERS_MAX = 16_384;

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
