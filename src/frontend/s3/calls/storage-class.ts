/** Reads the header that selects a storage class. */
import { S3Error } from '../protocol/errors.js';
import type { BucketCall } from './call.js';

export const STORAGE_CLASS = 'x-amz-storage-class';

/**
 * Returns the number of the class that the request names, or undefined if it names none.
 * @throws S3Error InvalidStorageClass
 */
export function wantedClass({ store: { classes }, request }: BucketCall): number | undefined {
  const name = request.headers.get(STORAGE_CLASS) ?? '';
  if (name === '') return undefined;
  const number = classes.numberOf(name.toUpperCase());
  if (number !== undefined || (request.compat === 'minio' && name === 'REDUCED_REDUNDANCY')) return number;
  throw new S3Error(
    'InvalidStorageClass',
    `The storage class is not defined. This server has ${classes.names().join(', ')}.`,
    {
      fields: { StorageClassRequested: name },
    },
  );
}
