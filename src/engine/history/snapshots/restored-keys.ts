/** Finds the place for the file of a key, since a key may have moved into or out of `.s3-keys` after the snapshot. */
import { must } from '../../../base/assert.js';
import type { Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { INODE_IMPLICIT, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { isRegular, S_IFDIR, S_IFREG } from '../../namespace/api/modes.js';
import { findAtPath, findEscaped, takes, walk } from '../../objects/key-lookup.js';
import { pathToObjectKey } from '../../objects/key-places.js';
import { makeDirectories } from '../../objects/key-tree.js';
import { ESCAPED_KEYS_DIRECTORY, escapedKeyPath } from '../../objects/keys.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { isOrdinaryPath } from '../../namespace/tree/private-paths.js';
import type { RestorePath, RestoreRun } from './restore-run.js';
import type { BucketAbove } from './restored-buckets.js';
import type { Name } from './state-paths.js';

/** A name in the live tree. */
export interface RestoreEntry extends Name {
  readonly path: RestorePath;
  /** The directory that held the source. */
  readonly oldParent: InodeRow;
  readonly bucket: BucketAbove | undefined;
  /** True for the path that the caller has named. */
  readonly isTop: boolean;
  /** See `RestoreAccessLimits`. */
  readonly isExposed: boolean;
}

/**
 * Resolves with the place at which a file is restored. A file goes into `.s3-keys`, as a PUT would, if other keys have
 * made a directory at its path. One that has left `.s3-keys` is restored where it is now. Every other file keeps its
 * place.
 */
export async function placeOfKey(run: RestoreRun, source: InodeRow, place: RestoreEntry): Promise<RestoreEntry> {
  const { bucket: { live: bucket, depth = 0 } = {}, path } = place;
  if (bucket === undefined || !isRegular(source.mode)) return place;
  const there = await run.dependencies.metadataStore.dirent(place.parent, place.name);
  const isEscaped = path[depth] === ESCAPED_KEYS_DIRECTORY;
  const key = (isEscaped ? there === undefined : there?.type === S_IFDIR)
    ? pathToObjectKey({ bucket, names: path.slice(depth) })
    : undefined;
  if (key === undefined) return place;
  const at = (parent: number | undefined, names: readonly string[]): RestoreEntry => ({
    ...place,
    parent: must(parent, 'a walk begins at the bucket'),
    name: must(names.at(-1), 'a path has a name'),
    path: [...path.slice(0, depth), ...names],
  });
  return run.step(async (change, now) => {
    if (isEscaped) {
      const moved = await findAtPath(change, bucket.directory, key);
      return moved?.row.ino === source.ino ? at(moved.parents.at(-1), moved.names) : place;
    }
    const { flags = 0 } = (await change.inode(there?.ino ?? 0)) ?? {};
    const escaped = await walk(change, bucket.directory, escapedKeyPath(key));
    if ((flags & INODE_IMPLICIT) === 0 || !takes(escaped, S_IFREG)) return place;
    const parent = await makeDirectories(
      { change, now, bucket, key },
      escaped,
      escaped.names.length - 1,
      bucket.files ?? source,
    );
    const isExposed = place.isExposed || !(await isOrdinaryPath(change, place.parent, bucket.directory));
    change.onCommit(() =>
      run.omit(path, 'path', `the file goes into ${ESCAPED_KEYS_DIRECTORY}, because other keys need a directory here`),
    );
    return { ...at(parent, escaped.names), isExposed };
  });
}

/** Frees the place of a directory from a file that the snapshot has in `.s3-keys`. Returns false for any other file. */
export async function moveKeyBack(
  run: RestoreRun,
  change: MetadataTransaction,
  now: Time,
  { bucket, path }: RestoreEntry,
): Promise<boolean> {
  if (bucket?.live === undefined) return false;
  const key = pathToObjectKey({ bucket: bucket.live, names: path.slice(bucket.depth) });
  if (key === undefined) return false;
  const saved = await findEscaped(run.state, bucket.saved.directory, key);
  return (
    saved !== undefined &&
    run.dependencies.keyTree.moveFromPath({ change, now, bucket: bucket.live, key }, saved.row.ino)
  );
}

/**
 * Refuses to restore a file into `.s3-keys` if its key now has a file at an ordinary path. A second file in `.s3-keys`
 * would be hidden by the one at the key's path, and appear when the key is removed.
 */
export async function refuseMovedKey(change: MetadataTransaction, { bucket, path }: RestoreEntry): Promise<void> {
  if (bucket?.live === undefined || path[bucket.depth] !== ESCAPED_KEYS_DIRECTORY) return;
  const key = pathToObjectKey({ bucket: bucket.live, names: path.slice(bucket.depth) });
  if (key !== undefined && (await findAtPath(change, bucket.live.directory, key)) !== undefined) {
    refuse('EEXIST', 'its key has moved to an ordinary path; restore the file to another place');
  }
}
