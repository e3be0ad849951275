/** The limits of the bucket map and of the calls between partitions, each with the reason for its value. */
import { MiB } from '../../base/limits.js';

/** The entries of the bucket map that one request to etcd reads. Each has about 100 bytes. */
export const MAP_PAGE_ENTRIES = 2000;
/** The pause before a router reads the map again after its watch has failed. */
export const MAP_RETRY_MS = 1000;
/**
 * A new partition asks another one this often whether it has learnt of it. A watch normally tells it within
 * milliseconds.
 */
export const COUNT_POLL_MS = 100;
/**
 * A partition fetches changed accounts from partition 0 within this time, so that its copy is current when that one
 * loses its leader.
 */
export const ACCOUNTS_POLL_MS = 1000;
/**
 * A partition with owner quotas asks each other one for its usage this often. With many partitions it asks less often.
 */
export const USAGE_POLL_MS = 1000;
export const USAGE_CALLS_PER_POLL = 16;
/** The largest message. The largest real one holds all accounts, which take less than 16 MiB at their limits. */
export const MESSAGE_BYTES_MAX = 64 * MiB;
/** The connections that a partition keeps to each other one, and the time for which it keeps them. */
export const IDLE_CALLS_MAX = 8;
export const IDLE_CALL_MS = 30_000;
/** The calls that a partition serves at one time. Each may hold a range of an object twice. */
export const CALLS_MAX = 32;
/** A call without effects is sent again at most this often after its leader has failed. */
export const CALL_RESENDS_MAX = 3;
/** A copy reads its source in ranges of this size. */
export const COPY_RANGE_BYTES = 4 * MiB;
/** The copies that read from other partitions at one time, which bounds their ranges to 128 MiB. */
export const COPIES_MAX = 16;

/** A write that has run this long may not finish within the grace period of a handover. */
export const SLOW_WRITE_MS = 5000;
/**
 * The longest that slow writes may put off a handover. With the grace period it stays below the five minutes that a
 * service has to stop.
 */
export const HANDOVER_DELAY_MS = 180_000;
export const HANDOVER_POLL_MS = 50;
