/** The limits of the console's server. */
import { KiB, MiB } from '../../../base/limits.js';

/** The life of a sign-in link, which is long enough to copy it to another machine. */
export const LINK_SECONDS = 15 * 60;
/** The most unused sign-in links. A new link replaces the oldest. */
export const LINKS_MAX = 32;
/** A session lasts for a working day. */
export const SESSION_SECONDS = 12 * 3600;
/**
 * The most sessions of the operator, or of one access key. A new session replaces the oldest of the same owner, so that
 * nobody can end the sessions of others.
 */
export const OWNER_SESSIONS_MAX = 16;
/** The most sessions in all. Further users are refused. The operator never is. */
export const SESSIONS_MAX = 4096;

/** The largest JSON body of a request, as on the control socket. */
export const JSON_BYTES_MAX = 1 * MiB;
/** The largest body of a sign-in, which anyone can send. The codes of some providers have 2 KiB. */
export const SIGN_IN_BYTES_MAX = 8 * KiB;

/** The most control connections of all sessions. Each serves a paged task, and holds one page. */
export const CONTROL_CONNECTIONS_MAX = 32;
/** A paged task ends if its browser has gone. A hidden tab may run its timers only once a minute. */
export const CONTROL_IDLE_MS = 120_000;

/**
 * The console's limits on load. A browser opens six connections, so these suffice for many users and leave the
 * descriptors to the S3 server.
 */
export const HTTP_LIMITS = { connections: 512, requests: 128, anonymous_requests: 32, anonymous_rate: 500 } as const;
