/** The limits of requests to an S3 store, each with the reason for its value. */
import { KiB } from '../../../base/limits.js';

/**
 * The reads and writes to one store at a time. Amazon advises one connection for each 85 MB/s, and small objects need
 * more to hide latency.
 */
export const CONNECTIONS_MAX = 32;
/** The listings and deletions at a time. A store without batch deletion needs one request for each key. */
export const SMALL_CONNECTIONS_MAX = 16;

/**
 * The default time-out. On an idle link, a first attempt is abandoned after this long without progress. It doubles with
 * each such attempt.
 */
export const TIMEOUT_MS = 3000;
/** The range of the operator's time-out. */
export const TIMEOUT_MS_MIN = 1000;
export const TIMEOUT_MS_MAX = 600_000;
/** The time-out rises to twice the latency of a distant store, up to this multiple. */
export const LEARNED_TIMEOUTS_MAX = 4;
/** Each quicker answer lowers the known latency by this factor. */
export const LATENCY_DECAY = 0.8;
/** How often an attempt is examined in one time-out. A power of two makes the shares add up exactly. */
export const CHECKS_PER_TIMEOUT = 4;
/**
 * A quiet attempt gets one more time-out for each this many bytes in flight. With the default, that allows for a link
 * of 1.4 Mbit/s.
 */
export const BYTES_PER_TIMEOUT = 512 * KiB;
/**
 * A quiet upload is lost when later requests have moved this multiple of its size. TCP shares a link more fairly than
 * that.
 */
export const OVERTAKING_FACTOR = 4;
/** An attempt whose bytes only trickle is abandoned after this multiple of its limit. */
export const TRICKLE_TIMEOUTS = 40;
/** Writes wait for a silent store for this many time-outs. */
export const SILENT_TIMEOUTS = 3;
/** A call fails when its failed attempts and pauses add up to this many time-outs. Two stalled attempts take three. */
export const RETRY_TIMEOUTS = 2.7;
/**
 * The limit on a call's failed attempts and pauses, in time-outs, for a store that asks for fewer requests. Amazon S3
 * does so while it scales.
 */
export const THROTTLED_TIMEOUTS = 20;

/** The pause before a retry is random, up to a bound that doubles from the first value to the second. */
export const BACKOFF = { firstMs: 50, maxMs: 3000 };
/**
 * The attempts after refused or broken connections. They are few, so that writes soon go on without a store that is
 * down.
 */
export const UNREACHABLE_ATTEMPTS_MAX = 4;
/** The attempts that a store leaves unanswered while it answers others. Together they take seven time-outs. */
export const LOST_ATTEMPTS_MAX = 3;
/** The attempts after internal errors of the store. Only throttling is retried for as long as the time allows. */
export const FAILED_ATTEMPTS_MAX = 5;

/**
 * A larger body waits for "100 Continue". A server that refuses it unread resets the connection, and its answer would
 * be lost.
 */
export const CONTINUE_BYTES_MIN = 256 * KiB;
/** S3's limit for one DeleteObjects request, and for one page of a listing. */
export const KEYS_PER_REQUEST_MAX = 1000;
/** The credentials file is read again this often, so that keys can be rotated while the pool runs. */
export const CREDENTIALS_REREAD_MS = 10_000;
/** The SDK asks for new credentials this long before the old ones expire, and so does a migration. */
export const CREDENTIALS_MARGIN_MS = 300_000;
