/**
 * Decides who may use a restored file. It gets the owner, mode and ACLs of a snapshot or version, reduced to what its
 * present state allows: the file that it replaces, and the original inode if that still exists. A restore therefore
 * undoes no tightening.
 */
import type { Buffer } from 'node:buffer';
import { isDeepStrictEqual } from 'node:util';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { decodeBytes, encodeBytes } from '../../../metadata/index/schema/dirent-row.js';
import { changedInode, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import {
  ACCESS_ACL,
  aclWithin,
  aclWithMode,
  CAPABILITY,
  decodePosixAcl,
  DEFAULT_ACL,
  encodePosixAcl,
  modeWithAcl,
  type PosixAcl,
  type Grants,
} from '../api/acl.js';
import { sameTime } from '../api/file-times.js';
import { fileType, isDirectory, S_IFLNK, S_ISGID, S_ISUID, S_ISVTX } from '../api/modes.js';
import { S3_ACL_XATTR } from '../api/object-store.js';
import type { Omission } from '../api/snapshots.js';
import { withXattr } from '../inodes/inode-writer.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { readStoredXattr } from './private-paths.js';

/** The extended attributes that grant access. They are written together with the mode. */
export const ACCESS_XATTRS: readonly string[] = [ACCESS_ACL, DEFAULT_ACL, CAPABILITY, S3_ACL_XATTR];

/** Something that a restore has left out of a file's access, and why. */
export type Reduction = Omit<Omission, 'path'>;

interface Access {
  mode: number;
  uid: number;
  gid: number;
  readonly xattrs: Map<string, Buffer | undefined>;
}

/** The facts about the live tree that limit the access that a restored file gets. */
export interface RestoreAccessLimits {
  /** The inodes that stand for the file in the live tree. */
  readonly present: readonly InodeRow[];
  /** True if the file had a private directory above it, which it lacks now. */
  readonly isExposed: boolean;
  /** True for a version that stays the same one, so that S3 grants access by its ACL already. */
  readonly keepsS3Acl?: boolean;
  /** True if `present` is the file itself, although the source has another inode number. */
  readonly isOriginal?: boolean;
}

async function accessOf(from: Pick<IndexStore, 'get'>, row: InodeRow): Promise<Access> {
  const xattrs = new Map<string, Buffer | undefined>();
  for (const name of ACCESS_XATTRS) xattrs.set(name, await readStoredXattr(from, row, name));
  return { mode: row.mode, uid: row.uid, gid: row.gid, xattrs };
}

const isEqual = (a: Buffer | undefined, b: Buffer | undefined): boolean =>
  a === undefined || b === undefined ? a === b : a.equals(b);

function grantsOf({ mode, gid, xattrs }: Access): Grants {
  const value = xattrs.get(ACCESS_ACL);
  return { mode, gid, acl: value && decodePosixAcl(decodeBytes(value, 'xattr')) };
}

function setAcl(access: Access, acl: PosixAcl): void {
  access.mode = modeWithAcl(access.mode, acl);
  if (access.xattrs.get(ACCESS_ACL) !== undefined) access.xattrs.set(ACCESS_ACL, encodeBytes(encodePosixAcl(acl)));
}

/**
 * Returns true for the inode itself, and for a directory that a restore has made from it, which keeps the creation
 * time.
 */
export function isSameFile(source: InodeRow, row: InodeRow): boolean {
  if (row.ino === source.ino) return true;
  return (
    isDirectory(row.mode) &&
    (row.btime && source.btime ? sameTime(row.btime, source.btime) : row.btime === source.btime)
  );
}

/**
 * @param keepsOwner true if the present owner and group were chosen for this very file, or have other files in this
 * directory
 */
function limit(access: Access, present: Access, keepsOwner: boolean): void {
  const hasOwner = access.uid === present.uid && access.gid === present.gid;
  const acl = aclWithin({ ...grantsOf(access), gid: keepsOwner ? present.gid : access.gid }, grantsOf(present));
  setAcl(access, acl);
  // The group that takes the file over gets no more than the snapshot gave it.
  if (keepsOwner && access.gid !== present.gid) {
    setAcl(access, aclWithin({ ...grantsOf(access), gid: present.gid }, grantsOf(access)));
  }
  if (keepsOwner) Object.assign(access, { uid: present.uid, gid: present.gid });
  access.mode &= ~((S_ISUID | S_ISGID) & (hasOwner ? ~present.mode : ~0));
  if (isDirectory(access.mode)) {
    access.mode |= present.mode & S_ISVTX;
    // Without its default ACL, a directory could give new files more permissions than with it.
    if (keepsOwner || present.xattrs.get(DEFAULT_ACL) !== undefined) {
      access.xattrs.set(DEFAULT_ACL, present.xattrs.get(DEFAULT_ACL));
    }
  }
  if (!isEqual(access.xattrs.get(CAPABILITY), present.xattrs.get(CAPABILITY))) access.xattrs.set(CAPABILITY, undefined);
}

function describe(old: Access, now: Access, why: string): Reduction[] {
  const octal = (mode: number): string => (mode & 0o7777).toString(8);
  const differs = (name: string): boolean => !isEqual(old.xattrs.get(name), now.xattrs.get(name));
  const parts = [
    ...(old.uid === now.uid && old.gid === now.gid
      ? []
      : [`the owner is ${now.uid}:${now.gid} instead of ${old.uid}:${old.gid}`]),
    ...(old.mode === now.mode ? [] : [`the mode is ${octal(now.mode)} instead of ${octal(old.mode)}`]),
    ...(differs(ACCESS_ACL) ? ['the ACL is reduced'] : []),
    ...(differs(DEFAULT_ACL) ? ['the default ACL is not restored'] : []),
    ...(differs(CAPABILITY) ? ['the capabilities are left out'] : []),
  ];
  const found: Reduction[] =
    parts.length === 0 ? [] : [{ kind: 'permissions', reason: `${parts.join(' and ')}, because ${why}` }];
  if (differs(S3_ACL_XATTR)) {
    found.push({ kind: 's3-acl', reason: 'the S3 ACL is left out, because the object does not have it now' });
  }
  return found;
}

/** Returns the access that the limits leave of the old one. */
async function limited(
  live: Pick<IndexStore, 'get'>,
  source: InodeRow,
  old: Access,
  limits: RestoreAccessLimits | undefined,
): Promise<Access> {
  const access = { ...old, xattrs: new Map(old.xattrs) };
  if (limits === undefined || fileType(source.mode) === S_IFLNK) return access;
  // No snapshot can be read through S3, so an S3 ACL would open the data to new users. It stays only if it is in force
  // now.
  let keepsS3Acl = limits.present.length > 0;
  for (const each of limits.present) {
    const present = await accessOf(live, each);
    const keepsOwner =
      limits.isOriginal === true || isSameFile(source, each) || (isDirectory(each.mode) && each.size > 0);
    limit(access, present, keepsOwner);
    keepsS3Acl &&= isEqual(old.xattrs.get(S3_ACL_XATTR), present.xattrs.get(S3_ACL_XATTR));
  }
  if (!keepsS3Acl && limits.keepsS3Acl !== true) access.xattrs.set(S3_ACL_XATTR, undefined);
  if (limits.isExposed) {
    const { acl } = grantsOf(access);
    access.mode &= ~0o077;
    if (acl !== undefined) setAcl(access, aclWithMode(acl, access.mode));
  }
  return access;
}

/** Returns true if the restore of `source` would leave another access than the present file has. */
export async function changesAccess(
  live: Pick<IndexStore, 'get'>,
  saved: Pick<IndexStore, 'get'>,
  { source, row }: { readonly source: InodeRow; readonly row: InodeRow },
  limits: RestoreAccessLimits | undefined,
): Promise<boolean> {
  const access = await limited(live, source, await accessOf(saved, source), limits);
  return !isDeepStrictEqual(access, await accessOf(live, row));
}

/**
 * Gives an inode the access of `source`. Returns its new row, which the caller must write, and what it did not get.
 * @param limits undefined restores the access exactly
 */
export async function restoreAccess(
  change: MetadataTransaction,
  saved: Pick<IndexStore, 'get'>,
  { source, row }: { readonly source: InodeRow; readonly row: InodeRow },
  limits: RestoreAccessLimits | undefined,
): Promise<{ row: InodeRow; reductions: Reduction[] }> {
  const old = await accessOf(saved, source);
  const access = await limited(change, source, old, limits);
  const why =
    limits?.isExposed === true ? 'the file was in a private directory' : 'the present permissions allow no more';
  return { row: await withAccess(change, row, access), reductions: describe(old, access, why) };
}

async function withAccess(
  change: MetadataTransaction,
  row: InodeRow,
  { mode, uid, gid, xattrs }: Access,
): Promise<InodeRow> {
  let changed = changedInode(row, { mode, uid, gid });
  for (const [name, value] of xattrs) {
    if (!isEqual(await readStoredXattr(change, row, name), value)) {
      changed = await withXattr(change, changed, name, value);
    }
  }
  return changed;
}
