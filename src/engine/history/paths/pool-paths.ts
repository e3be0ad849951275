/**
 * The path store of one pool. It collects content in the object store's drafts, names it as a restore does, and commits
 * through the object store's change feed. The lock guard, the quotas and `objects/mount-versions.ts` judge each of
 * these transactions.
 */
import { must } from '../../../base/assert.js';
import type { Clock, Time } from '../../../base/async/clock.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import { changedInode, INODE_HAS_XATTRS, ROOT_INO, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { direntRange, xattrKey } from '../../../metadata/index/schema/tables.js';
import { ACCESS_ACL } from '../../namespace/api/acl.js';
import { hasLock, LockError, explainProtection } from '../../namespace/api/locks.js';
import { S_IFDIR, S_IFREG } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Bucket, Draft, Metadata, FileOwner } from '../../namespace/api/object-store.js';
import type {
  FileContentReader,
  PoolPath,
  PathListing,
  PathListOptions,
  PathStore,
} from '../../namespace/api/path-store.js';
import type { Snapshot } from '../../namespace/api/snapshots.js';
import type { Files } from '../../namespace/files/files.js';
import type { LockedFiles } from '../../namespace/files/locked-files.js';
import { ContentDraft, sealed, type DraftOptions } from '../../objects/content-draft.js';
import { walk, type TreeReader, type Walk } from '../../objects/key-lookup.js';
import type { ObjectChanges } from '../../objects/object-changes.js';
import { nameInKey } from '../snapshots/state-paths.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { bucketAround, bucketWithin } from '../../namespace/tree/bucket-directories.js';
import { directory, entry, newInodeRow, target, type Directories } from '../../namespace/tree/directories.js';
import { makeDirectory, newRow, publishFile } from '../../namespace/tree/entries.js';
import { madePrivate } from '../../namespace/tree/private-paths.js';
import { followDirectories, checkWritablePath } from '../../namespace/tree/mirror-directories.js';
import type { Renames } from '../../namespace/tree/rename.js';
import { checkPath, PathReader, resolvePoolPath, type PathReaderOptions } from './path-reader.js';

/**
 * The directories that one change may make. They must fit in one transaction, and in the mount's record of outdated
 * names.
 */
const NEW_DIRECTORIES_MAX = 64;
/** The removals between two yields. */
const YIELD_STEPS = 8;

export type PoolPathsOptions = DraftOptions &
  PathReaderOptions & {
    readonly clock: Pick<Clock, 'now' | 'yield'>;
    readonly changes: ObjectChanges;
    readonly directories: Directories;
    readonly renames: Renames;
    readonly files: Pick<Files, 'commitInode'>;
    readonly lockedFiles: Pick<LockedFiles, 'checkMove'>;
    /** @throws OperatingError EROFS */
    readonly checkWritable: () => void;
  };

/** Returns how far the path of a new entry exists. @throws OperatingError ENOTDIR, ENAMETOOLONG */
async function walkTo(tree: TreeReader, path: PoolPath): Promise<Walk> {
  const found = await walk(tree, ROOT_INO, path);
  const missing = path.length - found.parents.length;
  if (missing > 0 && found.entry !== undefined) refuse('ENOTDIR', 'a part of the path is not a directory');
  if (missing > NEW_DIRECTORIES_MAX) {
    refuse('ENAMETOOLONG', `the path needs more than ${NEW_DIRECTORIES_MAX} new directories`);
  }
  return found;
}

/** @throws OperatingError EISDIR, EEXIST */
function checkVacant({ entry: found }: Walk, overwrite: boolean): void {
  if (found?.type === S_IFDIR) refuse('EISDIR', 'a directory has this name');
  if (found !== undefined && !overwrite) refuse('EEXIST', 'a file has this name');
}

const lastOf = <T>(items: readonly T[]): T => must(items.at(-1), 'a path has a name, and a walk begins at the root');

/** Returns the row of a new file with the owner, the permissions and the ACL of `old`, but without its set-id bits. */
async function rowLike(
  change: MetadataTransaction,
  old: InodeRow,
  parent: Ino,
  ino: Ino,
  now: Time,
): Promise<InodeRow> {
  const { uid, gid, mode } = old;
  const row = newInodeRow(
    change,
    await directory(change, parent),
    undefined,
    S_IFREG | (mode & 0o777),
    { uid, gid, pid: 0 },
    now,
    ino,
  );
  const acl = await change.get(xattrKey(old.ino, ACCESS_ACL));
  if (acl !== undefined) change.put(xattrKey(ino, ACCESS_ACL), acl);
  return changedInode(row, { gid, flags: row.flags | (acl === undefined ? 0 : INODE_HAS_XATTRS) });
}

export class PoolPathStore implements PathStore {
  constructor(private readonly options: PoolPathsOptions) {}

