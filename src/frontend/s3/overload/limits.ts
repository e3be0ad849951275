/**
 * The fixed limits of the protection against overload, each with the reason for its value. The operator's are in
 * ../api/load.ts.
 */
import { KiB } from '../../../base/limits.js';

/**
 * The addresses or keys whose rate is remembered. The least recently seen one is forgotten, and starts again with a
 * full allowance.
 */
export const RATES_KEPT = 16_384;
/**
 * Each worker publishes its counts in this many sets of eight names. With the most connections, one set in thousands is
 * too small.
 */
export const SHARED_COUNT_SETS = 32_768;
/**
 * The addresses or keys whose place in each shared table a worker remembers. Finding another takes a few microseconds.
 */
export const NAMES_HASHED = 1024;
/** A client may make the requests of this much time at once. */
export const BURST_MS = 1000;
/** The trusted proxies that a request may have passed. Real chains have two or three. */
export const FORWARDED_HOPS_MAX = 16;
/** One address gets at most this share of the allowance of anonymous requests. */
export const ANONYMOUS_ADDRESS_SHARE = 3 / 4;

/** The failures of this much time are answered at once, so that a client with a wrong key learns about it promptly. */
export const FAILURE_BURST_MS = 5000;
/** The longest delay of a failure. With all connections failing, it leaves about 800 failures a second. */
export const FAILURE_DELAY_MS_MAX = 10_000;
/**
 * The longest delay of a TLS handshake. It hits legitimate clients at the same address too, and some allow only 3 s to
 * connect.
 */
export const HANDSHAKE_DELAY_MS_MAX = 1000;
/** Discarding this much of a body that is not authenticated counts as one failure. */
export const DISCARD_BYTES_PER_FAILURE = 512 * KiB;
/** Each discarded piece counts as at least this long, since a body can consist of tiny chunks. */
export const DISCARD_PIECE_BYTES_MIN = 8 * KiB;

/**
 * The requests that start in one event-loop tick. They take about a millisecond, after which the mount and other
 * sockets are served.
 */
export const STARTS_PER_TICK = 8;
/**
 * The most ticks in a row that start no request because connections are arriving. Each takes about a tenth of a
 * millisecond.
 */
export const ACCEPTING_TICKS_MAX = 16;
/** Sending this much of a response counts as much as starting a request. */
export const BYTES_PER_START = 512 * KiB;

/** An upload of this size needs a slot, since it may take one of the store's buffers of at least 1 MiB. */
export const LARGE_UPLOAD_BYTES = 64 * KiB;
/** The share of the store's buffers for uploads that one key can take. They then take at most about 210 MiB. */
export const UPLOADS_KEY_SHARE = 1 / 2;
/**
 * An XML request beyond this size counts as a large document. Smaller ones take 12 MiB if all requests in flight have
 * one.
 */
export const LARGE_DOCUMENT_BYTES = 8 * KiB;
/**
 * The listings and large XML requests that run at one time. Each can take a few MiB of the heap and many milliseconds.
 */
export const DOCUMENTS_MAX = 24;
/** A worker gets its fraction of them, but at least this many, so that one key cannot take all. */
export const WORKER_DOCUMENTS_MIN = 4;
/** One key's six documents take at most 24 of the 32 MiB of BUFFERED_BYTES_MAX. */
export const DOCUMENTS_KEY_SHARE = 1 / 4;
/** The longest wait for the start of an upload or a listing. On a slow link, the uploads before it take minutes. */
export const QUEUE_MS = 600_000;
