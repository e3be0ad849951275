/** The limits of requests to an S3 store, each with the reason for its value. */
import { KiB } from '../../base/limits.js';

/** The requests to one store at a time. Amazon advises one connection for each 85 MB/s, and small objects need more to hide latency. */
export const CONNECTIONS_MAX = 32;
/** An idle connection is closed before the store closes it. It is also closed before a stalled request is retried, which needs a new one. */
export const IDLE_CONNECTION_MS = 2500;
/** The time for opening a connection. It allows for one lost packet. */
export const CONNECT_MS = 2000;

/** How long the attempts of one call may take. */
export interface Timeouts {
  /** The first attempt is abandoned after this long without progress. The time doubles with each attempt that timed out. */
  readonly stalledMs: number;
  /** No retry begins later than this after the first attempt. */
  readonly retryMs: number;
  /** An attempt is abandoned after this long even if bytes still trickle. */
  readonly attemptMs: number;
}

/** Writes wait for a silent store until a call fails. That takes 5 s if its host is cut off, and 9 s if it only accepts connections. */
export const TIMEOUTS: Timeouts = { stalledMs: 3000, retryMs: 8000, attemptMs: 120_000 };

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
