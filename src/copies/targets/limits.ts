/** The limits of the delivery to targets. */

/**
 * The default limit of a target's backlog. It holds an hour of over 1,000 changes a second, in about 1 GiB of the
 * index.
 */
export const BACKLOG_DEFAULT = 4_000_000;
export const BACKLOG_MAX = 1_000_000_000;
/** A request fails if it makes no progress for this long. A server may take long to join the parts of an upload. */
export const SILENCE_MS = 30_000;
export const COMPLETION_SILENCE_MS = 600_000;
/** A scan lists this many versions in a step, and waits while the queue is longer than this. */
export const SCAN_VERSIONS = 256;
/** A stored failure is cut to this length. */
export const MESSAGE_CHARACTERS_MAX = 1500;
