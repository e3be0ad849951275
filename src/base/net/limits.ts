/** The bounds of outgoing HTTP. */

/**
 * An idle connection is closed before the server closes it. It is also closed before a stalled request is retried,
 * which needs a new one.
 */
export const IDLE_CONNECTION_MS = 2500;
/** The time for connecting to one address of a host before the next is tried. Node's is too short for a busy link. */
export const ADDRESS_ATTEMPT_MS = 1500;
/**
 * The time for connecting to a host, or for a proxy to open a tunnel. It allows for three lost packets and a dead name
 * server.
 */
export const CONNECT_MS = 15_000;
/** The most that one read of a connection takes. A connection holds about two such pieces. */
export const READ_BYTES = 256 * 1024;
