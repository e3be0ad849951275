/**
 * Finds what a rollback leaves as it is, because the snapshot says nothing about it: excluded and purged paths, with
 * all keys and versions below them. Another owner, policy or versioning would expose or drop those, so a bucket around
 * such a path is left too, unless its settings are those of the snapshot.
 */
import { isDeepStrictEqual } from 'node:util';
import { refuse } from '../../../base/errors.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { tableRows } from '../../../metadata/index/schema/table-rows.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import type { Purges } from '../../namespace/api/path-history.js';
import type { SnapshotExclusions } from '../../namespace/api/snapshots.js';
import { CONTINUED, ESCAPED_KEYS_DIRECTORY, unescapeKey } from '../../objects/keys.js';
import { type RestorePath, type RestoreRun, hasPathPrefix } from '../snapshots/restore-run.js';

export interface KeptPathsDependencies {
  readonly purges: Pick<Purges, 'holders'>;
  readonly snapshots: { readonly exclusions: Pick<SnapshotExclusions, 'list' | 'of'> };
}

/** The message for a bucket that a rollback leaves alone because of an excluded or purged path. */
export const BUCKET_IS_KEPT =
  'the bucket is not rolled back, because it has an excluded or purged path, and other settings than in the snapshot; "ostraka snapshot restore" brings its files back';

/** Returns the path that a file in `.s3-keys` would have by its key, and any other path as it is. */
function pathByKey(path: RestorePath): RestorePath {
  const at = path.indexOf(ESCAPED_KEYS_DIRECTORY);
  if (at < 0 || at === path.length - 1) return path;
  const parts = path.slice(at + 1, -1).map((name) => name.slice(0, -CONTINUED.length));
  const key = unescapeKey([...parts, path.at(-1)].join(''));
  return [...path.slice(0, at), ...key.split('/')];
}

export class KeptPaths {
  #paths: readonly RestorePath[] = [];
  readonly #buckets = new Set<Ino>();

  /** @throws OperatingError EINVAL if the directory to roll back is itself a bucket that is kept */
  async load(run: RestoreRun, { purges, snapshots }: KeptPathsDependencies, top: RestorePath): Promise<void> {
    const marked = await snapshots.exclusions.list();
    const lacking = await snapshots.exclusions.of(run.snapshot);
    this.#paths = [...marked.map(({ path }) => path), ...lacking, ...run.purgedPaths()];
    if (this.#paths.length === 0) return;

    const saved = new Map<Ino, Bucket>();
    for await (const bucket of tableRows(run.state, 'bucket', run.dependencies.clock)) {
      saved.set(bucket.directory, bucket);
    }
    for (const path of this.#paths) {
      const { buckets } = run.dependencies.metadataStore;
      const above = await directoriesAbove(run, path);
      const changed = above.filter((ino) => !isDeepStrictEqual(buckets.get(ino), saved.get(ino)));
      if (changed.length === 0) continue;
      const { isPresent } = await purges.holders(path);
      if (!isPresent) continue;
      for (const ino of changed) this.#buckets.add(ino);
      if (hasPathPrefix(path, top) && changed.includes(above[top.length] ?? 0)) refuse('EINVAL', BUCKET_IS_KEPT);
    }
  }

  /** Returns true if a path, or the key of a file, lies in one that is kept. */
  has(path: RestorePath): boolean {
    return this.#paths.some((kept) => hasPathPrefix(path, kept) || hasPathPrefix(pathByKey(path), kept));
  }

  hasBucket(directory: Ino): boolean {
    return this.#buckets.has(directory);
  }
}

/** Returns the live inodes that lead to a path, as far as they exist. */
async function directoriesAbove({ dependencies }: RestoreRun, path: RestorePath): Promise<Ino[]> {
  const found = [ROOT_INO];
  for (const name of path.slice(0, -1)) {
    const entry = await dependencies.metadataStore.dirent(found.at(-1) ?? ROOT_INO, name);
    if (entry === undefined) break;
    found.push(entry.ino);
  }
  return found;
}
