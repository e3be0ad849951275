/**
 * Encodes replies and notifications. The reply encoders write at an offset in a buffer and return the offset of the
 * end; the caller must provide enough room. They write every byte of a layout, so that no old data leaks from a reused
 * buffer.
 */
import { Buffer } from 'node:buffer';
import { putU32, putU64 } from '../../../base/data/bytes.js';
import type { Time } from '../../../base/async/clock.js';
import type {
  Attributes,
  DirectoryEntry,
  FileSystemStatus,
  OpenHandle,
  Ino,
} from '../../../engine/namespace/api/namespace.js';
import { isDirectory } from '../../../engine/namespace/api/modes.js';
import { NAME_BYTES_MAX } from '../../../base/limits.js';
import {
  ATTR_OUT_BYTES,
  DIRENT_BYTES,
  ENTRY_OUT_BYTES,
  INIT_OUT_BYTES,
  IOCTL_OUT_BYTES,
  LSEEK_OUT_BYTES,
  OPEN_OUT_BYTES,
  Notify,
  OUT_HEADER_BYTES,
  STATFS_OUT_BYTES,
  STATX_OUT_BYTES,
  StatxBit,
  STORE_OUT_BYTES,
  WRITE_OUT_BYTES,
  INVALIDATE_EXPIRE_ONLY,
} from './protocol.js';

/** The preferred I/O size (st_blksize): one page, as on local file systems. */
const BLOCK_BYTES = 4096;
/** S_IFMT bits of a mode are a dirent's type shifted by this. */
const TYPE_SHIFT = 12;

/** How long the kernel may cache names and attributes. */
export interface Validity {
  readonly entrySeconds: number;
  readonly attributeSeconds: number;
  /** The kernel must look up every name that is missing or is no directory, each time that it uses it. */
  readonly onlyDirectoryNames?: boolean;
}

/** Writes fuse_out_header. `errno` is positive or 0. For a notification, pass its negated kind. */
export function encodeReplyHeader(
  out: Buffer,
  at: number,
  bytes: number,
  errno: number,
  uniqueLow: number,
  uniqueHigh: number,
): number {
  putU32(out, at, bytes);
  putU32(out, at + 4, 0 - errno);
  putU32(out, at + 8, uniqueLow);
  putU32(out, at + 12, uniqueHigh);
  return at + OUT_HEADER_BYTES;
}

function encodeAttributes(out: Buffer, at: number, a: Attributes): void {
  putU64(out, at, a.ino);
  putU64(out, at + 8, a.size);
  putU64(out, at + 16, a.blocks);
  putTimes(out, at, a.atime, a.mtime, a.ctime);
  putU32(out, at + 60, a.mode);
  putU32(out, at + 64, a.links);
  putU32(out, at + 68, a.uid);
  putU32(out, at + 72, a.gid);
  putU32(out, at + 76, a.rdev);
  putU32(out, at + 80, BLOCK_BYTES);
  putU32(out, at + 84, 0);
}

function putTimes(out: Buffer, at: number, atime: Time, mtime: Time, ctime: Time): void {
  putU64(out, at + 24, atime.seconds);
  putU64(out, at + 32, mtime.seconds);
  putU64(out, at + 40, ctime.seconds);
  putU32(out, at + 48, atime.nanoseconds);
  putU32(out, at + 52, mtime.nanoseconds);
  putU32(out, at + 56, ctime.nanoseconds);
}

function attributeSeconds({ provisional }: Attributes, validity: Validity): number {
  return provisional === true ? 0 : validity.attributeSeconds;
}

/** Writes an inode's fuse_entry_out. */
export function encodeEntry(out: Buffer, at: number, a: Attributes, validity: Validity): number {
  putU64(out, at, a.ino);
  putU64(out, at + 8, a.generation ?? 0);
  const isUncached = a.provisional === true || (validity.onlyDirectoryNames === true && !isDirectory(a.mode));
  putU64(out, at + 16, isUncached ? 0 : validity.entrySeconds);
  putU64(out, at + 24, attributeSeconds(a, validity));
  putU64(out, at + 32, 0);
  encodeAttributes(out, at + 40, a);
  return at + ENTRY_OUT_BYTES;
}

/** Writes a negative fuse_entry_out: the name does not exist, and the kernel may cache that. */
export function encodeNoEntry(out: Buffer, at: number, validity: Validity): number {
  out.fill(0, at, at + ENTRY_OUT_BYTES);
  putU64(out, at + 16, validity.onlyDirectoryNames === true ? 0 : validity.entrySeconds);
  return at + ENTRY_OUT_BYTES;
}

