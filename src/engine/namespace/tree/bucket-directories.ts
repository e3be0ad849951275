/** Keeps changes through the mount from removing a bucket's directory or nesting buckets. */
import { OperatingError } from '../../../base/errors.js';
import { type InodeRow, ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import type { BucketRow } from '../../../metadata/index/schema/bucket-rows.js';
import type { Ino } from '../api/namespace.js';
import { DIRECTORY_DEPTH_MAX } from '../limits.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';

/** The committed buckets, by their directories. */
export type BucketDirectories = ReadonlyMap<Ino, BucketRow>;

/** Returns a directory and those above it. */
async function upFrom(change: MetadataTransaction, ino: Ino): Promise<Ino[]> {
  const path = [ino];
  for (let at = ino; at !== ROOT_INO && path.length < DIRECTORY_DEPTH_MAX; path.push(at)) {
    at = (await change.inode(at))?.parent ?? ROOT_INO;
  }
  return path;
}

/** Returns the bucket whose directory is `ino` or lies above it. */
export async function bucketAround(
  change: MetadataTransaction,
  buckets: BucketDirectories,
  ino: Ino,
): Promise<BucketRow | undefined> {
  return buckets.get((await upFrom(change, ino)).find((each) => buckets.has(each)) ?? 0);
}

/** Returns a bucket whose directory is `ino` or lies below it. */
export async function bucketWithin(
  change: MetadataTransaction,
  buckets: BucketDirectories,
  ino: Ino,
): Promise<BucketRow | undefined> {
  for (const bucket of buckets.values()) {
    if ((await upFrom(change, bucket.directory)).includes(ino)) return bucket;
  }
  return undefined;
}

/**
 * Checks that a directory is not that of a bucket.
 * @throws OperatingError EBUSY, as for a mount point
 */
export function checkNotBucket(buckets: BucketDirectories, ino: Ino): void {
  const bucket = buckets.get(ino);
  if (bucket !== undefined) throw new OperatingError('EBUSY', `the directory is the bucket "${bucket.name}"`);
}

/**
 * Checks that a directory may move to `parent` without nesting buckets.
 * @throws OperatingError EBUSY if moving the directory to `parent` would put one bucket inside another
 */
export async function checkNoNesting(
  change: MetadataTransaction,
  buckets: BucketDirectories,
  moved: InodeRow,
  parent: Ino,
): Promise<void> {
  const outer = await bucketAround(change, buckets, parent);
  // A directory that is inside a bucket contains none, which saves the search.
  if (outer === undefined || (await bucketAround(change, buckets, moved.parent)) !== undefined) return;
  const inner = await bucketWithin(change, buckets, moved.ino);
  if (inner !== undefined) {
    throw new OperatingError('EBUSY', `the bucket "${inner.name}" cannot be inside the bucket "${outer.name}"`);
  }
}