  /** A client lists before it changes anything, so the mount learns early that changes may bypass it. */
  #begin(path: PoolPath): void {
    checkPath(path);
    this.options.changes.usesPaths = true;
  }

  async #beginChange(path: PoolPath): Promise<void> {
    this.#begin(path);
    if (path.length === 0) refuse('EINVAL', "the path is the pool's root directory");
    this.options.checkWritable();
    if (this.options.changes.isMountedExclusively === true) {
      throw new OperatingError(
        'EROFS',
        'only the mount can change files while the pool is mounted with the fuse-native binding',
        {
          hint: 'Mount the pool with the default binding, or unmount it and run "ostraka serve".',
        },
      );
    }
    await checkWritablePath(this.options.metadataStore, path);
  }

  /** Reads a path. Without a snapshot that is the live tree, or the old state of a mirror that is changing. */
  async #read<T>(
    path: PoolPath,
    snapshot: Snapshot | undefined,
    read: (reader: PathReader, path: PoolPath) => Promise<T>,
    discard?: (result: T) => Promise<void>,
  ): Promise<T> {
    const { metadataStore } = this.options;
    const { mirrors, snapshots } = metadataStore;
    this.#begin(path);
    if (snapshot !== undefined || mirrors.size === 0) return read(new PathReader(this.options, snapshot), path);
    const { transitions, changing } = mirrors;
    const { mirror, depth } = await followDirectories(metadataStore, ROOT_INO, path);
    const old =
      mirror === changing?.directory ? snapshots.live.find(({ id }) => id === changing?.receipt?.before) : undefined;
    if (old !== undefined) return read(new PathReader(this.options, old, mirror), path.slice(depth));
    const result = await read(new PathReader(this.options, undefined), path);
    if (mirrors.transitions === transitions) return result;
    await discard?.(result);
    return this.#read(path, snapshot, read, discard);
  }

  async list(path: PoolPath, options: PathListOptions, snapshot?: Snapshot): Promise<PathListing> {
    return this.#read(path, snapshot, (reader, below) => reader.list(below, options));
  }

  async open(path: PoolPath, snapshot?: Snapshot): Promise<FileContentReader> {
    return this.#read(
      path,
      snapshot,
      (reader, below) => reader.open(below),
      (file) => file.close(),
    );
  }

  async metadata(path: PoolPath, snapshot?: Snapshot): Promise<Metadata> {
    return this.#read(path, snapshot, (reader, below) => reader.metadata(below));
  }

  async bucketOf(path: PoolPath): Promise<{ bucket: Bucket; names: PoolPath } | undefined> {
    const { metadataStore } = this.options;
    this.#begin(path);
    const { parents, entry: last } =
      path.length === 0 ? { parents: [ROOT_INO] } : await walk(metadataStore, ROOT_INO, path);
    for (const [depth, ino] of [...parents, last?.ino ?? 0].entries()) {
      const bucket = metadataStore.buckets.get(ino);
      if (bucket !== undefined) return { bucket, names: path.slice(depth) };
    }
    return undefined;
  }

  async draft(path: PoolPath, bytes: number, overwrite: boolean): Promise<Draft> {
    const { metadataStore, writeBack, changes } = this.options;
    await this.#beginChange(path);
    const check = async (): Promise<number> => {
      const found = await walkTo(metadataStore, path);
      checkVacant(found, overwrite);
      const old = found.entry && (await metadataStore.inode(found.entry.ino));
      const protection =
        old !== undefined && hasLock(old)
          ? explainProtection(old, this.options.metadataStore.clockWatch.trustedMs, false)
          : undefined;
      if (protection !== undefined) throw new LockError(`the file ${protection}`);
      const above = (await metadataStore.inode(lastOf(found.parents))) ?? { quota: 0, flags: 0 };
      const refusal = metadataStore.quotas.refusal(above.quota, bytes - (old?.allocatedBytes ?? 0));
      if (refusal !== undefined) throw refusal;
      return inodeStorageClass(above);
    };
    const storageClass = await Promise.resolve(metadataStore.exclusively(check)).catch((error: unknown) =>
      changes.refuse(error),
    );
    await writeBack.room(bytes, bytes > 0 ? storageClass : undefined);
    return Object.assign(new ContentDraft(this.options, bytes), { storageClass });
  }

  /** Makes the missing directories above the last name. Returns the last of them, and the owner of new entries. */
  async #makeParents(
    change: MetadataTransaction,
    { names, parents }: Walk,
    now: Time,
  ): Promise<{ parent: Ino; owner: FileOwner }> {
    let parent = lastOf(parents);
    const owner =
      (await bucketAround(change, this.options.metadataStore.buckets, parent))?.files ??
      (await directory(change, parent));
    for (const name of names.slice(parents.length - 1, -1)) {
      parent = (await makeDirectory(change, { parent, name }, owner, now)).ino;
    }
    return { parent, owner };
  }

  async put(path: PoolPath, draft: Draft, overwrite: boolean): Promise<void> {
    const { changes, directories } = this.options;
    await this.#beginChange(path);
    const content = await sealed(draft);
    await changes.run(async (change, now) => {
      const found = await walkTo(change, path);
      checkVacant(found, overwrite);
      const { parent, owner } = await this.#makeParents(change, found, now);
      const { ino, size, allocatedBytes, generation } = await content.take(change);
      const row =
        found.entry?.type === S_IFREG
          ? await rowLike(change, await target(change, found.entry), parent, ino, now)
          : await newRow(change, parent, S_IFREG | 0o666, owner, now, ino);
      await publishFile(
        change,
        directories,
        changedInode(row, { size, allocatedBytes, generation }),
        { parent, name: lastOf(path) },
        now,
      );
    });
  }

  async makeDirectory(path: PoolPath, isPrivate = false): Promise<void> {
    await this.#beginChange(path);
    await this.options.writeBack.room();
    await this.options.changes.run(async (change, now) => {
      const found = await walkTo(change, path);
      if (found.entry?.type === S_IFDIR) refuse('EEXIST', 'a directory has this name');
      if (found.entry !== undefined) refuse('ENOTDIR', 'a file has this name');
      const { parent, owner } = await this.#makeParents(change, found, now);
      const row = await makeDirectory(change, { parent, name: lastOf(path) }, owner, now);
      if (isPrivate) change.putInode(await madePrivate(change, row));
    });
  }

  async rename(from: PoolPath, ino: Ino, to: PoolPath): Promise<void> {
    const { changes, renames, metadataStore } = this.options;
    await this.#beginChange(from);
    await this.#beginChange(to);
    const source = async (tree: TreeReader): Promise<{ parent: Ino; name: string }> => {
      if ((await resolvePoolPath(tree, from)).ino !== ino) {
        refuse('ESTALE', 'another file has taken this name since it was listed');
      }
      return { parent: (await resolvePoolPath(tree, from.slice(0, -1))).ino, name: lastOf(from) };
    };
    const before = await source(metadataStore);
    await this.options.lockedFiles.checkMove(ino);
    // A reader of the new name must find what the mount has written so far.
    await this.options.files.commitInode(ino);
    if (metadataStore.hasLocks) await renames.search(before);
    await changes.run(async (change, now) => {
      const { parents, entry: found } = await walkTo(change, to);
      if (parents.length < to.length) refuse('ENOENT', 'the directory that should receive it does not exist');
      if (found !== undefined) refuse('EEXIST', `a ${found.type === S_IFDIR ? 'directory' : 'file'} has this name`);
      const place = { parent: lastOf(parents), name: lastOf(to) };
      await renames.renameIn(change, await source(change), place, { noReplace: true, exchange: false }, now);
    });
  }

  async remove(path: PoolPath, ino: Ino, limit: number): Promise<{ removed: number; done: boolean }> {
    const { changes, activity, clock } = this.options;
    await this.#beginChange(path);
    return activity.during(async () => {
      const result = { removed: 0, done: false };
      try {
        while (!result.done && result.removed < limit) {
          result.done = await changes.commit((change, now) =>
            this.#removeOne(change, path, ino, result.removed === 0, now),
          );
          result.removed++;
          if (result.removed % YIELD_STEPS === 0) await clock.yield();
        }
      } finally {
        if (result.removed > 0) await changes.settled();
      }
      return result;
    });
  }

  /**
   * Removes the first file or empty directory of a tree, and returns true if that was its top. Each step starts at the
   * pool's root, so it never reaches a directory that has been moved out of the tree.
   */
  async #removeOne(
    change: MetadataTransaction,
    path: PoolPath,
    ino: Ino,
    isFirst: boolean,
    now: Time,
  ): Promise<boolean> {
    const { directories, metadataStore } = this.options;
    let found = await resolvePoolPath(change, path);
    if (found.ino !== ino) refuse('ESTALE', 'another file has taken this name since it was listed');
    const inner =
      isFirst && found.type === S_IFDIR ? await bucketWithin(change, metadataStore.buckets, ino) : undefined;
    let place = { parent: (await resolvePoolPath(change, path.slice(0, -1))).ino, name: lastOf(path) };
    while (found.type === S_IFDIR) {
      const bucket = inner ?? metadataStore.buckets.get(found.ino);
      if (bucket !== undefined) {
        throw new OperatingError('EBUSY', `the directory is or contains the bucket "${bucket.name}"`, {
          hint: 'Delete the bucket first.',
        });
      }
      const [first] = await change.scan(direntRange(found.ino, 1));
      if (first === undefined) break;
      place = nameInKey(first.key);
      found = await entry(change, place.parent, place.name);
    }
    const above = await directory(change, place.parent);
    if (found.type === S_IFDIR) await directories.rmdirIn(change, above, place.name, now);
    else await directories.unlinkIn(change, above, place.name, now);
    return found.ino === ino;
  }
}