export function encodeAttrOut(out: Buffer, at: number, a: Attributes, validity: Validity): number {
  putU64(out, at, attributeSeconds(a, validity));
  putU64(out, at + 8, 0);
  encodeAttributes(out, at + 16, a);
  return at + ATTR_OUT_BYTES;
}

/** Writes fuse_statx_out: the fields of stat(2) and, if known, the birth time. */
export function encodeStatx(out: Buffer, at: number, a: Attributes, validity: Validity): number {
  out.fill(0, at, at + STATX_OUT_BYTES);
  putU64(out, at, attributeSeconds(a, validity));
  const x = at + 32;
  putU32(out, x, StatxBit.BASIC_STATS | (a.btime === undefined ? 0 : StatxBit.BTIME));
  putU32(out, x + 4, BLOCK_BYTES);
  putU32(out, x + 16, a.links);
  putU32(out, x + 20, a.uid);
  putU32(out, x + 24, a.gid);
  out.writeUInt16LE(a.mode, x + 28);
  putU64(out, x + 32, a.ino);
  putU64(out, x + 40, a.size);
  putU64(out, x + 48, a.blocks);
  for (const [i, time] of [a.atime, a.btime, a.ctime, a.mtime].entries()) {
    if (time === undefined) continue;
    putU64(out, x + 64 + 16 * i, time.seconds);
    putU32(out, x + 72 + 16 * i, time.nanoseconds);
  }
  // The kernel's new encoding of device numbers, taken apart.
  putU32(out, x + 128, (a.rdev >>> 8) & 0xfff);
  putU32(out, x + 132, (a.rdev & 0xff) | ((a.rdev >>> 12) & 0xfff00));
  return at + STATX_OUT_BYTES;
}

/** Writes a successful fuse_ioctl_out, followed by the data for the caller. */
export function encodeIoctl(out: Buffer, at: number, data: Uint8Array): number {
  out.fill(0, at, at + IOCTL_OUT_BYTES);
  out.set(data, at + IOCTL_OUT_BYTES);
  return at + IOCTL_OUT_BYTES + data.length;
}

export function encodeOpen(out: Buffer, at: number, handle: OpenHandle, flags: number): number {
  putU64(out, at, handle);
  putU32(out, at + 8, flags);
  putU32(out, at + 12, 0);
  return at + OPEN_OUT_BYTES;
}

/** Writes the reply to a WRITE, or to a GETXATTR or LISTXATTR that asks only for the length. */
export function encodeSize(out: Buffer, at: number, bytes: number): number {
  putU32(out, at, bytes);
  putU32(out, at + 4, 0);
  return at + WRITE_OUT_BYTES;
}

/** Writes the offset for LSEEK or the length for COPY_FILE_RANGE_64. */
export function encodeLong(out: Buffer, at: number, value: number): number {
  putU64(out, at, value);
  return at + LSEEK_OUT_BYTES;
}

export function encodeStatfs(out: Buffer, at: number, status: FileSystemStatus): number {
  out.fill(0, at, at + STATFS_OUT_BYTES);
  putU64(out, at, status.blocks);
  putU64(out, at + 8, status.blocksFree);
  putU64(out, at + 16, status.blocksAvailable);
  putU64(out, at + 24, status.files);
  putU64(out, at + 32, status.filesFree);
  putU32(out, at + 40, status.blockBytes);
  putU32(out, at + 44, NAME_BYTES_MAX);
  putU32(out, at + 48, status.blockBytes);
  return at + STATFS_OUT_BYTES;
}

export interface InitOut {
  readonly major: number;
  readonly minor: number;
  readonly maxReadaheadBytes: number;
  readonly flags: number;
  /** Since 7.36. */
  readonly flags2: number;
  readonly maxBackground: number;
  readonly congestionThreshold: number;
  readonly maxWriteBytes: number;
  readonly maxPages: number;
}

export function encodeInit(out: Buffer, at: number, init: InitOut): number {
  out.fill(0, at, at + INIT_OUT_BYTES);
  putU32(out, at, init.major);
  putU32(out, at + 4, init.minor);
  putU32(out, at + 8, init.maxReadaheadBytes);
  putU32(out, at + 12, init.flags);
  out.writeUInt16LE(init.maxBackground, at + 16);
  out.writeUInt16LE(init.congestionThreshold, at + 18);
  putU32(out, at + 20, init.maxWriteBytes);
  putU32(out, at + 24, 1); // time granularity: nanoseconds
  out.writeUInt16LE(init.maxPages, at + 28);
  putU32(out, at + 32, init.flags2);
  return at + INIT_OUT_BYTES;
}

