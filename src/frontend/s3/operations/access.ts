/** Decides which buckets a user may reach. No other file makes that decision. */
import type { Bucket, ObjectStore, User } from '../../../namespace/api/object-store.js';
import { S3Error } from '../protocol/errors.js';

export function mayReach(user: User, bucket: Bucket): boolean {
  return user.admin || bucket.owner === user.name;
}

/**
 * Returns a bucket that the user may read and write.
 * @param expectedOwner the value of an `x-amz-expected-bucket-owner` header
 * @throws S3Error NoSuchBucket, AccessDenied
 */
export function reachBucket(store: ObjectStore, user: User, name: string, expectedOwner?: string): Bucket {
  const bucket = store.buckets.get(name);
  if (bucket === undefined) throw new S3Error('NoSuchBucket', undefined, { fields: { BucketName: name } });
  if (!mayReach(user, bucket) || (expectedOwner !== undefined && expectedOwner !== bucket.owner)) throw new S3Error('AccessDenied');
  return bucket;
}
