/** Decides which buckets a user may reach, and whose locks the user may weaken. No other file makes these decisions. */
import type { User } from '../../../namespace/api/accounts.js';
import type { Bucket, ObjectStore } from '../../../namespace/api/object-store.js';
import type { S3Request } from '../api/exchange.js';
import { bypassOf } from '../api/object-lock.js';
import { S3Error } from '../protocol/errors.js';

export function mayReach(user: User, bucket: Bucket): boolean {
  return user.policies.includes('admin') || bucket.owner === user.name;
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

/** A lock in a bucket without Object Lock was set through the mount, and is not the owner's to weaken. */
function mayWeakenLocks(user: User, bucket: Bucket): boolean {
  return user.policies.includes('admin') || (bucket.objectLock === true && bypassOf(bucket) === 'owner');
}

/** @throws S3Error AccessDenied */
export function checkMayWeakenLocks(user: User, bucket: Bucket, action: string): void {
  if (!mayWeakenLocks(user, bucket)) throw new S3Error('AccessDenied', `In this bucket only an admin may ${action}.`);
}

/** Returns true if the request asks to bypass governance mode, and its user may. Otherwise the header has no effect. */
export function bypassesGovernance({ headers, user }: S3Request, bucket: Bucket): boolean {
  return headers.get('x-amz-bypass-governance-retention')?.toLowerCase() === 'true' && mayWeakenLocks(user, bucket);
}
