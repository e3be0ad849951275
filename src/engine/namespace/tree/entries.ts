/** Adds files and directories inside a transaction, for callers other than the mount. */
import type { Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { changedInode, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { fileType, isDirectory, S_IFDIR } from '../api/modes.js';
import type { Ino } from '../api/namespace.js';
import type { FileOwner } from '../api/object-store.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import {
  findDefaultAcl,
  type Directories,
  directory,
  newInodeRow,
  changedDirectory,
  target as targetOf,
} from './directories.js';

const UMASK = 0o022;

/**
 * Returns the row of a new inode in `parent`, with what it inherits from there. `ino` is given if the inode exists
 * without a name.
 */
export async function newRow(
  change: MetadataTransaction,
  parent: Ino,
  mode: number,
  owner: FileOwner,
  now: Time,
  ino?: Ino,
): Promise<InodeRow> {
  const above = await directory(change, parent);
  const caller = { uid: owner.uid, gid: owner.gid, pid: 0, umask: UMASK };
  const row = newInodeRow(change, above, await findDefaultAcl(change, above, mode), mode, caller, now, ino);
  row.writer = change.ownerQuotas.writerOf(owner.name);
  return row;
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
  change.putInode(changedDirectory(above, added, isDirectory(row.mode) ? 1 : 0, now, above.nextCookie + added));
  return named;
}

/** Gives a complete file a name, at any path. It replaces the file that has this name. @throws OperatingError EISDIR */
export async function publishFile(
  change: MetadataTransaction,
  directories: Directories,
  row: InodeRow,
  { parent, name }: { readonly parent: Ino; readonly name: string },
  now: Time,
): Promise<void> {
  const quota = change.quotas.effective((await directory(change, parent)).quota);
  const entry = await change.dirent(parent, name);
  if (entry?.type === S_IFDIR) refuse('EISDIR', 'a directory is in the place of the file');
  if (entry !== undefined) await directories.dropLink(change, await targetOf(change, entry), now);
  await addEntry(change, parent, name, changedInode(row, { quota, ctime: now }), now, entry?.cookie);
}

export async function makeDirectory(
  change: MetadataTransaction,
  { parent, name }: { readonly parent: Ino; readonly name: string },
  owner: FileOwner,
  now: Time,
  flags = 0,
): Promise<InodeRow> {
  const made = await newRow(change, parent, S_IFDIR | 0o777, owner, now);
  change.count(1, 0);
  return addEntry(change, parent, name, changedInode(made, { flags: made.flags | flags }), now);
}
