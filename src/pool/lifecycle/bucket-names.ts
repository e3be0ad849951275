/** Finds the bucket that a command names. */
import { OperatingError } from '../../base/errors.js';
import type { Bucket, ObjectStore } from '../../engine/namespace/api/object-store.js';

/** Returns the bucket with this name, which must exist. @throws OperatingError ENOENT */
export function bucketNamed({ buckets }: ObjectStore, name: string): Bucket {
  const bucket = buckets.get(name);
  if (bucket !== undefined) return bucket;
  throw new OperatingError('ENOENT', `there is no bucket "${name}"`, { hint: '"ostraka bucket list" shows them.' });
}
