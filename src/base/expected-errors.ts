/**
 * Rejection handlers that ignore only the errors that a caller expects. Any other failure must not pass for "absent" or
 * "done" (I15).
 */
import { asOperatingError, type ErrnoName } from './errors.js';

/** Returns a handler that turns errors with these codes into undefined, and throws all others as operating errors. */
export function ignoreCodes(...codes: readonly ErrnoName[]): (thrown: unknown) => undefined {
  return (thrown) => {
    const error = asOperatingError(thrown);
    if (!codes.includes(error.code)) throw error;
  };
}

/** Ignores that a path does not exist. */
export const ignoreAbsent = ignoreCodes('ENOENT', 'ENOTDIR');
