/**
 * Gives a file its key, and removes keys, inside a transaction. It makes the directories that a key needs, and removes those that it made
 * when they become empty. A directory made through the mount always stays.
 */
import { must } from '../../base/assert.js';
import type { Time } from '../../base/async/clock.js';
import { changedInode, INODE_IMPLICIT, type InodeRow } from '../../index/schema/inode-row.js';
import { encodeObject, objectKey } from '../../index/schema/object-rows.js';
import { fileType, isDirectory, S_IFDIR, S_IFREG } from '../api/modes.js';
import type { Ino } from '../api/namespace.js';
import { ObjectError, type Bucket, type Owner, type Precondition, type PutOptions } from '../api/object-store.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { defaultAclOf, type Directories, directory, fresh, grown } from '../tree/directories.js';
import type { Xattrs } from '../tree/xattrs.js';
import { findAtPath, findEscaped, summaryOf, takes, walk, type Found, type Walk } from './key-lookup.js';
import { ESCAPED_KEYS_DIRECTORY, escapedPathOf, pathOf } from './keys.js';
import { replaceMetadata, writeMetadata } from './metadata.js';

const UMASK = 0o022;

/** A transaction on one key. */
export interface KeyChange {
  readonly change: MetadataTransaction;
  readonly now: Time;
  readonly bucket: Bucket;
  readonly key: string;
}

/** Returns the row of a new inode in `parent`, with what it inherits from there. `ino` is given if the inode exists without a name. */
async function newRow(change: MetadataTransaction, parent: Ino, mode: number, owner: Owner, now: Time, ino?: Ino): Promise<InodeRow> {
  const above = await directory(change, parent);
  const caller = { uid: owner.uid, gid: owner.gid, pid: 0, umask: UMASK };
  return fresh(change, above, await defaultAclOf(change, above, mode), mode, caller, now, ino);
}

/**
 * Writes an inode and its name, and returns the inode's row.
 * @param cookie the place of a replaced entry in the directory's listing
 */
export async function addEntry(
  change: MetadataTransaction,
  parent: Ino,
  name: string,
  row: InodeRow,
  now: Time,
  cookie?: number,
): Promise<InodeRow> {
  const above = await directory(change, parent);
  const added = cookie === undefined ? 1 : 0;
  const named = changedInode(row, { parent, cookie: cookie ?? above.nextCookie });
  change.putInode(named);
  change.putDirent(parent, name, { ino: row.ino, type: fileType(row.mode), cookie: named.cookie });
  change.putInode(grown(above, added, isDirectory(row.mode) ? 1 : 0, now, above.nextCookie + added));
  return named;
}

export async function makeDirectory(
  change: MetadataTransaction,
  { parent, name }: { readonly parent: Ino; readonly name: string },
  owner: Owner,
  now: Time,
  flags = 0,
): Promise<InodeRow> {
  const made = await newRow(change, parent, S_IFDIR | 0o777, owner, now);
  change.count(1, 0);
  return addEntry(change, parent, name, changedInode(made, { flags: made.flags | flags }), now);
}

/** Makes the missing directories for the first `count` names of a path, and returns the last directory. */
async function makeDirectories({ change, now }: KeyChange, { names, parents }: Walk, count: number, owner: Owner): Promise<Ino> {
  let parent = must(parents.at(-1), 'a walk begins at the bucket');
  for (const name of names.slice(parents.length - 1, count))
    parent = (await makeDirectory(change, { parent, name }, owner, now, INODE_IMPLICIT)).ino;
  return parent;
}

export class KeyTree {
  constructor(
    private readonly directories: Directories,
    private readonly activeInodes: ActiveInodes,
    private readonly xattrs: Xattrs,
  ) {}

