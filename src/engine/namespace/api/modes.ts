/** File mode bits and open flags with their Linux values, and tests on them. */
import type { FileCaller } from './namespace.js';

export const S_IFMT = 0o170000;
export const S_IFDIR = 0o040000;
export const S_IFREG = 0o100000;
export const S_IFLNK = 0o120000;
export const S_ISUID = 0o4000;
export const S_ISGID = 0o2000;
export const S_ISVTX = 0o1000;
export const S_IXGRP = 0o0010;
/** Permission bits, set-id and sticky bits. */
export const PERMISSION_BITS = 0o7777;

const O_ACCMODE = 0o3;
const O_RDONLY = 0;
export const O_TRUNC = 0o1000;
const O_EXCL = 0o200;
const O_APPEND = 0o2000;

export const XATTR_CREATE = 1;
export const XATTR_REPLACE = 2;

export const fileType = (mode: number): number => mode & S_IFMT;
export const isDirectory = (mode: number): boolean => fileType(mode) === S_IFDIR;
export const isRegular = (mode: number): boolean => fileType(mode) === S_IFREG;

/** Returns true if these open flags allow writing. */
export const opensForWrite = (flags: number): boolean => (flags & O_ACCMODE) !== O_RDONLY;
/** Returns true if a file created with O_TMPFILE and these flags may never be given a name. */
export const staysUnnamed = (flags: number): boolean => (flags & O_EXCL) !== 0;

export const createsExclusively = (flags: number): boolean => (flags & O_EXCL) !== 0;

export const appends = (flags: number): boolean => (flags & O_APPEND) !== 0;

export const truncatesOnOpen = (flags: number): boolean => (flags & O_TRUNC) !== 0;

/**
 * Returns the mode bits to clear when an unprivileged caller writes to the file, or when its owner changes
 * (setattr_should_drop_suidgid in the kernel's fs/attr.c). Directories keep their bits.
 */
export function privilegesLost(
  { mode, gid }: { readonly mode: number; readonly gid: number },
  caller: Pick<FileCaller, 'uid' | 'gid' | 'inGroup'>,
): number {
  if (isDirectory(mode) || (mode & (S_ISUID | S_ISGID)) === 0) return 0;
  // Set-group-id without group execute permission marks mandatory locking and grants nothing. A caller outside the
  // group still clears it.
  const belongs = (): boolean => caller.uid === 0 || caller.gid === gid || caller.inGroup?.(gid) === true;
  const keepsGroup = (mode & S_ISGID) === 0 || ((mode & S_IXGRP) === 0 && belongs());
  return mode & (keepsGroup ? S_ISUID : S_ISUID | S_ISGID);
}
