/** The rules for a bucket's versioning state, and for the locks that its new versions get. */
import { DAY_MS } from '../../base/limits.js';
import { refuse } from '../../base/errors.js';
import {
  changedInode,
  INODE_COMPLIANCE,
  INODE_SOFT_RETENTION,
  type InodeRow,
} from '../../metadata/index/schema/inode-row.js';
import type { Retention } from '../namespace/api/locks.js';
import { ObjectError, type Bucket, type ObjectLock, type VersioningChange } from '../namespace/api/object-store.js';
import { DEFAULT_RETENTION_MAX } from '../namespace/limits.js';

/** Returns the bucket after the change. @throws ObjectError InvalidBucketState; OperatingError EINVAL */
export function withVersioning(bucket: Bucket, change: VersioningChange): Bucket {
  const { defaultRetention: before, ...rest } = bucket;
  const versioning = change.state ?? bucket.versioning;
  const objectLock = change.objectLock ?? bucket.objectLock;
  const defaultRetention = change.defaultRetention === undefined ? before : change.defaultRetention;
  if (objectLock && versioning !== 'enabled') {
    throw new ObjectError('InvalidBucketState', 'the versioning of a bucket with Object Lock must be enabled');
  }
  if (defaultRetention) {
    const { count, unit } = defaultRetention;
    if (!objectLock) throw new ObjectError('InvalidBucketState', 'a default retention needs Object Lock');
    if (!Number.isInteger(count) || count < 1 || count > DEFAULT_RETENTION_MAX[unit]) {
      refuse('EINVAL', `a default retention lasts 1 to ${DEFAULT_RETENTION_MAX[unit]} ${unit}`);
    }
  }
  return {
    ...rest,
    ...(versioning && { versioning }),
    ...(objectLock && { objectLock }),
    ...(defaultRetention && { defaultRetention }),
  };
}

/**
 * Checks that the bucket has Object Lock.
 * @throws ObjectError NoObjectLock
 */
export function checkObjectLock({ name, objectLock }: Bucket): void {
  if (!objectLock) throw new ObjectError('NoObjectLock', `the bucket "${name}" does not have Object Lock`);
}

/** Returns the lock if it restricts anything. @throws ObjectError NoObjectLock */
export function checkedLock(bucket: Bucket, lock: ObjectLock | undefined): ObjectLock | undefined {
  if (lock === undefined || (lock.retention === undefined && !lock.legalHold)) return undefined;
  checkObjectLock(bucket);
  return { retention: lock.retention, legalHold: lock.legalHold };
}

function defaultRetentionFrom({ defaultRetention }: Bucket, startMs: number): Retention | undefined {
  if (defaultRetention === undefined) return undefined;
  const { mode, count, unit } = defaultRetention;
  const start = new Date(startMs);
  return {
    mode,
    untilMs: unit === 'days' ? start.getTime() + count * DAY_MS : start.setUTCFullYear(start.getUTCFullYear() + count),
  };
}

/** Returns the lock of a version that is put with `given`, if it has any. @throws ObjectError NoObjectLock */
export function lockOfPut(bucket: Bucket, given: ObjectLock | undefined, startMs: number): ObjectLock | undefined {
  return checkedLock(bucket, {
    retention: given?.retention ?? defaultRetentionFrom(bucket, startMs),
    legalHold: given?.legalHold === true,
  });
}

/** Gives a version that the mount has written the bucket's default retention. See INODE_SOFT_RETENTION. */
export function withSoftRetention(row: InodeRow, bucket: Bucket, startMs: number): InodeRow {
  const retention = defaultRetentionFrom(bucket, startMs);
  if (retention === undefined) return row;
  const flags =
    (row.flags & ~INODE_COMPLIANCE) | INODE_SOFT_RETENTION | (retention.mode === 'compliance' ? INODE_COMPLIANCE : 0);
  return changedInode(row, { flags, lockedUntilMs: retention.untilMs });
}

/** Returns the row as the rules for a permanent removal see it. */
export function withBindingRetention(row: InodeRow): InodeRow {
  return changedInode(row, { flags: row.flags & ~INODE_SOFT_RETENTION });
}
