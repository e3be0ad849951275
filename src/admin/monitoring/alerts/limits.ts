/** The limits and periods of the delivery of alerts. */

/** The most receivers of a pool. Each receiver may have a process or a connection open. */
export const RECEIVERS_MAX = 16;

/** A receiver that takes longer has failed. */
export const DELIVERY_TIMEOUT_MS = 30_000;
/** The pause after a failure. It doubles with each further one. */
export const BACKOFF = { firstMs: 2000, maxMs: 5 * 60_000 };
/** How long a stopping daemon waits for deliveries in progress. The next daemon would send them again. */
export const STOP_GRACE_MS = 2000;
