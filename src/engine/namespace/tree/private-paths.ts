/**
 * Decides whether directories keep other users away from the files below them. A file that comes back without its
 * directories must not be open to users whom they kept out.
 */
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { decodeBytes, encodeBytes } from '../../../metadata/index/schema/dirent-row.js';
import {
  changedInode,
  INODE_HAS_XATTRS,
  INODE_IMPLICIT,
  ROOT_INO,
  type InodeRow,
} from '../../../metadata/index/schema/inode-row.js';
import { xattrKey } from '../../../metadata/index/schema/tables.js';
import { ACCESS_ACL, aclWithMode, decodePosixAcl, DEFAULT_ACL, encodePosixAcl } from '../api/acl.js';
import type { Ino } from '../api/namespace.js';
import { DIRECTORY_DEPTH_MAX } from '../limits.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';

type Rows = Pick<IndexStore, 'get'>;

/** Returns the stored value of an extended attribute. */
export async function readStoredXattr(from: Rows, { ino, flags }: InodeRow, name: string): Promise<Buffer | undefined> {
  return (flags & INODE_HAS_XATTRS) === 0 ? undefined : from.get(xattrKey(ino, name));
}

/** Returns true if every user may list and enter the directory. */
export async function admitsEveryone(from: Rows, row: InodeRow): Promise<boolean> {
  return isOpenMode(row.mode) && (await readStoredXattr(from, row, ACCESS_ACL)) === undefined;
}

/**
 * Resolves with a text made of an inode's owner, group, mode and ACL. Two inodes with the same text admit the same
 * users.
 */
export async function accessFingerprint(from: Rows, row: InodeRow): Promise<string> {
  return [row.uid, row.gid, row.mode, (await readStoredXattr(from, row, ACCESS_ACL))?.toString('hex')].join(' ');
}

/** Returns true if a directory with this mode admits everyone, unless it has an ACL. */
export const isOpenMode = (mode: number): boolean => (mode & 0o055) === 0o055;

/** Returns true if only root and this user may enter the directory. */
export function admitsOnly({ mode, uid }: InodeRow, user: number): boolean {
  return (mode & 0o011) === 0 && (uid === 0 || uid === user);
}

/** Returns a directory and those above it, up to but without `top`. Returns undefined if they do not lead there. */
export async function listAncestors(change: MetadataTransaction, ino: Ino, top: Ino): Promise<InodeRow[] | undefined> {
  const rows: InodeRow[] = [];
  for (let at = ino; at !== top;) {
    const row = at === ROOT_INO || rows.length >= DIRECTORY_DEPTH_MAX ? undefined : await change.inode(at);
    if (row === undefined) return undefined;
    rows.push(row);
    at = row.parent;
  }
  return rows;
}

/** Returns true if new directories would keep out every user whom the directories from `ino` up to `top` keep out. */
export async function isOrdinaryPath(change: MetadataTransaction, ino: Ino, top: Ino): Promise<boolean> {
  const rows = await listAncestors(change, ino, top);
  for (const row of rows ?? []) {
    if (!(await admitsEveryone(change, row)) && !(await hasInheritedAcl(change, row))) return false;
  }
  return rows !== undefined;
}

/**
 * Returns true for a directory that was made for an S3 key, and still has the ACL that its parent gives to new
 * directories.
 */
async function hasInheritedAcl(change: MetadataTransaction, row: InodeRow): Promise<boolean> {
  const above = (row.flags & INODE_IMPLICIT) === 0 ? undefined : await change.inode(row.parent);
  const inherited = above && (await readStoredXattr(change, above, DEFAULT_ACL));
  return inherited !== undefined && (await readStoredXattr(change, row, ACCESS_ACL))?.equals(inherited) === true;
}

/** Returns true if a directory has a default ACL that it would not inherit again. */
export async function hasOwnDefaultAcl(change: MetadataTransaction, row: InodeRow): Promise<boolean> {
  const own = await readStoredXattr(change, row, DEFAULT_ACL);
  if (own === undefined) return false;
  const above = await change.inode(row.parent);
  const inherited = above && (await readStoredXattr(change, above, DEFAULT_ACL));
  return inherited?.equals(own) !== true;
}

/**
 * Takes all permissions from the group, from named users and from others. Returns the inode's new row, which the caller
 * must write.
 */
export async function madePrivate(change: MetadataTransaction, row: InodeRow): Promise<InodeRow> {
  const mode = row.mode & ~0o077;
  const acl = mode === row.mode ? undefined : await readStoredXattr(change, row, ACCESS_ACL);
  if (acl !== undefined) {
    const oldAcl = decodePosixAcl(decodeBytes(acl, 'xattr'));
    const newAcl = aclWithMode(oldAcl, mode);
    change.put(xattrKey(row.ino, ACCESS_ACL), encodeBytes(encodePosixAcl(newAcl)));
  }
  return changedInode(row, { mode });
}
