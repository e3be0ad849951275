/**
 * Gives a file its key, and removes keys, inside a transaction. It makes the directories that a key needs, and removes
 * those that it made when they become empty. A directory made through the mount always stays.
 */
import { must } from '../../base/assert.js';
import type { Time } from '../../base/async/clock.js';
import { refuse } from '../../base/errors.js';
import { inodeStorageClass, withClass } from '../../metadata/index/schema/class-rows.js';
import {
  changedInode,
  INODE_IMPLICIT,
  type InodeRow,
  INODE_HAS_XATTRS,
  INODE_HIDDEN,
  INODE_CLASS_MASK,
  INODE_ORDINARY_PATH,
} from '../../metadata/index/schema/inode-row.js';
import { encodeObject, objectKey, storedEtag } from '../../metadata/index/schema/object-rows.js';
import { versionRange, type VersionRow } from '../../metadata/index/schema/version-rows.js';
import { hasLock, withLock, type LockChange, explainProtection } from '../namespace/api/locks.js';
import { isDirectory, S_IFDIR, S_IFREG } from '../namespace/api/modes.js';
import type { Ino } from '../namespace/api/namespace.js';
import {
  ObjectError,
  type FileOwner,
  type Precondition,
  type PutOptions,
  type Deleted,
  type DeleteOptions,
  type VersionId,
} from '../namespace/api/object-store.js';
import type { Cause } from '../namespace/api/outbox.js';
import type { ActiveInodes } from '../namespace/inodes/active-inodes.js';
import { allowDespiteLock, changeLock, mayRemoveDirectory } from '../namespace/transactions/lock-changes.js';
import type { MetadataTransaction } from '../namespace/transactions/metadata-transaction.js';
import { type Directories, directory, changedDirectory } from '../namespace/tree/directories.js';
import { addEntry, makeDirectory, newRow } from '../namespace/tree/entries.js';
import {
  admitsOnly,
  hasOwnDefaultAcl,
  listAncestors,
  isOrdinaryPath,
  madePrivate,
} from '../namespace/tree/private-paths.js';
import { restoreAccess } from '../namespace/tree/restored-access.js';
import type { Xattrs } from '../namespace/tree/xattrs.js';
import {
  deleteVersion,
  fileOfDirectory,
  hadOrdinaryPath,
  hasNewerVersions,
  inodeOfVersion,
  isKept,
  newestContent,
  newestOlder,
  olderVersion,
  type VersionHistory,
  type KeyTransaction,
} from './history.js';
import {
  findAtPath,
  findEscaped,
  newFileOwner,
  summariseObject,
  takes,
  walk,
  type FoundObject,
  type TreeReader,
  type Walk,
  findObject,
} from './key-lookup.js';
import { ESCAPED_KEYS_DIRECTORY, escapedKeyPath, keyToPath } from './keys.js';
import { replaceMetadata, writeMetadata, readMetadata } from './metadata.js';
import { readKeptPermissions, withKeptPermissions } from './new-permissions.js';
import { lockOfPut, withSoftRetention } from './versioning-rules.js';

/** Makes the missing directories for the first `count` names of a path, and returns the last directory. */
export async function makeDirectories(
  { change, now }: KeyTransaction,
  { names, parents }: Walk,
  count: number,
  owner: FileOwner,
): Promise<Ino> {
  let parent = must(parents.at(-1), 'a walk begins at the bucket');
  for (const name of names.slice(parents.length - 1, count)) {
    parent = (await makeDirectory(change, { parent, name }, owner, now, INODE_IMPLICIT)).ino;
  }
  return parent;
}

/** Closes the directories that this transaction has added to a path, of which `last` is the deepest. */
async function makeNewPrivate(change: MetadataTransaction, { parents, entry }: Walk, last: Ino): Promise<void> {
  const made =
    entry === undefined ? await listAncestors(change, last, must(parents.at(-1), 'a walk begins at the bucket')) : [];
  for (const row of made ?? []) change.putInode(await madePrivate(change, row));
}

/**
 * Keeps other users from a version whose directories are gone. New directories do that if they can, and otherwise the
 * file's mode.
 */
async function keptPrivate(
  { change, bucket }: KeyTransaction,
  path: Walk,
  parent: Ino,
  row: InodeRow,
): Promise<InodeRow> {
  // All escaped keys share their directories.
  if (path.names[0] !== ESCAPED_KEYS_DIRECTORY) await makeNewPrivate(change, path, parent);
  const above = (await listAncestors(change, parent, bucket.directory)) ?? [];
  return above.some((each) => admitsOnly(each, row.uid)) ? row : madePrivate(change, row);
}

