/**
 * The refusal of a change in a read-only tree. Front ends tell it apart from a pool that is read-only, because a retry
 * cannot succeed.
 */
import { OperatingError } from '../../../base/errors.js';

export class MirrorError extends OperatingError {
  constructor(
    message = 'a mirror is read-only until it is promoted',
    hint = 'Change the files at their source, or make the mirror writable with "ostraka backup promote".',
  ) {
    super('EROFS', message, { hint });
  }
}
