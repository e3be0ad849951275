/** The bounds of scrub, heal, check and the other background services, each with the reason for its size. */
import { KiB, MiB } from '../base/limits.js';

/** Small segments on a disk beyond which some are made one; half of them stay. Bounds what a start has to open. */
export const SMALL_SEGMENTS_MAX = 64;
/** How often a look is taken for segments that are nearly empty, how many of them are looked into on each disk, and what is moved then at most. */
export const COMPACT_INTERVAL_MS = 10_000;
export const COMPACT_SURVEYS_MAX = 16;
export const COMPACT_BYTES_MAX = 64 * MiB;

/** Space that a disk did not give back is asked for again after so long, then twice that … up to the other: a call for each shard. */
export const COLLECT_RETRY_MS_MIN = 1_000;
export const COLLECT_RETRY_MS_MAX = 300_000;
/** Blobs that wait for that. More stop the collector's round, which tries again by itself. */
export const COLLECT_WAITING_MAX = 4096;
/** A pool counts as used so long after the last request ended: longer than the pauses within one program's work. */
export const PACE_IDLE_MS = 200;
/** A background job that gives way looks this often whether the pool is idle again. */
export const PACE_SLEEP_MS = 50;
/** The part of the time that scrub, drain and rebalance take while the pool is used: p99 of everybody else stays what it is (durability/jobs/pace.ts). */
export const PACE_SHARE = 0.01;
/** … and heal, which closes a gap in the protection. Blobs with no redundancy left at all are rebuilt at full speed. */
export const HEAL_SHARE = 0.2;
/** A flush begins past this, while rebuilding goes on; past this once more it waits. So a crash costs little, and disks never stand still. */
export const REBUILT_UNSYNCED_BYTES_MAX = 64 * MiB;
/** Walks of one drain over all blobs: the second finds what was on its way to the index in the first; more only where moves failed. */
export const DRAIN_PASSES_MAX = 8;
/** A drain that has moved everything waits so long for the collector: readers may hold on to old places. */
export const DRAIN_SETTLE_MS = 60_000;
/** Levels of disks that differ by no more are even: less is not worth moving data for. */
export const REBALANCE_TOLERANCE = 0.05;
/** Walks of one rebalance over all blobs. The first does nearly all of it. */
export const REBALANCE_PASSES_MAX = 4;
/** Disks that scrub reads at one time: disks are independent, and verification keeps up with about so many. */
export const SCRUB_DISKS_IN_FLIGHT_MAX = 4;
/** Scrub remembers which blobs it saw on a disk in bitmaps of so many bytes (2,048 blobs made one after the other) … */
export const SCRUB_PAGE_BYTES = 256;
/** … and so many of them for each disk under way: 8 million blobs in 2 MiB. Beyond that it looks at records once more instead. */
export const SCRUB_PAGES_MAX = 4096;
/** Records without a row that wait for a second look: they may be of blobs that are being written. More are counted at once. */
export const SCRUB_DOUBTS_MAX = 1024;
/** … after so long, by which a blob that was being written has its row. */
export const SCRUB_SETTLE_MS = 5000;
/** What scrub takes a record to cost its disk at least, when it gives way: reads ahead hide it. */
export const SCRUB_BYTES_PER_MS = 200 * KiB;
/** Rows of blobs that one step of a walk over all of them reads: a millisecond or two of the event loop. */
export const SURVEY_ROWS = 256;
/** Heal looks at all blobs and rebuilds so often in one run: each time something new was found. */
export const HEAL_ROUNDS_MAX = 16;
/** Rows or records of blobs that are looked at in one step. */
export const COLLECT_BLOBS_MAX = 64;
/** Blobs whose space the collector gives back before it looks for more: 4 GiB of large ones … */
export const COLLECT_FOUND_MAX = 1024;
/** … and of those at one time. */
export const COLLECT_FREES_MAX = 16;

/** Check: inodes whose links are counted in one pass over all names; nine bytes each. */
export const CHECK_INODES_MAX = 512 * KiB;
/** Check: blobs whose references are counted in one pass over all extents; twenty bytes each. */
export const CHECK_BLOBS_MAX = 128 * KiB;
/** Check: findings that are kept and shown, and repaired in one round; more are counted. */
export const CHECK_FINDINGS_MAX = 2000;
/** Check: rounds of repair. Each looks at everything again; a repair that makes new work needs two or three. */
export const CHECK_ROUNDS_MAX = 16;

/** Snapshots on disks are read in pieces of this. */
export const BACKUP_READ_BYTES = 1 * MiB;
/** Recovery: lost blobs whose files are named. More than these is a pool that is lost. */
export const LOST_BLOBS_MAX = 1024 * KiB;
/** The blobs that are rebuilt or moved concurrently in an idle pool. Small blobs need this many to keep the disks busy. */
export const REBUILDS_IN_FLIGHT_MAX = 16;