/** Where a new version goes. */
interface VersionPlace {
  readonly path: Walk;
  readonly isDir: boolean;
}

/** Returns the place at its path to which the file of an escaped key can move now. */
export async function findFreePath(
  tree: TreeReader,
  bucket: Ino,
  key: string,
  row: InodeRow,
): Promise<VersionPlace | undefined> {
  const isDir = key.endsWith('/');
  const names = isDir && (!canBeDirectory(row) || row.links > 1) ? undefined : keyToPath(bucket, key);
  if (names === undefined || (await findAtPath(tree, bucket, key)) !== undefined) return undefined;
  const path = await walk(tree, bucket, names);
  return takes(path, isDir ? S_IFDIR : S_IFREG) && (await admitsWriters(tree, bucket, path))
    ? { path, isDir }
    : undefined;
}

/**
 * Returns true if every user who can put a file into `.s3-keys` through the mount could also create this path.
 * Otherwise a move would carry that user's file into another's directory.
 */
async function admitsWriters(tree: TreeReader, bucket: Ino, { parents }: Walk): Promise<boolean> {
  const escaped = await tree.inode((await tree.dirent(bucket, ESCAPED_KEYS_DIRECTORY))?.ino ?? 0);
  if (escaped === undefined) return false;
  const isShared = (escaped.mode & 0o022) !== 0;
  if (!isShared && escaped.uid === 0) return true;
  // A user who reaches `.s3-keys` can search the bucket's directory.
  const parentsToCheck = parents.length === 1 ? parents : parents.slice(1);
  for (const ino of parentsToCheck) {
    const row = await tree.inode(ino);
    if (row === undefined) return false;
    const isAlike = row.gid === escaped.gid && (row.mode & escaped.mode & 0o077) === (escaped.mode & 0o077);
    const hasAcl = ((row.flags | escaped.flags) & INODE_HAS_XATTRS) !== 0;
    const isOwn = row.uid === escaped.uid || (ino === bucket && !isShared);
    if (!isOwn || (isShared && (!isAlike || hasAcl))) return false;
  }
  return true;
}

/**
 * Gives files their keys, and removes keys, inside a transaction. The methods maintain the versions of their key
 * themselves, so each begins with `skipVersioning`. They also report their events.
 */
export class KeyTree {
  constructor(
    private readonly directories: Directories,
    private readonly activeInodes: ActiveInodes,
    private readonly xattrs: Xattrs,
    private readonly history: VersionHistory,
  ) {}