  /**
   * Publishes content under a key, replacing what the key had. Returns the row of the object.
   * @param content returns the inode with the content, which has no name and no orphan row; it is not called for a directory
   * @param isEmpty true if the object has no content, so that a key with a final slash can be a directory
   */
  async put(at: KeyChange, content: () => Promise<InodeRow>, isEmpty: boolean, options: PutOptions, upload = 0): Promise<InodeRow> {
    const { change, bucket, key } = at;
    const [atPath, escaped] = await this.#find(at, options.precondition);
    const owner = bucket.files ?? options.owner;
    const type = key.endsWith('/') ? S_IFDIR : S_IFREG;
    const names = type === S_IFREG || isEmpty ? pathOf(bucket.directory, key) : undefined;
    const fits = names !== undefined && takes(await walk(change, bucket.directory, names), type);
    // The key's other file goes first, because that may remove directories.
    const other = fits ? escaped : atPath;
    if (other !== undefined) await this.#remove(at, other);
    const path = await walk(change, bucket.directory, fits ? names : escapedPathOf(key));
    if (!fits && !takes(path, S_IFREG))
      throw new ObjectError('KeyConflict', `the key cannot be a path, and a file in ${ESCAPED_KEYS_DIRECTORY} is in its way`);
    const row =
      fits && type === S_IFDIR
        ? await this.#putDirectory(at, path, owner, options)
        : await this.#putFile(at, path, await content(), owner, options);
    if (options.checksum !== undefined || upload !== 0)
      change.put(objectKey(row.ino), encodeObject({ checksum: options.checksum, upload }));
    return row;
  }

  /** Returns false if the key does not exist. */
  async delete(at: KeyChange, precondition: Precondition | undefined): Promise<boolean> {
    const found = (await this.#find(at, precondition)).filter((each) => each !== undefined);
    for (const each of found) await this.#remove(at, each);
    return found.length > 0;
  }

  /** Removes an empty directory. */
  async removeDirectory(change: MetadataTransaction, row: InodeRow, name: string, now: Time): Promise<void> {
    change.deleteDirent(row.parent, name, must(await change.dirent(row.parent, name), 'the caller has found the entry'));
    change.putInode(grown(await directory(change, row.parent), -1, -1, now));
    await this.activeInodes.remove(change, changedInode(row, { ctime: now }));
  }

  async #find({ change, bucket, key }: KeyChange, precondition: Precondition | undefined): Promise<(Found | undefined)[]> {
    const found = [await findAtPath(change, bucket.directory, key), await findEscaped(change, bucket.directory, key)];
    const current = found[0] ?? found[1];
    precondition?.(current && summaryOf(key, current.row));
    return found;
  }

  async #putFile(at: KeyChange, path: Walk, content: InodeRow, owner: Owner, { etag, metadata }: PutOptions): Promise<InodeRow> {
    const { change, now } = at;
    const { names, entry } = path;
    const parent = await makeDirectories(at, path, names.length - 1, owner);
    const replaced = entry && (await change.inode(entry.ino));
    if (replaced !== undefined) await this.directories.dropLink(change, replaced, now);
    const { ino, size, allocatedBytes, generation } = content;
    const made = changedInode(await newRow(change, parent, S_IFREG | 0o666, owner, now, ino), { size, allocatedBytes, generation, etag });
    const row = await writeMetadata(change, made, metadata);
    return addEntry(change, parent, must(names.at(-1), 'a path has a name'), row, now, entry?.cookie);
  }

  async #putDirectory(at: KeyChange, path: Walk, owner: Owner, { etag, metadata }: PutOptions): Promise<InodeRow> {
    const ino = path.entry?.ino ?? (await makeDirectories(at, path, path.names.length, owner));
    return this.#mark(at, await directory(at.change, ino), { etag, metadata });
  }

  /** Makes a directory a key, or with an empty ETag a plain directory. */
  async #mark({ change, now }: KeyChange, old: InodeRow, { etag, metadata }: Pick<PutOptions, 'etag' | 'metadata'>): Promise<InodeRow> {
    change.dropObjectRows(old);
    const row = changedInode(await replaceMetadata(change, old, metadata), { etag, ctime: now });
    change.putInode(row);
    this.xattrs.changedBy(change, row.ino);
    return row;
  }

  async #remove(at: KeyChange, { names, parents, entry, row }: Found): Promise<void> {
    const { change, now } = at;
    const directories = parents.slice(1);
    if (isDirectory(row.mode)) directories.push((await this.#mark(at, row, { etag: '', metadata: new Map() })).ino);
    else {
      const parent = must(parents.at(-1), 'a walk begins at the bucket');
      change.deleteDirent(parent, must(names.at(-1), 'a path has a name'), entry);
      change.putInode(grown(await directory(change, parent), -1, 0, now));
      await this.directories.dropLink(change, row, now);
    }
    for (const [depth, ino] of [...directories.entries()].reverse()) {
      const empty = await directory(change, ino);
      // A quota is the operator's setting, and would be lost with its directory.
      if (empty.size > 0 || (empty.flags & INODE_IMPLICIT) === 0 || empty.etag !== '' || empty.quota === ino) return;
      await this.removeDirectory(change, empty, must(names[depth], 'each directory has a name'), now);
    }
  }
}
