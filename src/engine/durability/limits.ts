/** The bounds of scrub, heal, check and the other background services, each with the reason for its size. */
import { KiB } from '../../base/limits.js';

/** How often a sleeping job checks whether the pool is idle again. */
export const PACE_SLEEP_MS = 50;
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
/**
 * The least share of the time for a conversion, and for a deduplication that the operator starts. They may have to read
 * a whole pool that is never idle.
 */
export const CONVERT_SHARE = 0.1;
/** The blob rows that one step of a pass over all blobs reads. They take a millisecond or two of the event loop. */
export const SURVEY_ROWS = 256;
/** The rows or records of blobs that are examined in one step. */
export const COLLECT_BLOBS_MAX = 64;

/** The inodes whose links check counts in one pass over all names. Each takes nine bytes of memory. */
export const CHECK_INODES_MAX = 512 * KiB;
/** The most findings that check keeps, shows and repairs in one round. Further findings are only counted. */
export const CHECK_FINDINGS_MAX = 2000;
