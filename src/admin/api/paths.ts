/** Finds what a request names by an inode or by a path from the root of the pool, and the bucket and key of a path. */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { systemClock } from '../../base/async/clock.js';
import { text, about, type Infer, integer } from '../../base/data/schemas.js';
import { OperatingError, refuse } from '../../base/errors.js';
import { decodeName, storedName } from '../../base/printable.js';
import { SUBCODES } from '../../base/subcodes.js';
import { ROOT_INO } from '../../metadata/index/schema/inode-row.js';
import { isDirectory } from '../../engine/namespace/api/modes.js';
import type { Bucket } from '../../engine/namespace/api/object-store.js';
import { pathToObjectKey } from '../../engine/objects/key-places.js';
import { toBytes, toText } from '../../engine/objects/keys.js';
import { directoryPaths } from '../../pool/jobs/inode-paths.js';
import type { Pool } from '../../pool/pool.js';
import type { OperationContext } from './operation-context.js';
import type { Parsed } from './operation.js';
import { spelledInPool } from './spelled-paths.js';

/** The bucket and the key under which S3 shows a path. */
export const objectPlaceSchema = v.object({
  bucket: text,
  key: about("The object's key. Empty for the bucket's own directory.", text),
});
export type ObjectPlace = Infer<typeof objectPlaceSchema>;

/** The request fields that name a file or directory, by its path or its inode number. */
export const placeFields = {
  path: about('A path from the root of the pool. Symbolic links are not followed.', v.optional(text)),
  ino: about('An inode number, in place of `path`.', v.optional(integer(1))),
};
export type FileReference = Parsed<typeof placeFields>;

interface Found {
  readonly ino: number;
  readonly isDirectory: boolean;
  /** The last name, with one character for each byte. The root has none. */
  readonly name?: { readonly parent: number; readonly name: string };
}

/**
 * Resolves a path in the pool. It follows no symbolic links, because their targets may be paths of the machine.
 * @throws OperatingError ENOENT, ENOTDIR, EINVAL
 */
export async function lookUp(pool: Pool, path: string, what = 'file or directory'): Promise<Found> {
  // An unset variable must not stand for the whole pool.
  if (path === '') throw new OperatingError('EINVAL', 'the path is empty', { hint: 'Write / for the entire pool.' });
  let found: Found = { ino: ROOT_INO, isDirectory: true };
  const { metadataStore } = pool.namespace;
  const typed = path.split('/').filter((each) => each !== '' && each !== '.');
  for (const part of await spelledInPool(pool, typed)) {
    if (!found.isDirectory) {
      throw new OperatingError('ENOTDIR', `"${toText(found.name?.name ?? '')}" is not a directory`, { path });
    }
    const name = { parent: found.ino, name: storedName(part) };
    const entry = await metadataStore.dirent(name.parent, name.name);
    const row = entry && (await metadataStore.inode(entry.ino));
    if (row === undefined) {
      throw new OperatingError('ENOENT', `the pool has no such ${what}`, {
        subcode: SUBCODES.notHere,
        path,
        hint: "Give a path in the pool's mount, or a path from the root of the pool.",
      });
    }
    found = { ino: row.ino, isDirectory: isDirectory(row.mode), name };
  }
  return found;
}

/**
 * Returns the inode that a request names.
 * @throws OperatingError EINVAL unless exactly one of the two fields is given
 */
export async function findPlace(pool: Pool, { ino, path }: FileReference): Promise<Pick<Found, 'ino' | 'name'>> {
  if (path !== undefined && ino !== undefined) refuse('EINVAL', 'the request has both "path" and "ino"');
  if (path !== undefined) return lookUp(pool, path);
  if (ino === undefined) refuse('EINVAL', 'the request needs the field "path"');
  return { ino };
}

/**
 * Returns the bucket and the key of the path `rest` below the directory `ino`, or undefined if it is in no bucket. The
 * key has one character for each byte. It is empty for the bucket's directory, and undefined if no key maps to the
 * path.
 */
export async function placeInBucket(
  { index, namespace }: Pool,
  ino: number,
  rest: string,
): Promise<{ readonly bucket: Bucket; readonly key: string | undefined } | undefined> {
  const buckets = namespace.objects.buckets.all();
  const paths = await directoryPaths(index, systemClock, [ino, ...buckets.map(({ directory }) => directory)]);
  const above = paths.get(ino);
  if (above === undefined) {
    throw new OperatingError('ENOENT', 'the directory is not part of the current files of the pool');
  }

  const path = [above, toBytes(rest)].filter((part) => part !== '').join('/');
  for (const bucket of buckets) {
    const top = paths.get(bucket.directory);
    if (top === undefined || (top !== '' && !`${path}/`.startsWith(`${top}/`))) continue;
    const inside = top === '' ? path : path.slice(top.length + 1);
    return { bucket, key: inside === '' ? '' : pathToObjectKey({ bucket, names: inside.split('/') }) };
  }
  return undefined;
}

/**
 * Refuses a path that would create a top-level directory with the name of another partition's bucket. The directory
 * would pass for that bucket, although S3 does not show its files.
 * @throws OperatingError EXDEV
 */
export async function refuseForeignBucket(
  { cluster, pool }: OperationContext,
  [name]: readonly string[],
): Promise<void> {
  if (name === undefined || cluster === undefined || pool.namespace.objects.buckets.get(name) !== undefined) return;
  const partition = await cluster.partitionOf(name);
  if (partition === undefined || partition === cluster.partition) return;
  const entry = await pool.namespace.metadataStore.dirent(ROOT_INO, name);
  if (entry === undefined) {
    throw new OperatingError(
      'EXDEV',
      `the bucket "${name}" is in partition ${partition}, so S3 would not show files at /${name} in this one`,
      { hint: 'Choose another directory, or the partition of the bucket.' },
    );
  }
}

export const formatSnapshotPath = (names: readonly string[]): string =>
  `/${decodeName(Buffer.from(names.join('/'), 'latin1'))}`;
