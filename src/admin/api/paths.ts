/** Finds the bucket and the key of a path in the pool. */
import { systemClock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import { keyAt } from '../../namespace/objects/key-places.js';
import { toBytes } from '../../namespace/objects/keys.js';
import { directoryPaths } from '../../pool/jobs/inode-paths.js';
import type { Pool } from '../../pool/pool.js';

/**
 * Returns undefined if the path `rest` below the directory `ino` is in no bucket. The key has one character for each byte. It is empty for
 * the bucket's directory, and undefined if no key maps to the path.
 */
export async function placeInBucket(
  { index, namespace }: Pool,
  ino: number,
  rest: string,
): Promise<{ readonly bucket: Bucket; readonly key: string | undefined } | undefined> {
  const buckets = namespace.objects.buckets.all();
  const paths = await directoryPaths(index, systemClock, [ino, ...buckets.map(({ directory }) => directory)]);
  const above = paths.get(ino);
  if (above === undefined) throw new OperatingError('ENOENT', 'the directory is not part of the current files of the pool');
  const path = [above, toBytes(rest)].filter((part) => part !== '').join('/');
  for (const bucket of buckets) {
    const top = paths.get(bucket.directory);
    if (top === undefined || (top !== '' && !`${path}/`.startsWith(`${top}/`))) continue;
    const inside = top === '' ? path : path.slice(top.length + 1);
    return { bucket, key: inside === '' ? '' : keyAt({ bucket, names: inside.split('/') }) };
  }
  return undefined;
}
