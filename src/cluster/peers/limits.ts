/** The limits of the connections between nodes, each with the reason for its value. */

/**
 * The time for a connection, its handshake and the answer to its first line. One on a healthy network takes
 * milliseconds.
 */
export const HANDSHAKE_MS = 5000;
/** The kernel probes a connection that was silent for this long, so that the connections of a dead machine end. */
export const KEEP_ALIVE_MS = 10_000;
/** The longest first line of a connection, which names a partition and a service. */
export const FIRST_LINE_BYTES_MAX = 64;

/** The wait for a partition without a leader. An election takes less than half of it. */
export const NO_LEADER_MS = 20_000;
/**
 * The pause before another attempt doubles from the first value to the second. A change of a leader ends it at once.
 */
export const BACKOFF = { firstMs: 10, maxMs: 250 };