  /**
   * Publishes content under a key, replacing what the key had. Returns the row of the object.
   * @param content returns the inode with the content, which has no name and no orphan row; it is not called for a
   * directory
   * @param isEmpty true if the object has no content, so that a key with a final slash can be a directory
   */
  async put(
    at: KeyTransaction,
    content: () => Promise<InodeRow>,
    isEmpty: boolean,
    options: PutOptions & { readonly original?: InodeRow | undefined },
    upload = 0,
  ): Promise<InodeRow> {
    const { change, bucket, now } = at;
    change.skipVersioning();
    if (bucket.defaultRetention?.mode === 'compliance' && options.lock?.retention === undefined) {
      change.clockWatch.checkForNewLock();
    }
    const lock = lockOfPut(bucket, options.lock, change.clockWatch.retentionStartMs(now));
    const owner = newFileOwner(bucket, options.owner);
    const found = await this.#find(at, options.precondition);
    const old = found[0] ?? found[1];
    const kept = (await readKeptPermissions(change, old?.row)) ?? (await readKeptPermissions(change, options.original));
    // A lock on a directory would also affect the other objects in it.
    const { path, isDir } = await this.#vacate(at, isEmpty && lock === undefined, found);
    const version = await this.history.nextId(at);
    const etag = storedEtag(options.etag, options.encryption);
    const row = isDir
      ? await this.#putDirectory(at, path, owner, {
          ...options,
          etag,
          version,
          modified: now,
          writer: change.ownerQuotas.writerOf(owner.name),
        })
      : await this.#putFile(at, path, owner, async (parent) => {
          const { ino, size, allocatedBytes, generation } = await content();
          const fresh = await newRow(change, parent, S_IFREG | 0o666, owner, now, ino);
          const inherited = kept === undefined ? fresh : await withKeptPermissions(change, fresh, kept);
          const made = withClass(
            inherited,
            change.classes.get(options.storageClass ?? inodeStorageClass(inherited)).number,
          );
          return writeMetadata(
            change,
            changedInode(made, { size, allocatedBytes, generation, etag, version }),
            options.metadata,
          );
        });
    if (options.checksum !== undefined || upload !== 0) {
      change.put(objectKey(row.ino), encodeObject({ checksum: options.checksum, upload }));
    }
    const way = upload === 0 ? options.cause?.way : 'CompleteMultipartUpload';
    const name = `ObjectCreated:${way === undefined || way === 'lifecycle' ? 'Put' : way}` as const;
    change.reports?.only({ ...at, name, version, row, cause: options.cause });
    return lock === undefined ? row : changeLock(change, row, lock, now);
  }

  /** Publishes the copy of a version as a new one. */
  async restore(at: KeyTransaction, copy: InodeRow): Promise<InodeRow> {
    at.change.skipVersioning();
    const unlocked = changedInode(
      { ...copy, btime: at.now },
      { flags: copy.flags & (INODE_HAS_XATTRS | INODE_CLASS_MASK), lockedUntilMs: 0, ctime: at.now },
    );
    const row = withSoftRetention(unlocked, at.bucket, at.change.clockWatch.retentionStartMs(at.now));
    const isOrdinary = await hadOrdinaryPath(at, copy);
    const target = await this.#vacate(at, canBeDirectory(row));
    const restored = await this.#publish(
      at,
      target,
      changedInode(row, { version: await this.history.nextId(at) }),
      isOrdinary,
    );
    at.change.reports?.only({ ...at, name: 'ObjectCreated:Copy', version: restored.version, row: restored });
    return restored;
  }

  async delete(at: KeyTransaction, options: DeleteOptions): Promise<Deleted> {
    const { change, bucket, key } = at;
    const mayUncover = change.reports !== undefined && options.version !== undefined;
    const old = mayUncover ? await findObject(change, bucket.directory, key) : undefined;
    const deleted = await this.#delete(at, options);
    change.reports?.deleted(
      at,
      options,
      deleted,
      mayUncover ? [old?.row, (await findObject(change, bucket.directory, key))?.row] : [],
    );
    return deleted;
  }

  async #delete(at: KeyTransaction, options: DeleteOptions): Promise<Deleted> {
    const { versioning } = at.bucket;
    const { version } = options;
    at.change.skipVersioning();
    // A deletion must succeed in a full quota, although it may keep a directory's object as a file, or make directories
    // for a version.
    at.change.quotas.enforced = false;
    if (
      options.newerVersionsMin !== undefined &&
      !(await hasNewerVersions(at, version ?? 0, options.newerVersionsMin))
    ) {
      return { existed: false, marker: undefined };
    }
    if (options.onlyIdleMarker === true && !(await this.#isIdleMarker(at, version))) {
      return { existed: false, marker: undefined };
    }
    if (version !== undefined && (versioning !== undefined || version !== 0)) {
      return this.#deleteVersion(at, version, options);
    }
    const found = (await this.#find(at, options.precondition)).filter((each) => each !== undefined);
    if (options.sparesWriters === true && found.some(({ row }) => this.activeInodes.mayBeDirty(row.ino))) {
      return { existed: false, marker: undefined };
    }
    for (const each of found) {
      if (options.bypassGovernance === true) allowDespiteLock(at.change, each.row.ino, 'governance');
      await this.#remove(at, each);
    }
    return { existed: found.length > 0, marker: versioning && (await this.history.addMarker(at)) };
  }

  async #isIdleMarker({ change, bucket: { directory: bucket }, key }: KeyTransaction, version = NaN): Promise<boolean> {
    if ((await olderVersion(change, bucket, key, version))?.ino !== 0) return false;
    if (
      (await findObject(change, bucket, key)) !== undefined ||
      (await newestOlder(change, bucket, key))?.version !== version
    ) {
      return true;
    }
    return (await change.scan(versionRange(bucket, key, 2))).length === 1;
  }

  async #deleteVersion(
    at: KeyTransaction,
    version: VersionId,
    { precondition, bypassGovernance = false }: DeleteOptions,
  ): Promise<Deleted> {
    const { change, bucket, key } = at;
    const current = bucket.versioning && (await findObject(change, bucket.directory, key));
    if (current?.row.version === version) {
      precondition?.(summariseObject(key, current.row));
      await this.#unname(at, current);
      const file = isDirectory(current.row.mode) ? undefined : current.row;
      await this.#promote(at, file);
      if (file !== undefined) await this.history.destroy(at, file, bypassGovernance);
      await this.#prune(at, current);
      return { existed: true, marker: undefined };
    }
    const older = await olderVersion(change, bucket.directory, key, version);
    precondition?.(
      older === undefined || older.ino === 0 ? undefined : summariseObject(key, await inodeOfVersion(change, older)),
    );
    if (older === undefined) return { existed: false, marker: undefined };
    if (current === undefined) await this.#limitNext(at, older);
    await this.history.remove(at, older, bypassGovernance);
    if (current === undefined) await this.#promote(at);
    return { existed: true, marker: older.ino === 0 ? version : undefined };
  }

  /**
   * Makes the newest older version of a key without a file the current one, unless it is a delete marker.
   * @param replaced the file that was current, whose permissions limit those of the version
   */
  async #promote(at: KeyTransaction, replaced?: InodeRow): Promise<void> {
    const { change, bucket, key } = at;
    const newest = await newestOlder(change, bucket.directory, key);
    if (newest === undefined || newest.ino === 0) return;
    const row = await inodeOfVersion(change, newest);
    deleteVersion(change, newest);
    allowDespiteLock(change, row.ino, 'versioning');
    const limited = await this.#limited(at, row, replaced);
    const current = changedInode(limited, { flags: limited.flags & ~(INODE_HIDDEN | INODE_ORDINARY_PATH) });
    await this.#publish(
      at,
      await this.#vacate(at, canBeDirectory(row)),
      current,
      (row.flags & INODE_ORDINARY_PATH) !== 0,
    );
  }

  /** If the newest version behind a delete marker is removed, the next one loses the permissions that it lacked. */
  async #limitNext(at: KeyTransaction, removed: VersionRow): Promise<void> {
    const { change, bucket, key } = at;
    const newest = removed.ino === 0 ? undefined : await newestContent(change, bucket.directory, key);
    if (newest?.ino !== removed.ino) return;
    deleteVersion(change, removed);
    const next = await newestContent(change, bucket.directory, key);
    const limited = next && (await this.#limited(at, next, newest));
    if (limited !== undefined && limited !== next) change.putInode(limited);
  }

  /**
   * Returns `row` itself if the version has no permission that `limit` lacks, or if it is locked. A stolen key could
   * otherwise change a locked file by storing a newer version and deleting it again (I12).
   */
  async #limited({ change }: KeyTransaction, row: InodeRow, limit: InodeRow | undefined): Promise<InodeRow> {
    if (limit === undefined || explainProtection(row, change.clockWatch.trustedMs) !== undefined) return row;
    const made = await restoreAccess(
      change,
      change,
      { source: row, row },
      { present: [limit], isExposed: false, keepsS3Acl: true },
    );
    this.xattrs.changedBy(change, row.ino);
    return made.reductions.length === 0 ? row : made.row;
  }

  /** Changes the lock of a version of the key. */
  async lock(at: KeyTransaction, row: InodeRow, lock: LockChange, cause?: Cause): Promise<void> {
    const { change, bucket, key, now } = at;
    change.skipVersioning();
    change.reports?.only({ ...at, name: 'ObjectRetention:Put', version: row.version, row, cause });
    if (!isDirectory(row.mode)) {
      changeLock(change, row, lock, now);
    } else if (withLock(row, lock, change.clockWatch.trustedMs) !== row) {
      // The object moves to a file; see `put`.
      const found = must(await findAtPath(change, bucket.directory, key), 'only a current version is a directory');
      const file = await fileOfDirectory(change, change, row);
      await this.#unname(at, found);
      await this.#prune(at, found);
      changeLock(change, await this.#publish(at, await this.#vacate(at, false), file, true), lock, now);
    }
  }

  /**
   * Moves a key from `.s3-keys` to its path, if that is free. The object stays the same, with its version and its
   * times.
   */
  async moveToPath(at: KeyTransaction): Promise<void> {
    const { change, bucket, key } = at;
    change.skipVersioning();
    change.reports?.only();
    const found = await findEscaped(change, bucket.directory, key);
    const target = found && (await findFreePath(change, bucket.directory, key, found.row));
    if (found === undefined || target === undefined) return;
    const { row } = found;
    const isOrdinary = await isOrdinaryPath(
      change,
      must(found.parents.at(-1), 'a walk begins at the bucket'),
      bucket.directory,
    );
    await this.#unname(at, found);
    const moved = await this.#publish(at, target, row, isOrdinary);
    if (moved.quota !== row.quota && row.links > 1) {
      refuse('EDQUOT', 'a file with several names cannot change its quota');
    }
    change.putInode(target.isDir ? { ...moved, btime: row.mtime } : changedInode(moved, { links: row.links }));
    await this.#prune(at, found);
  }

  /** Moves a key from its path back into `.s3-keys`, if its file is `ino`. Returns whether it did. */
  async moveFromPath(at: KeyTransaction, ino: Ino): Promise<boolean> {
    const { change, bucket, key } = at;
    const found = await findAtPath(change, bucket.directory, key);
    const path = await walk(change, bucket.directory, escapedKeyPath(key));
    if (found?.row.ino !== ino || found.row.links > 1 || path.entry !== undefined) return false;
    change.skipVersioning();
    change.reports?.only();
    const isOrdinary = await isOrdinaryPath(
      change,
      must(found.parents.at(-1), 'a walk begins at the bucket'),
      bucket.directory,
    );
    await this.#unname(at, found);
    await this.#publish(at, { path, isDir: false }, found.row, isOrdinary);
    return true;
  }

  /** Removes an empty directory. */
  async removeDirectory(change: MetadataTransaction, row: InodeRow, name: string, now: Time): Promise<void> {
    change.deleteDirent(
      row.parent,
      name,
      must(await change.dirent(row.parent, name), 'the caller has found the entry'),
    );
    change.putInode(changedDirectory(await directory(change, row.parent), -1, -1, now));
    await this.activeInodes.remove(change, changedInode(row, { ctime: now }));
  }

  async #find(
    { change, bucket, key }: KeyTransaction,
    precondition: Precondition | undefined,
  ): Promise<(FoundObject | undefined)[]> {
    const found = [await findAtPath(change, bucket.directory, key), await findEscaped(change, bucket.directory, key)];
    const current = found[0] ?? found[1];
    precondition?.(current && summariseObject(key, current.row));
    return found;
  }

  /**
   * Retires the key's current version, and returns the place for the next one. An entry that is there stays for the
   * caller to replace.
   * @param found the result of `#find`, if the caller has it
   */
  async #vacate(
    at: KeyTransaction,
    mayBeDirectory: boolean,
    found?: (FoundObject | undefined)[],
  ): Promise<VersionPlace> {
    const { change, bucket, key } = at;
    const [atPath, escaped] = found ?? (await this.#find(at, undefined));
    const type = key.endsWith('/') ? S_IFDIR : S_IFREG;
    const names = type === S_IFREG || mayBeDirectory ? keyToPath(bucket.directory, key) : undefined;
    const fits = names !== undefined && takes(await walk(change, bucket.directory, names), type);
    // The key's other file goes first, because that may remove directories.
    const [replaced, other] = fits ? [atPath, escaped] : [escaped, atPath];
    if (other !== undefined) await this.#remove(at, other);
    const path = await walk(change, bucket.directory, fits ? names : escapedKeyPath(key));
    if (!fits && !takes(path, S_IFREG)) {
      throw new ObjectError(
        'KeyConflict',
        `the key cannot be a path, and a file in ${ESCAPED_KEYS_DIRECTORY} is in its way`,
      );
    }
    if (replaced !== undefined) await this.#retire(at, replaced.row);
    return { path, isDir: fits && type === S_IFDIR };
  }

  async #retire(at: KeyTransaction, row: InodeRow): Promise<void> {
    if (!isDirectory(row.mode)) await this.history.retire(at, row);
    else if (isKept(at.bucket, row)) await this.history.keep(at, await fileOfDirectory(at.change, at.change, row));
  }

  /**
   * Gives a complete file its name, or replaces it by a directory.
   * @param isOrdinary false if the file's earlier directories may have kept users out
   */
  async #publish(
    at: KeyTransaction,
    { path, isDir }: VersionPlace,
    row: InodeRow,
    isOrdinary: boolean,
  ): Promise<InodeRow> {
    const { change, bucket, now } = at;
    const owner = bucket.files ?? row;
    if (!isDir) {
      return this.#putFile(at, path, owner, async (parent) => {
        const file = isOrdinary || parent === row.parent ? row : await keptPrivate(at, path, parent, row);
        return changedInode(file, {
          links: 1,
          quota: change.quotas.effective((await directory(change, parent)).quota),
        });
      });
    }
    const checksum = await change.get(objectKey(row.ino));
    const object = {
      etag: row.etag,
      metadata: await readMetadata(change, row),
      version: row.version,
      modified: row.mtime,
      writer: row.writer,
    };
    const made = await this.#putDirectory(at, path, owner, object);
    if (checksum !== undefined) change.put(objectKey(made.ino), checksum);
    if (!isOrdinary || (row.mode & 0o044) !== 0o044) await makeNewPrivate(change, path, made.ino);
    await this.directories.dropLink(change, changedInode(row, { links: 1 }), now);
    return made;
  }

  async #putFile(
    at: KeyTransaction,
    path: Walk,
    owner: FileOwner,
    file: (parent: Ino) => Promise<InodeRow>,
  ): Promise<InodeRow> {
    const { names, entry } = path;
    const parent = await makeDirectories(at, path, names.length - 1, owner);
    return addEntry(
      at.change,
      parent,
      must(names.at(-1), 'a path has a name'),
      await file(parent),
      at.now,
      entry?.cookie,
    );
  }

  async #putDirectory(
    at: KeyTransaction,
    path: Walk,
    owner: FileOwner,
    object: DirectoryObject & { readonly modified: Time },
  ): Promise<InodeRow> {
    const row = await directory(
      at.change,
      path.entry?.ino ?? (await makeDirectories(at, path, path.names.length, owner)),
    );
    // The creation time serves as the object's time, which differs from version to version.
    return this.#mark(at, at.bucket.versioning === undefined ? row : { ...row, btime: object.modified }, object);
  }

  /** Makes a directory a key, or with an empty ETag a plain directory. */
  async #mark(
    { change, now }: KeyTransaction,
    old: InodeRow,
    { etag, metadata, version, writer = old.writer }: DirectoryObject,
  ): Promise<InodeRow> {
    change.dropObjectRows(old);
    const row = changedInode(await replaceMetadata(change, old, metadata), { etag, version, writer, ctime: now });
    change.putInode(row);
    this.xattrs.changedBy(change, row.ino);
    return row;
  }

  async #remove(at: KeyTransaction, found: FoundObject): Promise<void> {
    await this.#retire(at, found.row);
    await this.#unname(at, found);
    await this.#prune(at, found);
  }

  /** Removes the entry of a file, or the object of a directory. */
  async #unname(at: KeyTransaction, { names, parents, entry, row }: FoundObject): Promise<void> {
    const { change, now } = at;
    if (isDirectory(row.mode)) {
      await this.#mark(at, row, { etag: '', metadata: new Map(), version: 0 });
    } else {
      const parent = must(parents.at(-1), 'a walk begins at the bucket');
      change.deleteDirent(parent, must(names.at(-1), 'a path has a name'), entry);
      change.putInode(changedDirectory(await directory(change, parent), -1, 0, now));
    }
  }

  /** Removes the directories on the path of a removed key that were made for keys and are now empty. */
  async #prune({ change, now }: KeyTransaction, { names, parents, row }: FoundObject): Promise<void> {
    const directories = [...parents.slice(1), ...(isDirectory(row.mode) ? [row.ino] : [])];
    for (const [depth, ino] of [...directories.entries()].reverse()) {
      const empty = await directory(change, ino);
      if (empty.size > 0 || (empty.flags & INODE_IMPLICIT) === 0 || empty.etag !== '') return;
      // A quota, an exclusion and a restriction are somebody's settings, and would be lost with their directory.
      if (empty.quota === ino || change.snapshots.marked.has(ino)) return;
      if (!(await isOrdinaryPath(change, ino, empty.parent)) || (await hasOwnDefaultAcl(change, empty))) return;
      if (!(await mayRemoveDirectory(change, empty))) return;
      await this.removeDirectory(change, empty, must(names[depth], 'each directory has a name'), now);
    }
  }
}

type DirectoryObject = Pick<PutOptions, 'etag' | 'metadata'> & {
  readonly version: VersionId;
  readonly writer?: string;
};

/**
 * Returns true if a directory could stand for this file. The ETag of an upload in parts, or of the mount, needs the
 * file.
 */
function canBeDirectory(row: InodeRow): boolean {
  return row.size === 0 && row.lockedUntilMs === 0 && !hasLock(row) && row.etag !== '' && !row.etag.includes('-');
}
