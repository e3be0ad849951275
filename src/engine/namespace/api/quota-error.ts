/**
 * The refusal of a change that would exceed a quota. Its message names no path, so a front end may pass it on to a
 * client.
 */
import { OperatingError } from '../../../base/errors.js';

export class QuotaError extends OperatingError {
  /** @param holder such as `bucket "photos"` @param limit such as `10.0 MiB` */
  constructor(holder: string, limit: string) {
    super('EDQUOT', `the quota of ${holder} allows ${limit}`, {
      hint: 'Delete files, or raise the limit with "ostraka quota set".',
    });
  }
}
