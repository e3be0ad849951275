/** The limits of a daemon's process, each with the reason for its size. */

/** After a lazy unmount, programs that still have files open get this long to finish. */
export const LAZY_LIMIT_MS = 10_000;
/** A daemon that has run this long has survived the requests that the kernel resent to it. */
export const SETTLED_MS = 1000;
/**
 * After this many daemons in a row died before `SETTLED_MS`, resent requests fail with EIO instead of being run again.
 */
export const HASTY_DEATHS_MAX = 2;
