/**
 * Finds the file of a key, and describes it. It never follows a symbolic link. The caller holds the lock of the
 * `MetadataStore`.
 */
import type { Awaitable } from '../../base/async/awaitable.js';
import { refuse } from '../../base/errors.js';
import { inodeStorageClass } from '../../metadata/index/schema/class-rows.js';
import type { DirentRow } from '../../metadata/index/schema/dirent-row.js';
import {
  INODE_APPEND_ONLY,
  INODE_HIDDEN,
  INODE_IMMUTABLE,
  INODE_LEGAL_HOLD,
  type InodeRow,
} from '../../metadata/index/schema/inode-row.js';
import { parseEtag } from '../../metadata/index/schema/object-rows.js';
import { toMs } from '../namespace/api/locks.js';
import { isDirectory, S_IFDIR, S_IFREG, S_ISGID } from '../namespace/api/modes.js';
import type { Ino } from '../namespace/api/namespace.js';
import type { Bucket, ObjectAge, ObjectSummary, FileOwner } from '../namespace/api/object-store.js';
import { ESCAPED_KEYS_DIRECTORY, escapedKeyPath, keyToPath, toText } from './keys.js';

/** A transaction, or the committed state. */
export interface TreeReader {
  dirent(parent: Ino, name: string): Awaitable<DirentRow | undefined>;
  inode(ino: Ino): Awaitable<InodeRow | undefined>;
}

/** How far a path exists. */
export interface Walk {
  readonly names: readonly string[];
  /** The directories that hold `names`, one for each name, as far as they exist. The first is the bucket's. */
  readonly parents: readonly Ino[];
  /** The entry in the last of `parents`. Unless that is the path's last name, it is not a directory. */
  readonly entry: DirentRow | undefined;
}

/** An object, and the path at which it is. */
export interface FoundObject extends Walk {
  readonly entry: DirentRow;
  readonly row: InodeRow;
}

/** Follows names down from a bucket's directory, as far as they lead through directories. */
export async function walk(tree: TreeReader, bucket: Ino, names: readonly string[]): Promise<Walk> {
  const parents = [bucket];
  for (let parent = bucket; ; parents.push(parent)) {
    const entry = await tree.dirent(parent, names[parents.length - 1] ?? '');
    if (entry?.type !== S_IFDIR || parents.length === names.length) return { names, parents, entry };
    parent = entry.ino;
  }
}

/** Returns true if the path is free, or leads to a file of this type. */
export function takes({ names, parents, entry }: Walk, type: number): boolean {
  return entry === undefined || (parents.length === names.length && entry.type === type);
}

async function objectAt(tree: TreeReader, path: Walk, type: number): Promise<FoundObject | undefined> {
  const { names, parents, entry } = path;
  if (entry === undefined || !takes(path, type)) return undefined;
  const row =
    (await tree.inode(entry.ino)) ?? refuse('EIO', `an entry points to inode ${entry.ino}, which does not exist`);
  // A directory is a key only if it was put as one.
  return type === S_IFDIR && row.etag === '' ? undefined : { names, parents, entry, row };
}

/** Finds the object at a key's ordinary path, and does not look in `.s3-keys`. */
export async function findAtPath(tree: TreeReader, bucket: Ino, key: string): Promise<FoundObject | undefined> {
  const names = keyToPath(bucket, key);
  return names && objectAt(tree, await walk(tree, bucket, names), key.endsWith('/') ? S_IFDIR : S_IFREG);
}

/** Finds the object of a key in `.s3-keys`, which holds the keys that cannot be paths. */
export async function findEscaped(tree: TreeReader, bucket: Ino, key: string): Promise<FoundObject | undefined> {
  if ((await tree.dirent(bucket, ESCAPED_KEYS_DIRECTORY)) === undefined) return undefined;
  return objectAt(tree, await walk(tree, bucket, escapedKeyPath(key)), S_IFREG);
}

/**
 * Finds the object of a key, first at its path and then in `.s3-keys`. A key has both files only if the mount made the
 * one at its path later, so that one counts.
 */
export async function findObject(tree: TreeReader, bucket: Ino, key: string): Promise<FoundObject | undefined> {
  return (await findAtPath(tree, bucket, key)) ?? findEscaped(tree, bucket, key);
}

const hex = (value: number, digits: number): string => value.toString(16).padStart(digits, '0');

