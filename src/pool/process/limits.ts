/** The limits of a daemon's process, each with the reason for its size. */
import { GiB, MiB } from '../../base/limits.js';

/** How often the daemon checks whether unused buffers have piled up. */
export const MEMORY_CHECK_INTERVAL_MS = 250;

/**
 * Buffer memory may grow by this much before a garbage collection starts. A collection takes about 20 ms and makes V8
 * recompile much of the hot code. With 8 MiB, collections were a third of the cost of creating small files.
 */
export const MEMORY_GARBAGE_BYTES_MAX = 10 * MiB;
/**
 * Replaces that on a machine with ample memory, and in the processes of a cluster. Their heaps hold the AWS SDK, so a
 * collection takes several times as long.
 */
export const AMPLE_GARBAGE_BYTES_MAX = 56 * MiB;
/** With this much memory, every process has the larger limit. */
export const AMPLE_MEMORY_BYTES = 2 * GiB;

/** The number of watchdog pings in each watchdog period. All but one of them may be late. */
export const SIGNS_OF_LIFE_PER_LIMIT = 4;

/** How often the status line of `systemctl status` is updated. */
export const SERVICE_STATUS_INTERVAL_MS = 10_000;

/** The longest status line: one or two widths of a screen. */
export const SERVICE_STATUS_CHARACTERS_MAX = 300;

/** After a lazy unmount, programs that still have files open get this long to finish. */
export const LAZY_LIMIT_MS = 10_000;
