/** Lets a test go on after a failure that it has provoked. */
import { crashOnBug } from '../../src/base/errors.js';

/** A rejection handler that ignores operating errors. */
export function ignoreFailure(thrown: unknown): undefined {
  crashOnBug(thrown);
}
