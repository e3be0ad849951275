/**
 * Assertions for what must hold whatever the input and the disks do. A failed assertion ends the process even if its exception is caught
 * (bugs.ts), because crash recovery is safe and continuing is not.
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
 * @param message as a function where it is put together of numbers, on paths where that would take longer than the rest of it
 */
export function assert(condition: unknown, message: string | (() => string)): asserts condition {
  if (!condition) throw new AssertionError(typeof message === 'string' ? message : message());
}

/** Asserts that `value` is there and returns it. */
export function must<T>(value: T | undefined | null, message: string | (() => string)): T {
  assert(value !== undefined && value !== null, message);
  return value;
}
