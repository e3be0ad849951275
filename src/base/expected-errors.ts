/**
 * Rejection handlers that ignore errors. Each either names the codes that the caller expects, or says why no failure
 * can matter. A failure must not pass for "absent" or "done" (I15), and a programmer error always ends the process.
 */
import { asOperatingError, crashOnBug, type ErrnoName } from './errors.js';

/** Returns a handler that turns errors with these codes into undefined, and throws all others as operating errors. */
export function ignoreCodes(...codes: readonly ErrnoName[]): (thrown: unknown) => undefined {
  return (thrown) => {
    const error = asOperatingError(thrown);
    if (!codes.includes(error.code)) throw error;
  };
}

/** Ignores that a path does not exist. */
export const ignoreAbsent = ignoreCodes('ENOENT', 'ENOTDIR');

function ignoreAny(thrown: unknown): undefined {
  crashOnBug(thrown);
}

/** Ignores a failure to close, undo or remove something after the outcome of the work is settled. */
export const ignoreInCleanup = ignoreAny;

/** Ignores the failure of a step that a timer or the next run repeats. */
export const ignoreUntilRetry = ignoreAny;

/** Ignores a failure that another caller, a later step, the log or the status reports. */
export const ignoreReportedElsewhere = ignoreAny;

/** Ignores a failure that only ends a connection, or means that the other end is gone. */
export const ignoreDisconnect = ignoreAny;

/** Ignores the failure of a step that the result does not depend on, such as tuning or a shortcut with a fallback. */
export const ignoreOptionalStep = ignoreAny;

/** Turns a failed inquiry into undefined. The caller must take that for "unknown", and claim nothing from it. */
export const ignoreAsUnknown = ignoreAny;
