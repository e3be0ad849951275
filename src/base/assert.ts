/**
 * Assertions for what must hold whatever the input and the disks do. A failed assertion ends the process even if its
 * exception is caught (bugs.ts), because crash recovery is safe and continuing is not.
 */
import { reportIfBug } from './bugs.js';

export class AssertionError extends Error {
  override readonly name = 'AssertionError';

  constructor(message: string) {
    super(message);
    reportIfBug(this);
  }
}

/**
 * Ends the process unless `condition` holds.
 * @param message a hot path passes a function, so that the text is built only on failure
 */
export function assert(condition: unknown, message: string | (() => string)): asserts condition {
  if (!condition) throw new AssertionError(typeof message === 'string' ? message : message());
}

/** Asserts that `value` is neither undefined nor null, and returns it. */
export function must<T>(value: T | undefined | null, message: string | (() => string)): T {
  assert(value !== undefined && value !== null, message);
  return value;
}
