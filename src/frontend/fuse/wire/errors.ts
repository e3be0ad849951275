/** The only place that turns a handler's exception into an errno for the kernel. */
import { isBug, reportIfBug } from '../../../base/bugs.js';
import { DecodeError } from '../../../base/data/bytes.js';
import { errnoNumber, OperatingError } from '../../../base/errors.js';
import { ERRNO_MAX } from './protocol.js';

/** An errno, and whether the failure was expected. Unexpected failures are logged. */
export interface FuseFailure {
  /** Positive, 1 … ERRNO_MAX. */
  readonly errno: number;
  readonly expected: boolean;
  /** A programmer error: after the reply the process must end. */
  readonly fatal: boolean;
}

const EIO = errnoNumber('EIO');
const EINVAL = errnoNumber('EINVAL');

/** Returns the errno for `thrown`. */
export function classifyFailure(thrown: unknown): FuseFailure {
  if (thrown instanceof OperatingError) {
    const errno = thrown.errno;
    return { errno: errno > 0 && errno <= ERRNO_MAX ? errno : EIO, expected: thrown.code !== 'EIO', fatal: false };
  }
  if (thrown instanceof DecodeError) return { errno: EINVAL, expected: false, fatal: false };
  reportIfBug(thrown);
  return { errno: EIO, expected: false, fatal: isBug(thrown) };
}
