/**
 * Puts back the older versions and delete markers that were deleted permanently since a snapshot. They keep their ids,
 * because an id never denotes another content. They follow the current files, so that the newest row of a key without a
 * file is always a delete marker.
 */
import { refuse } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { IndexRange } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { withClass } from '../../../metadata/index/schema/class-rows.js';
import {
  changedInode,
  INODE_COMPLIANCE,
  INODE_HIDDEN,
  INODE_LOCK_FLAGS,
  INODE_ORDINARY_PATH,
  INODE_SOFT_RETENTION,
  type InodeRow,
} from '../../../metadata/index/schema/inode-row.js';
import {
  bucketVersionRange,
  decodeVersion,
  versionKey,
  versionRange,
  type VersionRow,
} from '../../../metadata/index/schema/version-rows.js';
import { isDirectory, isRegular } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import { versionIdText } from '../../namespace/api/version-ids.js';
import { newestOlder, olderVersion, putVersion } from '../../objects/history.js';
import { classOfKey, findObject, quotaOfKey, summariseObject } from '../../objects/key-lookup.js';
import { pathToObjectKey } from '../../objects/key-places.js';
import { pastPrefix, toText } from '../../objects/keys.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { RestorePath, RestoreRun } from './restore-run.js';
import type { BucketAbove } from './restored-buckets.js';
import type { RestoredSettings } from './restored-settings.js';

/** What the live bucket has in the place of a saved version: the same one with its inode, an obstacle, or room. */
type Standing = { readonly ino: Ino } | { readonly obstacle: string } | undefined;

/**
 * Returns the copy with the identity of the version `source`. The ETag of a file that the mount wrote would change with
 * the inode.
 */
function asVersion(copy: InodeRow, source: InodeRow, flags: number): InodeRow {
  const etag = source.etag || summariseObject('', source).etag;
  const lockedUntilMs = flags === 0 ? 0 : source.lockedUntilMs;
  return changedInode(copy, {
    version: source.version,
    etag,
    lockedUntilMs,
    flags: copy.flags | (source.flags & flags),
  });
}

async function standingOf(change: MetadataTransaction, { directory }: Bucket, saved: VersionRow): Promise<Standing> {
  const { key, version, order, ino } = saved;
  const current = (await findObject(change, directory, key))?.row;
  const same =
    current?.version === version
      ? { ino: current.ino, order: NaN }
      : await olderVersion(change, directory, key, version);
  if (same !== undefined) {
    return version !== 0 || same.order === order || (ino !== 0 && same.ino === ino)
      ? same
      : { obstacle: 'another version has this id now' };
  }
  if (current !== undefined) {
    return current.version !== 0 && current.version < order ? { obstacle: 'an older one is current now' } : undefined;
  }
  const hasNewer = ((await newestOlder(change, directory, key))?.order ?? 0) > order;
  return ino === 0 || hasNewer ? undefined : { obstacle: 'the version that followed it could not be restored' };
}

export class RestoredVersions {
  constructor(
    private readonly run: RestoreRun,
    private readonly settings: RestoredSettings,
  ) {}

  /**
   * Returns the copy of a current file with its version id, if that id is free and the key has nothing newer. Otherwise
   * the copy is returned as it is, and becomes a new version.
   */
  async withOwnId(
    change: MetadataTransaction,
    above: BucketAbove | undefined,
    path: RestorePath,
    source: InodeRow,
    copy: InodeRow,
  ): Promise<InodeRow> {
    if (above?.live?.versioning === undefined || above.saved.versioning === undefined || !isRegular(source.mode)) {
      return copy;
    }
    const { directory } = this.run.dependencies.changes.checkBucket(above.live);
    const key = pathToObjectKey({ bucket: above.live, names: path.slice(above.depth) });
    if (key !== undefined) {
      const isTaken =
        (await findObject(change, directory, key)) ?? (await olderVersion(change, directory, key, source.version));
      if (isTaken !== undefined || ((await newestOlder(change, directory, key))?.order ?? 0) > this.run.snapshot.id) {
        return copy;
      }
    }
    // A file from before versioning began may have a path that is no key, which the mount could not create now.
    change.skipVersioning();
    return asVersion(
      copy,
      source,
      (source.flags & INODE_SOFT_RETENTION) === 0 ? 0 : INODE_SOFT_RETENTION | INODE_COMPLIANCE,
    );
  }

