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
/** The most bytes of XML that all requests together may have received and not yet handed to their operations. */
export const BUFFERED_BYTES_MAX = 32 * MiB;

/**
 * The request line and the headers together. A long key, a copy source, tags and metadata need about 16 KiB when they
 * are encoded.
 */
export const HEADER_BYTES_MAX = 32 * KiB;
/** The headers of one request. A short one takes many times its length in memory. AWS allows 8 KB of headers in all. */
export const HEADERS_MAX = 256;
/** The connections that wait in the kernel to be accepted. This is Linux's default maximum. */
export const BACKLOG = 4096;
/** A worker leaves a new connection to one with fewer for this long. It is several times the usual event-loop tick. */
export const ACCEPT_DEFERRAL_MS = 5;
/** The pause after accept(2) has failed, usually for lack of descriptors. */
export const ACCEPT_RETRY_MS = 100;
/** When another server takes over, a connection that may be about to carry a request gets this long to do so. */
export const LINGER_MS = 250;
/** A closing server that lingers checks this often whether connections are left. */
export const LINGER_CHECK_MS = 10;
/**
 * A closing server that lingers also waits until a new connection has had this long for its first request, which a
 * distant client's TLS handshake precedes.
 */
export const FIRST_REQUEST_LINGER_MS = 2000;
/**
 * Connections may take this share of the process's file descriptors, and more if that leaves OTHER_DESCRIPTORS to the
 * disks.
 */
export const CONNECTIONS_DESCRIPTOR_SHARE = 1 / 4;
/** The file descriptors that are enough for all but connections. */
export const OTHER_DESCRIPTORS = 10_000;
/**
 * A new connection has this long to send its first request before it can be evicted like any other without a verified
 * signature.
 */
export const NEWCOMER_MS = 3000;
/** New connections evict each other only if there are at least this many, so each has the time of this many accepts. */
export const NEWCOMERS_MIN = 64;
/**
 * A connection without a verified signature may hold this much in unfinished headers, queued requests and form fields.
 */
export const UNVERIFIED_BYTES_FREE = 4 * KiB;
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
/**
 * The sizes of the slices in which an unverified connection's headers and body are parsed. A slice of headers holds at
 * most about 60 requests.
 */
export const HEADER_SLICE_BYTES = 1 * KiB;
export const BODY_SLICE_BYTES = 8 * KiB;
/** The server stops reading a connection when it has ignored this much. */
export const IGNORED_BYTES_MAX = 128 * KiB;
/** The most requests that a client may pipeline on one connection. They are served one at a time. */
export const PIPELINED_MAX = 16;
/** The server stops reading a connection when more than this of a body waits for its operation. */
export const BODY_QUEUE_BYTES = 128 * KiB;
/**
 * How much of a body may wait for its operation after a verified request: enough that a whole piece of a `ChunkQueue`
 * fits.
 */
export const VERIFIED_BODY_QUEUE_BYTES = 320 * KiB;
/**
 * A body lets other work run after this many pieces, since one read from a socket can hold thousands of tiny chunks.
 */
export const BODY_YIELD_PIECES = 256;
/** A response is written in slices of this size, and each slice counts as progress. */
export const WRITE_SLICE_BYTES = 256 * KiB;
/**
 * After an early response, a connection stays open if the body is at most this long. Otherwise a new connection is
 * cheaper.
 */
export const DISCARD_BYTES_MAX = 1 * MiB;

/** The timeouts below are checked at this interval, so that a request needs no timer of its own. */
export const TIMEOUT_CHECK_MS = 5000;
/**
 * Connections that have timed out are closed at this interval: one if new ones are arriving, and otherwise this many.
 */
export const TIMEOUTS_PAUSE_MS = 10;
export const TIMEOUTS_AT_A_TIME = 16;
/** The time for a new connection's first byte. */
export const FIRST_BYTE_MS = 10_000;
/**
 * The time from the first byte to the end of a TLS handshake or of the headers, and then for a body that precedes its
 * signature.
 */
