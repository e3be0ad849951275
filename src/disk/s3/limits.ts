/** The limits of requests to an S3 store, each with the reason for its value. */
import { KiB } from '../../base/limits.js';

/** The requests to one store at a time. Amazon advises one connection for each 85 MB/s, and small objects need more to hide latency. */
export const CONNECTIONS_MAX = 32;
/** An idle connection is closed before the store does so, which Node's servers do after 5 s and Amazon after about 20 s. */
export const IDLE_CONNECTION_MS = 4000;

/** How long the attempts of one call may take. */
export interface Timeouts {
  /** The first attempt is abandoned after this long without progress. The time doubles with each attempt that timed out. */
  readonly stalledMs: number;
  /** No attempt begins later than this after the call. */
  readonly retryMs: number;
  /** An attempt is abandoned after this long even if bytes still trickle. */
  readonly attemptMs: number;
}

/** A store that never answers gets two attempts in 15 s, which is well before a disk counts as stalled. */
export const TIMEOUTS: Timeouts = { stalledMs: 5000, retryMs: 14_000, attemptMs: 120_000 };

/** The pause before a retry is random, up to a bound that doubles from the first value to the second. */
export const BACKOFF_MS_MIN = 50;
export const BACKOFF_MS_MAX = 3000;
/** The attempts after refused or broken connections. They are few, so that writes soon go on without a store that is down. */
export const UNREACHABLE_ATTEMPTS_MAX = 4;
/** The attempts after internal errors of the store. Only throttling is retried for as long as the time allows. */
export const FAILED_ATTEMPTS_MAX = 5;

/** A body is sent in pieces of this size, each of which counts as progress. */
export const SEND_PIECE_BYTES = 512 * KiB;
/** A larger body waits for "100 Continue". A server that refuses it unread resets the connection, and its answer would be lost. */
export const CONTINUE_BYTES_MIN = 256 * KiB;
/** S3's limit for one DeleteObjects request, and for one page of a listing. */
export const KEYS_PER_REQUEST_MAX = 1000;
/** The credentials file is read again this often, so that keys can be rotated while the pool runs. */
export const CREDENTIALS_REREAD_MS = 10_000;
