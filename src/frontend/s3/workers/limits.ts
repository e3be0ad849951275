/** The limits of the worker processes, each with the reason for its value. */

/** A worker without requests sends a message this often. */
export const HEARTBEAT_MS = 4000;
/**
 * The interval of the checks for a silent worker. One that is silent for SILENT_CHECKS_MAX of them is killed. Checks
 * are counted, and not time, so a stopped daemon does not blame its workers.
 */
export const SILENCE_CHECK_MS = 5000;
export const SILENT_CHECKS_MAX = 4;
