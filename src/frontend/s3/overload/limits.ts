/**
 * The fixed limits of the protection against overload, each with the reason for its value. The operator's are in
 * ../api/load.ts.
 */

/**
 * The addresses or keys whose rate is remembered. The least recently seen one is forgotten, and starts again with a
 * full allowance.
 */
export const RATES_KEPT = 16_384;

/** The longest delay of a failure. With all connections failing, it leaves about 800 failures a second. */
export const FAILURE_DELAY_MS_MAX = 10_000;
/**
 * The longest delay of a TLS handshake. It hits legitimate clients at the same address too, and some allow only 3 s to
 * connect.
 */
export const HANDSHAKE_DELAY_MS_MAX = 1000;

/**
 * The requests that start in one event-loop tick. They take about a millisecond, after which the mount and other
 * sockets are served.
 */
export const STARTS_PER_TICK = 8;

/**
 * The listings and large XML requests that run at one time. Each can take a few MiB of the heap and many milliseconds.
 */
export const DOCUMENTS_MAX = 24;
/** One key's six documents take at most 24 of the 32 MiB of BUFFERED_BYTES_MAX. */
export const DOCUMENTS_KEY_SHARE = 1 / 4;
/** The longest wait for the start of an upload or a listing. On a slow link, the uploads before it take minutes. */
export const QUEUE_MS = 600_000;
