/** The limits of the worker processes, each with the reason for its value. */
import { MiB } from '../../../base/limits.js';

/**
 * A worker that has died is replaced at once. If that one ends within STEADY_MS too, the pause doubles from the first
 * to the longest.
 */
export const REPLACE_BACKOFF = { firstMs: 100, maxMs: 2000 } as const;
/** A worker that has run for this long counts as having started well. */
export const STEADY_MS = 10_000;
/** A worker reports the progress of its requests this often. */
export const PROGRESS_MS = 1000;
/** A worker without requests sends a message this often. */
export const HEARTBEAT_MS = 4000;
/**
 * The interval of the checks for a silent worker. One that is silent for SILENT_CHECKS_MAX of them is killed. Checks
 * are counted, and not time, so a stopped daemon does not blame its workers.
 */
export const SILENCE_CHECK_MS = 5000;
export const SILENT_CHECKS_MAX = 4;
/** A new worker may be silent for longer, because it loads its code from a disk that may be slow. */
export const SILENT_CHECKS_AT_START = 24;
/** The time beyond its grace that a closing worker gets before it is killed. It includes the lingering. */
export const CLOSE_MARGIN_MS = 5000;

/** The largest message. All settings of a pool have about 30 MiB at their limits. */
export const MESSAGE_BYTES_MAX = 128 * MiB;
/** A worker that leaves this much unread is killed. Only events and settings reach it unasked. */
export const UNREAD_BYTES_MAX = 64 * MiB;