/** Bytes of one directory entry with a name this long. */
export function direntBytes(nameBytes: number, plus: boolean): number {
  return (plus ? ENTRY_OUT_BYTES : 0) + ((DIRENT_BYTES + nameBytes + 7) & ~7);
}

/**
 * Writes an entry of READDIR, or of READDIRPLUS with `plus`. With `plus`, an entry without attributes, `.` and `..`
 * tell the kernel nothing about the inode and count as no lookup of it.
 */
export function encodeReaddirEntry(
  out: Buffer,
  at: number,
  entry: DirectoryEntry,
  plus: boolean,
  validity: Validity,
): number {
  const end = at + direntBytes(entry.name.length, plus);
  let dirent = at;
  if (plus) {
    dirent += ENTRY_OUT_BYTES;
    if (countsAsLookup(entry)) encodeEntry(out, at, entry.attributes, validity);
    else out.fill(0, at, dirent);
  }
  putU64(out, dirent, entry.ino);
  putU64(out, dirent + 8, entry.nextOffset);
  putU32(out, dirent + 16, entry.name.length);
  putU32(out, dirent + 20, entry.type >>> TYPE_SHIFT);
  out.write(entry.name, dirent + DIRENT_BYTES, 'latin1');
  out.fill(0, dirent + DIRENT_BYTES + entry.name.length, end);
  return end;
}

/** True when a READDIRPLUS reply with this entry adds one to the kernel's count of lookups of its inode. */
export function countsAsLookup(entry: DirectoryEntry): entry is DirectoryEntry & { readonly attributes: Attributes } {
  return entry.attributes !== undefined && entry.name !== '.' && entry.name !== '..';
}

/** A message that answers no request. */
function notification(kind: number, bodyBytes: number): Buffer {
  const out = Buffer.alloc(OUT_HEADER_BYTES + bodyBytes);
  putU32(out, 0, out.length);
  putU32(out, 4, kind);
  return out;
}

/**
 * Notification: forget cached attributes and, unless `offset` is negative, the pages of a range (`bytes` 0: to the
 * end).
 */
export function encodeInvalidateInode(ino: Ino, offset: number, bytes: number): Buffer {
  const out = notification(Notify.INVAL_INODE, 24);
  putU64(out, 16, ino);
  putU64(out, 24, offset);
  putU64(out, 32, bytes);
  return out;
}

/**
 * Notification: the `bytes` that the caller puts at the returned offset are the beginning of an inode's content, and go
 * into the page cache.
 */
export function encodeStore(out: Buffer, at: number, ino: Ino, bytes: number, offset = 0): number {
  const body = encodeReplyHeader(out, at, OUT_HEADER_BYTES + STORE_OUT_BYTES + bytes, -Notify.STORE, 0, 0);
  putU64(out, body, ino);
  putU64(out, body + 8, offset);
  putU32(out, body + 16, bytes);
  putU32(out, body + 20, 0);
  return body + STORE_OUT_BYTES;
}

/** Notification: extends the kernel's size of a file, and changes no page. Only `ostraka-waiter` can send it. */
export function encodeExtension(ino: Ino, size: number): Buffer {
  const out = Buffer.alloc(OUT_HEADER_BYTES + STORE_OUT_BYTES);
  encodeStore(out, 0, ino, 1, size - 1);
  putU32(out, 0, out.length);
  return out;
}

/**
 * Notification: asks for an inode's contiguous cached content, which arrives in a NOTIFY_REPLY with this number.
 * @param offset must be page-aligned
 */
export function encodeRetrieve(number: number, ino: Ino, offset: number, bytes: number): Buffer {
  const out = notification(Notify.RETRIEVE, 32);
  putU64(out, 16, number);
  putU64(out, 24, ino);
  putU64(out, 32, offset);
  putU32(out, 40, bytes);
  return out;
}

/** Notification: resend the requests that were read but not answered. */
export function encodeResend(): Buffer {
  return notification(Notify.RESEND, 0);
}

/**
 * Notification: look a name up again before using it.
 * @param expires only marks the name as expired. Otherwise the kernel drops it at once, and unmounts anything that is
 * mounted below it.
 */
export function encodeInvalidateEntry(parent: Ino, name: string, expires: boolean): Buffer {
  const out = notification(Notify.INVAL_ENTRY, 16 + name.length + 1);
  putU64(out, 16, parent);
  putU32(out, 24, name.length);
  putU32(out, 28, expires ? INVALIDATE_EXPIRE_ONLY : 0);
  out.write(name, 32, 'latin1');
  return out;
}
