/** The limits of the connections between nodes, each with the reason for its value. */

/**
 * The time for a connection, its handshake and the answer to its first line. One on a healthy network takes
 * milliseconds.
 */
export const HANDSHAKE_MS = 5000;
/** The connections that are not authenticated yet. Each takes about 64 KiB, and the oldest makes room for a new one. */
export const HANDSHAKES_MAX = 1024;
/**
 * All connections of one peer listener. An S3 request in flight needs one, and a node's partitions admit a few
 * thousand.
 */
export const PEER_CONNECTIONS_MAX = 16_384;
/** The kernel probes a connection that was silent for this long, so that the connections of a dead machine end. */
export const KEEP_ALIVE_MS = 10_000;
/** The longest first line of a connection, which names a partition and a service. */
export const FIRST_LINE_BYTES_MAX = 64;
/** The listener logs at most one refused stranger in this time. */
export const STRANGER_LOG_MS = 60_000;

/** The wait for a partition without a leader. An election takes less than half of it. */
export const NO_LEADER_MS = 20_000;
/**
 * The entire wait, which includes the time in which a leader finishes its requests or starts. Common S3 clients give up
 * after 60 s.
 */
export const HOLD_MS = 50_000;
/** The wait while etcd does not answer. It outlasts an election among etcd's members. */
export const NO_ETCD_MS = 6000;
/**
 * The pause before another attempt doubles from the first value to the second. A change of a leader ends it at once.
 */
export const BACKOFF = { firstMs: 10, maxMs: 250 };

/** The interval at which open streams are compared with the leaders. */
export const STREAM_CHECK_MS = 500;
/** A node that has not reached etcd for this long may be cut off, and would never learn that a leader was replaced. */
export const CUT_OFF_MS = 15_000;
/** The time for which a reader may still take what a former leader has sent. */
export const FORMER_LEADER_MS = 60_000;
/** The listener stops reading one side of a stream while the other has not taken this much. */
export const RELAY_BYTES_MAX = 256 * 1024;
