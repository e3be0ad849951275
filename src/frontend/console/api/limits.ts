/** The limits of the console's server. */
import { KiB, MiB } from '../../../base/limits.js';

/** The life of a sign-in link, which is long enough to copy it to another machine. */
export const LINK_SECONDS = 15 * 60;
/** A session lasts for a working day. */
export const SESSION_SECONDS = 12 * 3600;

/** The largest JSON body of a request, as on the control socket. */
export const JSON_BYTES_MAX = 1 * MiB;
/** The largest body of a sign-in, which anyone can send. The codes of some providers have 2 KiB. */
export const SIGN_IN_BYTES_MAX = 8 * KiB;

/**
 * The console's limits on load. A browser opens six connections, so these suffice for many users and leave the
 * descriptors to the S3 server.
 */
export const HTTP_LIMITS = { connections: 512, requests: 128, anonymous_requests: 32, anonymous_rate: 500 } as const;
