/**
 * The building blocks of repairs. Each rechecks, in its transaction, the rows that it changes. A later stage corrects
 * the counts that depend on them.
 */
import { must } from '../../../base/assert.js';
import { tryDecode } from '../../../base/data/bytes.js';
import { decodeDirent, type Dirent } from '../../../metadata/index/schema/dirent-row.js';
import { changedInode, type InodeRow, ROOT_INO, INODE_HIDDEN } from '../../../metadata/index/schema/inode-row.js';
import { decodeOrder } from '../../../metadata/index/schema/dirent-row.js';
import { direntKey, direntRange, inodeKey, orderKey } from '../../../metadata/index/schema/tables.js';
import { emptyInode } from '../../namespace/inodes/inode-writer.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { fileType, isDirectory, S_IFDIR } from '../../namespace/api/modes.js';
import { dirents } from '../survey/rows.js';
import type { IndexRepair } from './finding.js';

const LOST_AND_FOUND = 'lost+found';

/** Whether a directory entry is unchanged since the check. */
async function sameDirent(change: MetadataTransaction, { parent, name, ino, cookie }: Dirent): Promise<boolean> {
  const value = await change.get(direntKey(parent, name));
  const current = value === undefined ? undefined : tryDecode(() => decodeDirent(value));
  return current?.ino === ino && current.cookie === cookie;
}

/** Returns the entries for an inode in one directory. */
export async function findInodeNames(tx: MetadataTransaction, parent: number, ino: number): Promise<Dirent[]> {
  const found: Dirent[] = [];
  for await (const dirent of dirents({ view: tx, pause: async () => undefined }, direntRange(parent, 1000))) {
    if (dirent.ino === ino) found.push(dirent);
  }
  return found;
}

/** Removes a directory entry, and its position in the listing unless that belongs to another entry. */
export function removeName(dirent: Dirent): IndexRepair {
  return async (change) => {
    if (!(await sameDirent(change, dirent))) return false;
    const { parent, name, cookie } = dirent;
    const value = await change.get(orderKey(parent, cookie));
    const order = value === undefined ? undefined : tryDecode(() => decodeOrder(value));
    change.deleteDirent(parent, name, dirent);
    // The position belongs to another entry, so put it back.
    if (value !== undefined && order !== undefined && order.name !== name) change.put(orderKey(parent, cookie), value);
    return true;
  };
}

/** Rewrites a directory entry with the given type, and with a position of its own in the listing. */
export function rewriteName(dirent: Dirent, type: number): IndexRepair {
  return async (change) => {
    if (!(await sameDirent(change, dirent))) return false;
    const { parent, name, ino } = dirent;
    const value = await change.get(orderKey(parent, dirent.cookie));
    const order = value === undefined ? undefined : tryDecode(() => decodeOrder(value));
    const taken = order !== undefined && order.name !== name;
    const cookie = taken ? await newCookie(change, parent) : dirent.cookie;
    if (cookie === undefined) return false;
    change.putDirent(parent, name, { ino, type, cookie });
    return true;
  };
}

/** Allocates a cookie that this directory has never used. */
async function newCookie(change: MetadataTransaction, parent: number): Promise<number | undefined> {
  const row = await change.inode(parent);
  if (row === undefined) return undefined;
  change.putInode(changedInode(row, { nextCookie: row.nextCookie + 1 }));
  return row.nextCookie;
}

/** Changes fields of an inode, provided that they still have the values that the check saw. */
export function changeInode(seen: InodeRow, next: Partial<InodeRow>): IndexRepair {
  return async (change) => {
    const current = await change.inode(seen.ino);
    if (current === undefined) return false;
    for (const field of Object.keys(next) as (keyof InodeRow)[]) {
      if (current[field] !== seen[field]) return false;
    }
    change.putInode({ ...current, ...next });
    return true;
  };
}

/** Writes a row that is missing. */
export function restoreRow(key: Buffer, value: Buffer): IndexRepair {
  return async (change) => {
    if ((await change.get(key)) !== undefined) return false;
    change.put(key, value);
    return true;
  };
}

/** Removes a row that should not exist. */
export function dropRow(key: Buffer): IndexRepair {
  return async (tx) => {
    if ((await tx.get(key)) === undefined) return false;
    tx.delete(key);
    return true;
  };
}

/** Links an inode without a name into /lost+found, and creates that directory if necessary. */
export function adopt(ino: number, resurrected?: InodeRow): IndexRepair {
  return async (change) => {
    const row = resurrected ?? (await change.inode(ino));
    if (row === undefined) return false;
    if (resurrected !== undefined) {
      if ((await change.get(inodeKey(ino))) !== undefined) return false;
      change.count(1, row.allocatedBytes);
    }
    const folder = await lostAndFound(change);
    if (folder === undefined) return false;
    const name = await freeName(change, folder.ino, `#${ino}`);
    change.putDirent(folder.ino, name, { ino, type: fileType(row.mode), cookie: folder.nextCookie });
    const isDir = isDirectory(row.mode);
    const links = isDir ? folder.links + 1 : folder.links;
    change.putInode({ ...folder, size: folder.size + 1, nextCookie: folder.nextCookie + 1, links });
    const quota = change.quotas.isSet(ino) && isDir ? ino : change.quotas.effective(folder.quota);
    const named = { parent: folder.ino, cookie: folder.nextCookie, quota, flags: row.flags & ~INODE_HIDDEN };
    change.putInode(changedInode(row, isDir ? named : { ...named, links: 1 }));
    return true;
  };
}

async function freeName(change: MetadataTransaction, parent: number, name: string): Promise<string> {
  for (let count = 0; ; count++) {
    const tried = count === 0 ? name : `${name}.${count}`;
    if ((await change.dirent(parent, tried)) === undefined) return tried;
  }
}

/** Returns an empty row for a repair, with the times and the quotas of the root directory. */
export function madeInode({ atime, mtime, ctime, quota, writer }: InodeRow, ino: number, mode: number): InodeRow {
  return { ...emptyInode(ino, mode, ctime), atime, mtime, btime: undefined, quota, writer };
}

/** Finds or creates /lost+found. Returns undefined if the root directory is missing. */
async function lostAndFound(change: MetadataTransaction): Promise<InodeRow | undefined> {
  const root = await change.inode(ROOT_INO);
  if (root === undefined) return undefined;
  const there = await change.dirent(ROOT_INO, LOST_AND_FOUND);
  const row = there === undefined ? undefined : await change.inode(there.ino);
  if (row !== undefined && isDirectory(row.mode)) return row;
  const name = await freeName(change, ROOT_INO, LOST_AND_FOUND);
  const ino = change.newIno();
  change.putInode({ ...madeInode(root, ino, S_IFDIR | 0o700), uid: root.uid, gid: root.gid, parent: ROOT_INO });
  change.count(1, 0);
  change.putDirent(ROOT_INO, name, { ino, type: S_IFDIR, cookie: root.nextCookie });
  change.putInode({ ...root, links: root.links + 1, size: root.size + 1, nextCookie: root.nextCookie + 1 });
  return must(await change.inode(ino), 'just made');
}
