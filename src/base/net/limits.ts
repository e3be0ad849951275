/** The bounds of outgoing HTTP. */

/** The time for connecting to one address of a host before the next is tried. Node's is too short for a busy link. */
export const ADDRESS_ATTEMPT_MS = 1500;
/**
 * The time for connecting to a host, or for a proxy to open a tunnel. It allows for three lost packets and a dead name
 * server.
 */
export const CONNECT_MS = 15_000;
