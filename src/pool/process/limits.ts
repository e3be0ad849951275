/** The limits of a daemon's process, each with the reason for its size. */
import { MiB } from '../../base/limits.js';

/**
 * The replaced servers of one kind that may still finish their transfers. Each can keep all of its worker processes. A
 * further replacement closes the oldest.
 */
export const RETIRING_SERVERS_MAX = 3;

/** How often the daemon checks whether unused buffers have piled up. */
export const MEMORY_CHECK_INTERVAL_MS = 250;

/**
 * Buffer memory may grow by this share of the memory before a garbage collection starts, but at least by the second
 * figure. A collection takes about 20 ms and makes V8 recompile much of the hot code.
 */
export const GARBAGE_SHARE = 1 / 50;
export const GARBAGE_BYTES_MIN = 10 * MiB;

/** The number of watchdog pings in each watchdog period. All but one of them may be late. */
export const SIGNS_OF_LIFE_PER_LIMIT = 4;

/** How often the status line of `systemctl status` is updated. */
export const SERVICE_STATUS_INTERVAL_MS = 10_000;

/** The longest status line: one or two widths of a screen. */
export const SERVICE_STATUS_CHARACTERS_MAX = 300;

/** After a lazy unmount, programs that still have files open get this long to finish. */
export const LAZY_LIMIT_MS = 10_000;
/** A daemon that has run this long has survived the requests that the kernel resent to it. */
export const SETTLED_MS = 1000;
/**
 * After this many daemons in a row died before `SETTLED_MS`, resent requests fail with EIO instead of being run again.
 */
export const HASTY_DEATHS_MAX = 2;
