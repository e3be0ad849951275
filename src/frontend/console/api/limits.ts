/** The limits of the console's server. */
import { KiB, MiB } from '../../../base/limits.js';

/** A link lasts long enough to be copied to another machine. */
export const LINK_SECONDS = 15 * 60;
/** A new link replaces the oldest unused one. */
export const LINKS_MAX = 32;
/** A session lasts for a working day. */
export const SESSION_SECONDS = 12 * 3600;
/**
 * A new session replaces the oldest one of the operator, or of the same access key, so that nobody can end the sessions
 * of others.
 */
export const OWNER_SESSIONS_MAX = 16;
/** Further users are refused. The operator never is. */
export const SESSIONS_MAX = 4096;

/** As on the control socket. */
export const JSON_BYTES_MAX = 1 * MiB;
/** Anyone can send this body. The codes of some providers have 2 KiB. */
export const SIGN_IN_BYTES_MAX = 8 * KiB;

/** The paged tasks of all sessions. Each holds one page. */
export const CONTROL_CONNECTIONS_MAX = 32;
/** A paged task ends if its browser has gone. A hidden tab may run its timers only once a minute. */
export const CONTROL_IDLE_MS = 120_000;

/** A browser opens six connections, so these suffice for many users and leave the descriptors to the S3 server. */
export const HTTP_LIMITS = { connections: 512, requests: 128, anonymous_requests: 32, anonymous_rate: 500 } as const;
