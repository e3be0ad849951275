/** The limits of moves and of split buckets, each with the reason for its value. */

/**
 * A request whose key is moving tries again after pauses that double between these bounds, and fails after the last
 * value.
 */
export const BACKOFF = { firstMs: 5, maxMs: 200 };
export const KEY_WAIT_MS = 30_000;
