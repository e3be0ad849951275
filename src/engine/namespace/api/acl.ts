/**
 * POSIX ACLs, as described in acl(5) and linux/posix_acl_xattr.h. The kernel enforces them. This file does the file
 * system's share: it encodes the two attributes, keeps a file's mode consistent with its ACL, and applies a directory's
 * default ACL to new inodes.
 */
import { ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import { refuse } from '../../../base/errors.js';
import { PERMISSION_BITS } from './modes.js';

/** The extended attribute that holds a file's capabilities, as described in capabilities(7). */
export const CAPABILITY = 'security.capability';
export const ACCESS_ACL = 'system.posix_acl_access';
export const DEFAULT_ACL = 'system.posix_acl_default';

const VERSION = 2;
const NO_ID = 0xffffffff;
/** The entry tags, in the order in which entries are stored. */
const Tag = { USER_OBJ: 0x01, USER: 0x02, GROUP_OBJ: 0x04, GROUP: 0x08, MASK: 0x10, OTHER: 0x20 } as const;
const KNOWN_TAGS: ReadonlySet<number> = new Set(Object.values(Tag));

interface AclEntry {
  readonly tag: number;
  /** rwx as 4, 2, 1. */
  readonly permissions: number;
  /** The user or group id, or NO_ID for the other tags. */
  readonly id: number;
}

export type PosixAcl = readonly AclEntry[];

export function isAcl(name: string): boolean {
  return name === ACCESS_ACL || name === DEFAULT_ACL;
}

/** @throws OperatingError EINVAL if the bytes are not a valid ACL, EOPNOTSUPP if its version is unknown */
export function decodePosixAcl(value: Uint8Array): PosixAcl {
  const entries: AclEntry[] = [];
  try {
    const reader = new ByteReader(value);
    if (reader.u32() !== VERSION) refuse('EOPNOTSUPP', 'the ACL has an unknown version');
    while (reader.remaining > 0) entries.push({ tag: reader.u16(), permissions: reader.u16(), id: reader.u32() });
  } catch (error) {
    if (error instanceof DecodeError) refuse('EINVAL', 'the value is not an ACL');
    throw error;
  }
  const count = (tag: number): number => entries.filter((entry) => entry.tag === tag).length;
  const inOrder = entries.every(({ tag }, at) => at === 0 || tag >= (entries[at - 1]?.tag ?? 0));
  const known = entries.every(({ tag, permissions }) => KNOWN_TAGS.has(tag) && permissions <= 7);
  const once =
    count(Tag.USER_OBJ) === 1 && count(Tag.GROUP_OBJ) === 1 && count(Tag.OTHER) === 1 && count(Tag.MASK) <= 1;
  const masked = count(Tag.USER) + count(Tag.GROUP) === 0 || count(Tag.MASK) === 1;
  if (!inOrder || !known || !once || !masked) refuse('EINVAL', 'the ACL is not valid');
  return entries;
}

export function encodePosixAcl(acl: PosixAcl): Buffer {
  const writer = new ByteWriter(4 + acl.length * 8).u32(VERSION);
  for (const { tag, permissions, id } of acl) {
    writer
      .u16(tag)
      .u16(permissions)
      .u32(tag === Tag.USER || tag === Tag.GROUP ? id : NO_ID);
  }
  return writer.copy();
}

function find(acl: PosixAcl, tag: number): number | undefined {
  return acl.find((entry) => entry.tag === tag)?.permissions;
}

/** Returns true if the nine permission bits of a mode can express the ACL. */
export function isPlain(acl: PosixAcl): boolean {
  return acl.length === 3;
}

/** Returns `mode` with the permissions of the ACL. The group bits show the mask, if the ACL has one. */
export function modeWithAcl(mode: number, acl: PosixAcl): number {
  const group = find(acl, Tag.MASK) ?? find(acl, Tag.GROUP_OBJ) ?? 0;
  return (mode & ~0o777) | ((find(acl, Tag.USER_OBJ) ?? 0) << 6) | (group << 3) | (find(acl, Tag.OTHER) ?? 0);
}

function changed(acl: PosixAcl, change: (entry: AclEntry, groupTag: number) => number): PosixAcl {
  const groupTag = find(acl, Tag.MASK) === undefined ? Tag.GROUP_OBJ : Tag.MASK;
  return acl.map((entry) => ({ ...entry, permissions: change(entry, groupTag) }));
}

/** Returns the position of the mode bits that an entry corresponds to, or undefined if there are none. */
function modeShift(tag: number, groupTag: number): number | undefined {
  if (tag === Tag.USER_OBJ) return 6;
  if (tag === groupTag) return 3;
  return tag === Tag.OTHER ? 0 : undefined;
}

/** The permissions of a file for all but its owner. */
export interface Grants {
  readonly mode: number;
  readonly gid: number;
  readonly acl: PosixAcl | undefined;
}

function entriesOf({ mode, acl }: Grants): PosixAcl {
  const plain = (tag: number, shift: number): AclEntry => ({ tag, permissions: (mode >> shift) & 7, id: NO_ID });
  return acl ?? [plain(Tag.USER_OBJ, 6), plain(Tag.GROUP_OBJ, 3), plain(Tag.OTHER, 0)];
}

/** Returns the ACL of a mode. It may also give one user all permissions. */
export function buildAcl(mode: number, uid?: number): PosixAcl {
  const plain = entriesOf({ mode, gid: 0, acl: undefined });
  if (uid === undefined) return plain;
  const user = { tag: Tag.USER, permissions: 7, id: uid };
  const mask = { tag: Tag.MASK, permissions: 7, id: NO_ID };
  return [...plain, user, mask].sort((a, b) => a.tag - b.tag);
}

/** Decides, as in acl(5), whether a user with one group has all of the `wanted` permissions. */
export function aclPermits(
  file: Grants & { readonly uid: number },
  { uid, gid }: { readonly uid: number; readonly gid: number },
  wanted: number,
): boolean {
  const covers = (permissions: number): boolean => (permissions & wanted) === wanted;
  if (uid === file.uid) return covers(file.mode >> 6);
  if (file.acl === undefined) return covers(gid === file.gid ? file.mode >> 3 : file.mode);
  const ofUser = file.acl.filter(({ tag, id }) => tag === Tag.USER && id === uid);
  const ofGroup = file.acl.filter(({ tag, id }) =>
    tag === Tag.GROUP_OBJ ? gid === file.gid : tag === Tag.GROUP && id === gid,
  );
  const matching = ofUser.length > 0 ? ofUser : ofGroup;
  if (matching.length === 0) return covers(file.mode);
  const mask = find(file.acl, Tag.MASK) ?? 7;
  return matching.some(({ permissions }) => covers(permissions & mask));
}

/** Returns to whom an entry applies, or undefined for the owner and the mask. */
function granteeOf({ tag, id }: AclEntry, { gid }: Grants): string | undefined {
  if (tag === Tag.USER_OBJ || tag === Tag.MASK) return undefined;
  if (tag === Tag.OTHER) return 'others';
  if (tag === Tag.USER) return `user ${id}`;
  return `group ${tag === Tag.GROUP ? id : gid}`;
}

/**
 * Returns the entries of `wanted`, reduced so that no user gets a permission that `limit` denies. The members of groups
 * are unknown here, so an entry that `limit` lacks keeps only what `limit` grants to all who might match it.
 */
export function aclWithin(wanted: Grants, limit: Grants): PosixAcl {
  const entries = entriesOf(wanted);
  const limits = entriesOf(limit);
  const mask = find(limits, Tag.MASK) ?? 7;
  const allowed = new Map<string, number>();
  for (const entry of limits) {
    const grantee = granteeOf(entry, limit);
    if (grantee !== undefined) {
      allowed.set(grantee, (allowed.get(grantee) ?? 0) | (entry.permissions & (entry.tag === Tag.OTHER ? 7 : mask)));
    }
  }
  const listed = new Set(entries.map((entry) => granteeOf(entry, wanted)));
  const common = (matches: (grantee: string) => boolean): number =>
    [...allowed].reduce((all, [grantee, permissions]) => (matches(grantee) ? all & permissions : all), 7);
  const ofAnyone = common((grantee) => !grantee.startsWith('user'));
  // A user whom only `limit` names may be in any group. A group that only `limit` names counts among the others.
  const ofUnlistedUsers = common((grantee) => grantee.startsWith('user') && !listed.has(grantee));
  const ofUnlisted = common((grantee) => !listed.has(grantee));
  return entries.map((entry) => {
    const grantee = granteeOf(entry, wanted);
    if (grantee === undefined) return entry;
    let cap = ofUnlistedUsers;
    if (entry.tag === Tag.USER) cap = 7;
    else if (entry.tag === Tag.OTHER) cap = ofUnlisted;
    // The mask limits the entry anyway, so the permissions beyond it may stay.
    const masked = entry.tag === Tag.OTHER ? 0 : ~(find(entries, Tag.MASK) ?? 7);
    return { ...entry, permissions: entry.permissions & (((allowed.get(grantee) ?? ofAnyone) & cap) | masked) };
  });
}

/** Returns the ACL as it is after a chmod to `mode`. */
export function aclWithMode(acl: PosixAcl, mode: number): PosixAcl {
  return changed(acl, ({ tag, permissions }, groupTag) => {
    const shift = modeShift(tag, groupTag);
    return shift === undefined ? permissions : (mode >> shift) & 7;
  });
}

/**
 * Returns the access ACL and the mode of an inode created with `mode` under this default ACL. The umask does not apply
 * then.
 */
export function inheritedAcl(defaultAcl: PosixAcl, mode: number): { readonly acl: PosixAcl; readonly mode: number } {
  const acl = changed(defaultAcl, ({ tag, permissions }, groupTag) => {
    const shift = modeShift(tag, groupTag);
    return shift === undefined ? permissions : permissions & (mode >> shift) & 7;
  });
  return { acl, mode: (mode & ~PERMISSION_BITS) | (modeWithAcl(mode, acl) & PERMISSION_BITS) };
}
