/** The limits of the S3 operations. They are those of Amazon S3, because clients are written against them. */
import { GiB, MiB } from '../../../base/limits.js';

/** The largest content of one PUT, part or copy. */
export const PUT_BYTES_MAX = 5 * GiB;
/** Every part of a completed upload except the last has at least this size. */
export const PART_BYTES_MIN = 5 * MiB;
export const PARTS_MAX = 10_000;
/** The keys, uploads or parts in one page of a listing, and the keys in one DeleteObjects. */
export const PAGE_ITEMS_MAX = 1000;
export const PAGE_BUCKETS_MAX = 10_000;

/**
 * The deletions of one DeleteObjects that wait for the disks together. Other requests queue behind at most this many.
 */
export const DELETES_AT_A_TIME = 250;
/**
 * The parts that a completion checks between two yields to the event loop. Combining their CRCs takes a few
 * milliseconds.
 */
export const PARTS_AT_A_TIME = 32;
