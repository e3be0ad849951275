/**
 * The limits of the router, each with the reason for its value. ../peers/limits.ts has the times for which it holds a
 * request.
 */
import { KiB } from '../../base/limits.js';

/** A body up to this size is read first and sent with its headers. A longer one costs a round trip, but no memory. */
export const SMALL_BODY_BYTES = 64 * KiB;
/**
 * The largest body that is read first and sent with its headers, on a connection that has had no verified request. All
 * such connections share a few MiB.
 */
export const UNVERIFIED_BODY_BYTES = 8 * KiB;
/** The head of a response. The largest repeats a request's headers and an object's metadata. */
export const HEAD_BYTES_MAX = 256 * KiB;
/** The time for a server's greeting, which is its first action. */
export const GREETING_MS = 10_000;
export const GREETING_BYTES_MAX = 64;
/**
 * The idle connections that are kept for each partition. Opening another takes a handshake of about two milliseconds.
 */
export const IDLE_CONNECTIONS_MAX = 256;
/** An idle connection is closed after this time, well before the server would close it. */
export const IDLE_CONNECTION_MS = 30_000;
/** A read is sent again at most this often after its leader has failed, since the read itself may be the cause. */
export const READ_RESENDS_MAX = 3;
/**
 * The redirections that are followed without a pause. More than one needs a bucket that was deleted and created
 * meanwhile.
 */
export const REDIRECTIONS_MAX = 3;
/** The time that requests in progress get when the router closes. It covers a change of the leader. */
export const ROUTER_GRACE_MS = 20_000;
/**
 * Each transfer holds at least 1 MiB in its worker, which has buffers for this many. Further requests pass through the
 * leader.
 */
export const TRANSFERS_PER_WORKER_MAX = 128;
/**
 * No direct transfer is offered for this long after a transfer worker has failed, so one that cannot start costs
 * little.
 */
export const TRANSFER_PAUSE_MS = 10_000;
/**
 * A node has one transfer worker for every two processors, up to this many. Its router cannot keep more of them busy.
 */
export const TRANSFER_WORKERS_MAX = 8;
/** An idle transfer worker ends after this time. The next one takes about a second to start, and longer to warm up. */
export const TRANSFER_WORKER_IDLE_MS = 300_000;
