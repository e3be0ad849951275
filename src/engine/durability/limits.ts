/** The bounds of scrub, heal, check and the other background services, each with the reason for its size. */
import { KiB, MiB } from '../../base/limits.js';

/**
 * Compaction merges the small segments of a disk that has more than this many, until half as many remain. A start has
 * to open each.
 */
export const SMALL_SEGMENTS_MAX = 64;
/** How often compaction searches for nearly empty segments. */
export const COMPACT_INTERVAL_MS = 10_000;
/** The segments on each disk that one round scans to learn how much of them is live. */
export const COMPACT_SURVEYS_MAX = 16;
/** The most data that one round moves. */
export const COMPACT_BYTES_MAX = 64 * MiB;

/** The most segments that one run of `ostraka compact` empties. At their full size they hold 64 TiB. */
export const COMPACT_JOB_SEGMENTS_MAX = 65_536;

/**
 * The first delay before the collector retries space that a disk refused to free. A retry costs one call for each
 * shard.
 */
export const COLLECT_RETRY_MS_MIN = 1_000;
/** The delay doubles with each failure, up to this. */
export const COLLECT_RETRY_MS_MAX = 300_000;
/** The most rows that wait for such a retry. One more ends the collector's round, and a later round tries again. */
export const COLLECT_WAITING_MAX = 4096;
/**
 * A pool counts as in use for this long after its last request. This is longer than the pauses in one program's work.
 */
export const PACE_IDLE_MS = 200;
/** How often a sleeping job checks whether the pool is idle again. */
export const PACE_SLEEP_MS = 50;
/** Shorter pauses are added up, because a timer would stretch each to a millisecond or more. */
export const PACE_SLEEP_MS_MIN = 2;
/**
 * Up to this load, a job runs at full speed. A player or a light reader stays near it, although its requests wait
 * behind the job.
 */
export const PACE_LIGHT_LOAD = 0.3;
/** From this load on, the users want all that the pool can do, and a job takes only its least share of the time. */
export const PACE_HEAVY_LOAD = 0.8;
/** A scrub must end within this time if the pool has no schedule. */
export const SCRUB_DAYS_USUAL = 30;
/**
 * The least share of the time that scrub, rebalance and any job with low priority get in a busy pool. It leaves the
 * 99th percentile of latency unchanged.
 */
export const PACE_SHARE = 0.01;
/**
 * The least share of the time for heal and drain, which restore or keep redundancy. Blobs with no redundancy left are
 * rebuilt at full speed.
 */
export const HEAL_SHARE = 0.5;
/** The least share of the time for compaction, which only gains space. */
export const COMPACT_SHARE = 0.2;
/**
 * The least share of the time for a conversion, and for a deduplication that the operator starts. They may have to read
 * a whole pool that is never idle.
 */
export const CONVERT_SHARE = 0.1;
/**
 * A conversion ends after this many passes without progress. The second converts the blobs whose extents changed during
 * the first.
 */
export const CONVERT_IDLE_PASSES_MAX = 2;
/**
 * A rebuild starts a background flush when this much is unsynced, and waits only if the previous flush is still
 * running. A crash therefore loses about a second of a rotating disk's work, and the disks stay busy.
 */
export const REBUILT_UNSYNCED_BYTES_MAX = 192 * MiB;
/**
 * The most passes of one drain. The second finds blobs that had no row yet during the first; only failed moves need
 * more.
 */
export const DRAIN_PASSES_MAX = 8;
/**
 * How long a drain that has moved everything waits for the collector, which readers may keep from freeing the old
 * places.
 */
export const DRAIN_SETTLE_MS = 60_000;
/**
 * Disks whose levels differ by at most this much count as balanced. A smaller difference is not worth moving data for.
 */
export const REBALANCE_TOLERANCE = 0.05;
/** The most passes of one rebalance over all blobs. The first does nearly all of the work. */
export const REBALANCE_PASSES_MAX = 4;
/** The disks that scrub reads concurrently. Verification keeps up with about this many rotating ones. */
export const SCRUB_DISKS_IN_FLIGHT_MAX = 12;
/**
 * The size of one page of the bitmap in which scrub marks the blobs that it saw on a disk. A page covers 2,048
 * consecutive blobs.
 */
export const SCRUB_PAGE_BYTES = 256;
/** The most pages for one disk: 8 million blobs in 1 MiB. Scrub rereads the record headers of blobs that do not fit. */
export const SCRUB_PAGES_MAX = 4096;
/**
 * The most records without a row that wait to be checked again. When the list is full, scrub settles it before it
 * continues.
 */
export const SCRUB_DOUBTS_MAX = 1024;
/** How long scrub waits before it checks those records again. By then a blob that was being written has its row. */
export const SCRUB_SETTLE_MS = 5000;
/**
 * The highest disk speed that scrub assumes when it paces itself, because read-ahead hides the real cost of a record.
 */
export const SCRUB_BYTES_PER_MS = 200 * KiB;
/** The blob rows that one step of a pass over all blobs reads. They take a millisecond or two of the event loop. */
export const SURVEY_ROWS = 256;
/**
 * The most rounds of rebuilding and counting in one heal. A round follows only if the previous one found or changed
 * something.
 */
export const HEAL_ROUNDS_MAX = 16;
/** The rows or records of blobs that are examined in one step. */
export const COLLECT_BLOBS_MAX = 64;
/** The free rows that the collector processes before it searches for more. With large blobs they cover several GiB. */
export const COLLECT_FOUND_MAX = 1024;
/** The blobs that the collector frees concurrently. */
export const COLLECT_FREES_MAX = 16;

/** The inodes whose links check counts in one pass over all names. Each takes nine bytes of memory. */
export const CHECK_INODES_MAX = 512 * KiB;
/** The blobs whose references check counts in one pass over all extents. Each takes twenty bytes of memory. */
export const CHECK_BLOBS_MAX = 128 * KiB;
/** The most findings that check keeps, shows and repairs in one round. Further findings are only counted. */
export const CHECK_FINDINGS_MAX = 2000;
/**
 * After this many rounds, a repair continues only while the number of findings falls. A repair that causes new findings
 * needs two or three.
 */
export const CHECK_ROUNDS_MAX = 16;

/** The size of one read of an index backup. */
export const BACKUP_READ_BYTES = 1 * MiB;
/**
 * The blobs that are rebuilt or moved concurrently in an idle pool. Small blobs need this many to keep the disks busy.
 */
export const REBUILDS_IN_FLIGHT_MAX = 16;

/**
 * A partition's leader searches this many segments at the end of an epoch on each store: writes may outlast the start
 * of the next one.
 */
export const SEARCHED_LAST_SEGMENTS = 2;
/**
 * The interval at which a partition's leader searches all segments for stranded records, which costs a request for each
 * record.
 */
export const FULL_SEARCH_SECONDS = 7 * 86_400;
/** The least time from a failover, or from the last attempt, to a search of all segments. */
export const FULL_SEARCH_DELAY_MS = 3_600_000;
