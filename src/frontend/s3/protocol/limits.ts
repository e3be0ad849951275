/**
 * The limits of the S3 server, each with the reason for its value. The limits of single operations are with those
 * operations.
 */
import { KiB, MiB } from '../../../base/limits.js';

/**
 * The largest XML request. A DeleteObjects with 1,000 long keys and a CompleteMultipartUpload with 10,000 parts each
 * need about 2 MiB.
 */
export const XML_BYTES_MAX = 4 * MiB;

/** The headers of one request. A short one takes many times its length in memory. AWS allows 8 KB of headers in all. */
export const HEADERS_MAX = 256;
/** The connections that wait in the kernel to be accepted. This is Linux's default maximum. */
export const BACKLOG = 4096;
/** When another server takes over, a connection that may be about to carry a request gets this long to do so. */
export const LINGER_MS = 250;
/**
 * The memory shared by the unverified connections that hold more than the free amount above. Beyond it, the one that
 * has held its memory longest is closed.
 */
export const UNVERIFIED_BYTES_MAX = 24 * MiB;
/** At most this many such connections have TLS state, which takes 65 to 100 KiB each. */
export const UNVERIFIED_TLS_MAX = 1536;
/** Estimates of the memory that a header, a queued request and the parser of a form take besides their bytes. */
export const HEADER_LINE_OVERHEAD_BYTES = 64;
export const PIPELINED_REQUEST_BYTES = 2 * KiB;
export const COLLECTED_BODY_OVERHEAD_BYTES = 32 * KiB;

/** The timeouts below are checked at this interval, so that a request needs no timer of its own. */
export const TIMEOUT_CHECK_MS = 5000;
/**
 * Connections that have timed out are closed at this interval: one if new ones are arriving, and otherwise this many.
 */
export const TIMEOUTS_PAUSE_MS = 10;
export const TIMEOUTS_AT_A_TIME = 16;
/**
 * The time from the first byte to the end of a TLS handshake or of the headers, and then for a body that precedes its
 * signature.
 */
export const HEADERS_MS = 20_000;
/** The slowest body or response. An uplink of 1 Mbit/s gives this to each of 256 connections. */
export const TRANSFER_BYTES_PER_SECOND_MIN = 480;
/** The time by which a client may fall behind that rate. */
export const STALL_MS = 120_000;
/** The time that requests in progress get when the server closes. */
export const CLOSE_GRACE_MS = 3000;
/**
 * The time that requests in progress get when a partition's server closes. The routers hold new requests meanwhile, and
 * do so for longer than this.
 */
export const DRAIN_GRACE_MS = 30_000;
/**
 * The time that routers get to close their connections to a server that has finished. One that is cut off never does.
 */
export const FAREWELL_MS = 2000;
/** The server logs at most one failed request in this time, so that a client's retries cannot flood the log. */
export const FAILURE_LOG_MS = 1000;

/** The largest difference between a request's time and the server's, as on AWS. */
export const CLOCK_SKEW_SECONDS_MAX = 15 * 60;
/** The longest life of a URL presigned with Signature Version 4, as on AWS. */
export const PRESIGNED_SECONDS_MAX = 7 * 24 * 3600;

/** The ring buffer of one MD5 thread. When it is full, the bodies that use the thread wait. */
export const HASH_RING_BYTES = 4 * MiB;
/** A body lets other work run after about this much data, whose other digests take up to a millisecond or two. */
export const HASH_SHARE_BYTES_MAX = 512 * KiB;

/** The tags of an object and of a bucket, as on AWS. */
export const OBJECT_TAGS_MAX = 10;
export const BUCKET_TAGS_MAX = 50;

/**
 * The bytes of a POST form before its file, and those after it. The form is not authenticated until its file begins.
 * AWS allows 20 KB.
 */
export const FORM_BYTES_MAX = 64 * KiB;

/** A website configuration with the most rules that AWS allows fits. */
export const WEBSITE_XML_BYTES_MAX = 128 * KiB;