function ageOf(row: InodeRow): ObjectAge {
  const { flags, etag, btime, ctime, mtime } = row;
  const isCurrent = (flags & INODE_HIDDEN) === 0;
  const hasOpenLock = (flags & (INODE_LEGAL_HOLD | INODE_IMMUTABLE | INODE_APPEND_ONLY)) !== 0;
  // S3 and a restore create a new inode for each content. Otherwise only the time of change bounds the age of the
  // content. The copy of a file that a mount has written stores the ETag that `summariseObject` has derived.
  const isNewInode =
    isCurrent &&
    etag !== '' &&
    btime !== undefined &&
    !(etag.endsWith('-1') && etag.startsWith(hex(btime.nanoseconds, 8)));
  let sinceMs: number;
  if (!isNewInode) sinceMs = toMs(ctime);
  else if (isDirectory(row.mode)) sinceMs = toMs(btime);
  else sinceMs = Math.max(toMs(btime), Math.min(toMs(mtime), toMs(ctime)));
  sinceMs = Math.max(sinceMs, 1000 * row.movedSeconds);
  return { isCurrent, sinceMs, lockedUntilMs: hasOpenLock ? Infinity : row.lockedUntilMs, changed: ctime };
}

/** Returns the age of a current version, which also starts again when a directory above it moves. */
export async function ageAtKey(tree: TreeReader, bucket: Ino, key: string, age: ObjectAge): Promise<ObjectAge> {
  const { parents } = await walk(tree, bucket, keyToPath(bucket, key) ?? ['']);
  let { sinceMs } = age;
  for (const ino of parents.slice(1)) sinceMs = Math.max(sinceMs, 1000 * ((await tree.inode(ino))?.movedSeconds ?? 0));
  return { ...age, sinceMs };
}

export function summariseObject(key: string, row: InodeRow): ObjectSummary {
  const { etag: given, encryption } = parseEtag(row.etag);
  // A directory's modification time changes with its entries, which are other objects.
  if (isDirectory(row.mode)) {
    return {
      key: toText(key),
      size: 0,
      etag: given,
      modified: row.btime ?? row.mtime,
      version: row.version,
      age: ageOf(row),
    };
  }
  // The suffix keeps clients from taking this for an MD5. The creation time distinguishes the files of different pools.
  const etag =
    given === '' ? `${hex(row.btime?.nanoseconds ?? 0, 8)}${hex(row.ino, 12)}${hex(row.changes, 12)}-1` : given;
  const summary = {
    key: toText(key),
    size: encryption?.size ?? row.size,
    etag,
    modified: row.mtime,
    version: row.version,
    age: ageOf(row),
  };
  return inodeStorageClass(row) === 0 ? summary : { ...summary, storageClass: inodeStorageClass(row) };
}

/** Returns the deepest directory that exists on the path of a key. */
async function nearestDirectory(tree: TreeReader, bucket: Ino, key: string): Promise<InodeRow | undefined> {
  const { parents } = await walk(tree, bucket, keyToPath(bucket, key) ?? escapedKeyPath(key));
  return tree.inode(parents.at(-1) ?? bucket);
}

/** Returns the storage class that a new file with this key would inherit. */
export async function classOfKey(tree: TreeReader, bucket: Ino, key: string): Promise<number> {
  return inodeStorageClass((await nearestDirectory(tree, bucket, key)) ?? { flags: 0 });
}

/** Returns the quota in which a new file with this key would count, or 0. */
export async function quotaOfKey(tree: TreeReader, bucket: Ino, key: string): Promise<number> {
  return (await nearestDirectory(tree, bucket, key))?.quota ?? 0;
}

/**
 * Returns the owner of a new file in a bucket. A bucket may name the uid and gid of its files. They count in the quota
 * of the user who writes them all the same.
 */
export function newFileOwner({ files }: Bucket, sender: FileOwner): FileOwner {
  return files === undefined ? sender : { ...sender, uid: files.uid, gid: files.gid };
}

/** Returns the owner that a new file with this key would get. */
export async function ownerOfKey(tree: TreeReader, bucket: Bucket, key: string, sender: FileOwner): Promise<FileOwner> {
  const owner = newFileOwner(bucket, sender);
  const above = await nearestDirectory(tree, bucket.directory, key);
  return above !== undefined && (above.mode & S_ISGID) !== 0 ? { ...owner, gid: above.gid } : owner;
}
