/** The refusals of a whole archive. */
import { MiB } from '../../../base/limits.js';
import { S3Error } from '../protocol/errors.js';
import { ARCHIVE_BYTES_MAX } from './limits.js';

export function archiveTooLarge(): S3Error {
  return new S3Error(
    'EntityTooLarge',
    `A snowball archive may have ${ARCHIVE_BYTES_MAX / MiB} MiB. Send smaller batches.`,
  );
}

export function unreadableArchive(cause: string): S3Error {
  return new S3Error('InvalidRequest', `The archive cannot be read: ${cause}.`);
}