  /**
   * Restores the versions of a file, or of all keys below a directory.
   * @param from its path in the snapshot
   * @param path the path that it has now
   */
  async restore(
    { saved, live, depth }: BucketAbove,
    source: InodeRow,
    from: RestorePath,
    path: RestorePath,
  ): Promise<void> {
    const { run } = this;
    const range = rangeOf(saved, from.slice(depth), isDirectory(source.mode));
    if (range === undefined || (await run.state.scan({ ...range, limit: 1 })).length === 0) return;
    if (live?.versioning === undefined) {
      const why = run.inPlace
        ? `the path is not in the bucket "${saved.name}" with versioning now`
        : 'a copy at another path has none';
      return run.omit(path, 'version', `the older versions and delete markers are left out, because ${why}`);
    }
    await this.restoreRange(live, range, path.slice(0, depth));
  }

  /** Restores a range of the snapshot's version rows into the bucket whose directory is at `path`. */
  async restoreRange(live: Bucket, range: IndexRange, path: RestorePath): Promise<void> {
    const { run } = this;
    const one = (row: VersionRow): Promise<void> => {
      const shown = [...path, ...row.key.split('/')];
      return run.trying(shown, () => this.#restoreOne(live, row, shown));
    };
    // The null version is the first row of its key, whatever its age. It waits for the newer ones.
    let waiting: VersionRow | undefined;
    for await (const rows of pages(run.state, range, run.dependencies.clock)) {
      for (const row of rows.map(decodeVersion)) {
        if (waiting !== undefined && (waiting.key !== row.key || waiting.order > row.order)) {
          await one(waiting);
          waiting = undefined;
        }
        if (row.version === 0) waiting = row;
        else await one(row);
      }
    }
    if (waiting !== undefined) await one(waiting);
    run.checkLive();
  }

  async #restoreOne(bucket: Bucket, saved: VersionRow, path: RestorePath): Promise<void> {
    const { run, settings } = this;
    const { key, version } = saved;
    const name = `${saved.ino === 0 ? 'the delete marker' : 'version'} ${versionIdText(version)}`;
    const standing = (change: MetadataTransaction): Promise<Standing> =>
      standingOf(change, run.dependencies.changes.checkBucket(bucket), saved);
    const put = (change: MetadataTransaction, ino: Ino): void => {
      change.skipVersioning();
      putVersion(change, { ...saved, bucket: bucket.directory, ino });
      change.onCommit(() => run.progress.versions++);
    };
    const found = await run.step(async (change) => {
      const there = await standing(change);
      if (there === undefined && saved.ino === 0) put(change, 0);
      return there;
    });
    if (found !== undefined && 'obstacle' in found) {
      return run.omit(path, 'version', `${name} is left out, because ${found.obstacle}`);
    }
    if (saved.ino === 0) return;
    const source = await run.state.linkedInode(saved.ino);
    run.checkLive();
    if (source === undefined) {
      refuse('EIO', `${name} in the snapshot points to inode ${saved.ino}, which does not exist`);
    }
    if (found !== undefined) return settings.lock(source, found.ino, path);
    await run.copy(source, async (change, copy) => {
      if ((await standing(change)) !== undefined) {
        refuse('EEXIST', `the key ${JSON.stringify(toText(key))} changed while ${name} was restored`);
      }
      const row = await run.withAccess(change, source, copy, path, { present: [], isExposed: false });
      const kept = asVersion(row, source, INODE_HIDDEN | INODE_ORDINARY_PATH | INODE_LOCK_FLAGS | INODE_SOFT_RETENTION);
      const quota = change.quotas.effective(await quotaOfKey(change, bucket.directory, key));
      const storageClass = settings.classOf(source) ?? (await classOfKey(change, bucket.directory, key));
      const linked = withClass(changedInode(kept, { links: 1, parent: source.parent, quota }), storageClass);
      change.putInode(linked);
      change.onCommit(() => settings.compareClass(source, linked, path, undefined));
      put(change, copy.ino);
    });
  }
}

/** Returns the range of the version rows of the key at a path in a bucket, or of all keys below it. */
function rangeOf(bucket: Bucket, names: RestorePath, isDir: boolean): IndexRange | undefined {
  const { directory } = bucket;
  if (names.length === 0) return bucketVersionRange(directory, CHANGE_STEP_ROWS);
  const key = pathToObjectKey({ bucket, names }, isDir);
  if (key === undefined || !isDir) {
    return key === undefined ? undefined : versionRange(directory, key, CHANGE_STEP_ROWS);
  }
  return {
    start: versionKey(directory, key, 0),
    end: versionKey(directory, pastPrefix(key), 0),
    limit: CHANGE_STEP_ROWS,
  };
}
