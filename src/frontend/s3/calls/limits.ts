/** The limits of the S3 operations. They are those of Amazon S3, because clients are written against them. */
import { GiB, KiB, MiB } from '../../../base/limits.js';

/** The largest content of one PUT, part or copy. */
export const PUT_BYTES_MAX = 5 * GiB;
/** Every part of a completed upload except the last has at least this size. */
export const PART_BYTES_MIN = 5 * MiB;
export const PARTS_MAX = 10_000;
/** The keys, uploads or parts in one page of a listing, and the keys in one DeleteObjects. */
export const PAGE_ITEMS_MAX = 1000;
export const PAGE_BUCKETS_MAX = 10_000;
/** The names (without `x-amz-meta-`) and values of an object's user metadata. */
export const USER_METADATA_BYTES_MAX = 2 * KiB;
/**
 * The values of an object's content headers. With the user metadata they fit in the 16 KiB of headers that clients
 * accept.
 */
export const CONTENT_HEADERS_BYTES_MAX = 6 * KiB;

/**
 * A document with tags or grants. Fifty tags of the greatest length take less, even if every character is a reference.
 */
export const SETTING_XML_BYTES_MAX = 192 * KiB;
/**
 * The deletions of one DeleteObjects that wait for the disks together. Other requests queue behind at most this many.
 */
export const DELETES_AT_A_TIME = 250;
/**
 * The parts that a completion checks between two yields to the event loop. Combining their CRCs takes a few
 * milliseconds.
 */
export const PARTS_AT_A_TIME = 32;
/** How often a request opens a file that the mount keeps changing. The client then gets a 503, and retries later. */
export const OPEN_ATTEMPTS_MAX = 4;

/**
 * A forced deletion works this long in one request, which is within the timeouts of clients and of a server that stops.
 */
export const FORCED_DELETION_MS = 20_000;