export const HEADERS_MS = 20_000;
/** The time for the next request to begin. It exceeds the 90 s after which common clients drop an idle connection. */
export const IDLE_MS = 120_000;
/** The slowest body or response. An uplink of 1 Mbit/s gives this to each of 256 connections. */
export const TRANSFER_BYTES_PER_SECOND_MIN = 480;
/** The time by which a client may fall behind that rate. */
export const STALL_MS = 120_000;
/**
 * A transfer worker that is silent for this long loses its leases and pins. Its node would have replaced it by then.
 */
export const TUNNEL_SILENCE_MS = 30_000;
/**
 * The time for which the server discards a refused body. Closing at once would reset the connection before the client
 * reads the error.
 */
export const DISCARD_MS = 30_000;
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
/** The interval at which the certificate's files are compared with those in use. */
export const CERTIFICATE_CHECK_MS = 2000;
/** The largest certificate chain or key. Real ones have a few KiB. */
export const CERTIFICATE_BYTES_MAX = 1 * MiB;
/** The server logs at most one failed request in this time, so that a client's retries cannot flood the log. */
export const FAILURE_LOG_MS = 1000;

/** The largest difference between a request's time and the server's, as on AWS. */
export const CLOCK_SKEW_SECONDS_MAX = 15 * 60;
/** The longest life of a URL presigned with Signature Version 4, as on AWS. */
export const PRESIGNED_SECONDS_MAX = 7 * 24 * 3600;
/** The signing keys that are kept. There is one for each access key and day. */
export const SIGNING_KEYS_KEPT = 1024;
/** The longest header line of an `aws-chunked` chunk. A signed one has about 90 bytes. */
export const CHUNK_LINE_BYTES_MAX = 256;
/** The longest trailer of an `aws-chunked` body. A checksum and a signature need about 170 bytes. */
export const TRAILER_BYTES_MAX = 1 * KiB;

/** The MD5 of a body up to this size is computed on the event loop, which takes less than half a millisecond. */
export const HASH_INLINE_BYTES_MAX = 128 * KiB;
/** The ring buffer of one MD5 thread. When it is full, the bodies that use the thread wait. */
export const HASH_RING_BYTES = 4 * MiB;
/** An MD5 thread is woken for this much data, or at the end of a body. */
export const HASH_BATCH_BYTES = 256 * KiB;
/** A body lets other work run after about this much data, whose other digests take up to a millisecond or two. */
export const HASH_SHARE_BYTES_MAX = 512 * KiB;
/** Each step takes at least this much of the ring, which bounds the number of steps in progress too. */
export const HASH_STEP_BYTES_MIN = 512;

/** The tags of an object and of a bucket, as on AWS. */
export const OBJECT_TAGS_MAX = 10;
export const BUCKET_TAGS_MAX = 50;
/** The longest key and, below, the longest value of a tag. Both are in UTF-16 code units. */
export const TAG_KEY_CHARS_MAX = 128;
export const TAG_VALUE_CHARS_MAX = 256;

/** A bucket's CORS configuration, as on AWS. */
export const CORS_XML_BYTES_MAX = 64 * KiB;
export const CORS_RULES_MAX = 100;
/** The header names in a preflight request. Each is compared with every allowed header of the bucket. */
export const PREFLIGHT_HEADERS_MAX = 128;
/**
 * The bytes of a POST form before its file, and those after it. The form is not authenticated until its file begins.
 * AWS allows 20 KB.
 */
export const FORM_BYTES_MAX = 64 * KiB;
/**
 * A form's bytes before and after its file are parsed in pieces of this size, which bounds the work on very many small
 * fields.
 */
export const FORM_PIECE_BYTES = 16 * KiB;

/** A website configuration with the most rules that AWS allows fits. */
export const WEBSITE_XML_BYTES_MAX = 128 * KiB;

/** The region of a signature if any is accepted. It is part of the name under which a signing key is kept. */
export const REGION_CHARS_MAX = 256;
