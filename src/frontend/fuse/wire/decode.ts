/**
 * Decodes the kernel's requests. The input is not trusted: a request that does not have exactly its operation's layout
 * throws DecodeError, and nothing outside the message is read. Each buffer in a result is marked as a copy or a view. A
 * view is valid only until the batch ends.
 */
import { Buffer } from 'node:buffer';
import { DecodeError } from '../../../base/data/bytes.js';
import type { Time } from '../../../base/async/clock.js';
import type { AttributeChange, Ino } from '../../../engine/namespace/api/namespace.js';
import { decodeSecurityContexts } from './extensions.js';
import { SETXATTR_ACL_KILL_SGID, SetattrBit, WRITE_IN_BYTES } from './protocol.js';
import type { FuseRequest } from './request.js';

/** The name that starts at `offset`: not empty, no slash. */
function name(request: FuseRequest, offset: number): string {
  const text = request.text(offset);
  if (text === '' || text.includes('/')) throw new DecodeError('not a name');
  return text;
}

/** Decodes a body that consists of one name: LOOKUP, UNLINK and RMDIR. */
export function decodeNameRequest(request: FuseRequest): string {
  request.exactly(request.end(0));
  return name(request, 0);
}

export function decodeXattrName(request: FuseRequest): string {
  request.exactly(request.end(0));
  return nonEmpty(request.text(0));
}

function nonEmpty(text: string): string {
  if (text === '') throw new DecodeError('empty name');
  return text;
}

export interface InitIn {
  readonly major: number;
  readonly minor: number;
  readonly maxReadaheadBytes: number;
  readonly flags: number;
  readonly flags2: number;
}

/** Decodes INIT, which has 16 bytes, or more from 7.36. If the major version is not ours, only the version is read. */
export function decodeInit(request: FuseRequest): InitIn {
  const major = request.u32(0);
  const minor = request.u32(4);
  if (major !== 7) return { major, minor, maxReadaheadBytes: 0, flags: 0, flags2: 0 };
  return {
    major,
    minor,
    maxReadaheadBytes: request.u32(8),
    flags: request.u32(12),
    flags2: request.bodyBytes >= 20 ? request.u32(16) : 0,
  };
}

export function decodeForget(request: FuseRequest): number {
  request.exactly(8);
  return request.u64(0);
}

/** Calls `each` for every inode forgotten. Nothing is called unless the whole message is well-formed. */
export function decodeBatchForget(request: FuseRequest, each: (ino: Ino, count: number) => void): void {
  const count = request.u32(0);
  request.exactly(8 + count * 16);
  const pairs: number[] = [];
  for (let at = 8; at < request.bodyBytes; at += 8) pairs.push(request.u64(at));
  for (let i = 0; i + 1 < pairs.length; i += 2) each(pairs[i] ?? 0, pairs[i + 1] ?? 0);
}

export interface GetattrIn {
  readonly flags: number;
  readonly handle: number;
}

export function decodeGetattr(request: FuseRequest): GetattrIn {
  request.exactly(16);
  return { flags: request.u32(0), handle: request.u64(8) };
}

export interface SetattrIn {
  readonly change: AttributeChange;
  /** The open file that the request refers to, if any. */
  readonly handle: number | undefined;
  /** True if the kernel also asks us to clear the set-id bits. */
  readonly killPrivileges: boolean;
}

function time(request: FuseRequest, secondsAt: number, nanosecondsAt: number): Time {
  const nanoseconds = request.u32(nanosecondsAt);
  if (nanoseconds > 999_999_999) throw new DecodeError(`${nanoseconds} nanoseconds`);
  return { seconds: request.i64(secondsAt), nanoseconds };
}

export function decodeSetattr(request: FuseRequest): SetattrIn {
  request.exactly(88);
  const valid = request.u32(0);
  const has = (bit: number): boolean => (valid & bit) !== 0;
  const change: { -readonly [Part in keyof AttributeChange]: AttributeChange[Part] } = {};
  if (has(SetattrBit.MODE)) change.mode = request.u32(68);
  if (has(SetattrBit.UID)) change.uid = request.u32(76);
  if (has(SetattrBit.GID)) change.gid = request.u32(80);
  if (has(SetattrBit.SIZE)) change.size = request.place(16);
  if (has(SetattrBit.ATIME)) change.atime = time(request, 32, 56);
  if (has(SetattrBit.MTIME)) change.mtime = time(request, 40, 60);
  if (has(SetattrBit.ATIME_NOW)) change.atime = 'now';
  if (has(SetattrBit.MTIME_NOW)) change.mtime = 'now';
  return {
    change,
    handle: has(SetattrBit.FH) ? request.u64(8) : undefined,
    killPrivileges: has(SetattrBit.KILL_SUIDGID),
  };
}

export interface SymlinkIn {
  readonly name: string;
  /** A copy. */
  readonly target: Buffer;
}

export function decodeSymlink(request: FuseRequest): SymlinkIn {
  const targetAt = request.end(0);
  const end = request.end(targetAt);
  if (end - 1 === targetAt) throw new DecodeError('empty link target');
  request.contexts = decodeSecurityContexts(request, end);
  return { name: name(request, 0), target: Buffer.from(request.view(targetAt, end - 1 - targetAt)) };
}

export interface MknodIn {
  readonly mode: number;
  readonly rdev: number;
  readonly name: string;
}

export function decodeMknod(request: FuseRequest): MknodIn {
  request.contexts = decodeSecurityContexts(request, request.end(16));
  request.umask = request.u32(8);
  return { mode: request.u32(0), rdev: request.u32(4), name: name(request, 16) };
}

export interface MkdirIn {
  readonly mode: number;
  readonly name: string;
}

export function decodeMkdir(request: FuseRequest): MkdirIn {
  request.contexts = decodeSecurityContexts(request, request.end(8));
  request.umask = request.u32(4);
  return { mode: request.u32(0), name: name(request, 8) };
}

export interface RenameIn {
  readonly newParent: Ino;
  readonly flags: number;
  readonly name: string;
  readonly newName: string;
}

function twoNames(request: FuseRequest, headBytes: number, flags: number): RenameIn {
  const secondAt = request.end(headBytes);
  request.exactly(request.end(secondAt));
  return { newParent: request.u64(0), flags, name: name(request, headBytes), newName: name(request, secondAt) };
}

export function decodeRename(request: FuseRequest): RenameIn {
  return twoNames(request, 8, 0);
}

export function decodeRename2(request: FuseRequest): RenameIn {
  return twoNames(request, 16, request.u32(8));
}

export interface LinkIn {
  /** The inode that gets another name. */
  readonly ino: Ino;
  readonly newName: string;
}

export function decodeLinkRequest(request: FuseRequest): LinkIn {
  request.exactly(request.end(8));
  return { ino: request.u64(0), newName: name(request, 8) };
}

export interface OpenIn {
  readonly flags: number;
  readonly openFlags: number;
}

/** OPEN and OPENDIR. */
export function decodeOpen(request: FuseRequest): OpenIn {
  request.exactly(8);
  return { flags: request.u32(0), openFlags: request.u32(4) };
}

export interface CreateIn {
  readonly flags: number;
  readonly mode: number;
  readonly openFlags: number;
  readonly name: string;
}

export function decodeCreate(request: FuseRequest): CreateIn {
  request.contexts = decodeSecurityContexts(request, request.end(16));
  request.umask = request.u32(8);
  return {
    flags: request.u32(0),
    mode: request.u32(4),
    openFlags: request.u32(12),
    name: name(request, 16),
  };
}

/** Decodes TMPFILE, which has the layout of CREATE, but a meaningless name. */
export function decodeTmpfile(request: FuseRequest): Pick<CreateIn, 'flags' | 'mode'> {
  request.contexts = decodeSecurityContexts(request, request.end(16));
  request.umask = request.u32(8);
  return { flags: request.u32(0), mode: request.u32(4) };
}

export interface ReadIn {
  readonly handle: number;
  readonly offset: number;
  readonly bytes: number;
}

/** READ, READDIR and READDIRPLUS. A directory offset is a cookie that we returned earlier. */
export function decodeRead(request: FuseRequest): ReadIn {
  request.exactly(40);
  return { handle: request.u64(0), offset: request.place(8), bytes: request.u32(16) };
}

export interface WriteIn {
  readonly handle: number;
  readonly offset: number;
  readonly flags: number;
  /** The flags of the caller's descriptor. */
  readonly fileFlags: number;
  /** A view. */
  readonly data: Buffer;
}

export function decodeWrite(request: FuseRequest): WriteIn {
  const bytes = request.u32(16);
  request.exactly(WRITE_IN_BYTES + bytes);
  return {
    handle: request.u64(0),
    offset: request.place(8),
    flags: request.u32(20),
    fileFlags: request.u32(32),
    data: request.view(WRITE_IN_BYTES, bytes),
  };
}

/** RELEASE, RELEASEDIR, FLUSH: 24 bytes that begin with the handle. */
export function decodeClose(request: FuseRequest): number {
  request.exactly(24);
  return request.u64(0);
}

export interface FsyncIn {
  readonly handle: number;
  readonly flags: number;
}

/** FSYNC, FSYNCDIR. */
export function decodeFsync(request: FuseRequest): FsyncIn {
  request.exactly(16);
  return { handle: request.u64(0), flags: request.u32(8) };
}

export interface LseekIn {
  readonly handle: number;
  readonly offset: number;
  readonly whence: number;
}

export function decodeLseek(request: FuseRequest): LseekIn {
  request.exactly(24);
  return { handle: request.u64(0), offset: request.place(8), whence: request.u32(16) };
}

export interface FallocateIn {
  readonly handle: number;
  readonly offset: number;
  readonly bytes: number;
  readonly mode: number;
}

export function decodeFallocate(request: FuseRequest): FallocateIn {
  request.exactly(32);
  return { handle: request.u64(0), offset: request.place(8), bytes: request.place(16), mode: request.u32(24) };
}

export interface CopyRangeIn {
  readonly handle: number;
  readonly offset: number;
  readonly targetIno: Ino;
  readonly targetHandle: number;
  readonly targetOffset: number;
  readonly bytes: number;
}

/** COPY_FILE_RANGE and COPY_FILE_RANGE_64. */
export function decodeCopyRange(request: FuseRequest): CopyRangeIn {
  request.exactly(56);
  return {
    handle: request.u64(0),
    offset: request.place(8),
    targetIno: request.u64(16),
    targetHandle: request.u64(24),
    targetOffset: request.place(32),
    bytes: request.place(40),
  };
}

export interface SetxattrIn {
  readonly flags: number;
  /** True if setting this ACL must clear the set-group-id bit. */
  readonly killSetGroup: boolean;
  readonly name: string;
  /** A view. */
  readonly value: Buffer;
}

/** Decodes SETXATTR. `extended` says that SETXATTR_EXT was negotiated. */
export function decodeSetxattr(request: FuseRequest, extended: boolean): SetxattrIn {
  const headBytes = extended ? 16 : 8;
  const bytes = request.u32(0);
  const valueAt = request.end(headBytes);
  request.exactly(valueAt + bytes);
  const killSetGroup = extended && (request.u32(8) & SETXATTR_ACL_KILL_SGID) !== 0;
  return {
    flags: request.u32(4),
    killSetGroup,
    name: nonEmpty(request.text(headBytes)),
    value: request.view(valueAt, bytes),
  };
}

export interface GetxattrIn {
  /** The size of the caller's buffer, or 0 to ask for the value's length. */
  readonly bytes: number;
  readonly name: string;
}

export function decodeGetxattr(request: FuseRequest): GetxattrIn {
  request.exactly(request.end(8));
  return { bytes: request.u32(0), name: nonEmpty(request.text(8)) };
}

export function decodeListxattr(request: FuseRequest): number {
  request.exactly(8);
  return request.u32(0);
}

export interface InterruptIn {
  readonly uniqueLow: number;
  readonly uniqueHigh: number;
}

export function decodeInterrupt(request: FuseRequest): InterruptIn {
  request.exactly(8);
  return { uniqueLow: request.u32(0), uniqueHigh: request.u32(4) };
}

export interface StatxIn {
  readonly mask: number;
}

/** Decodes the mask of STATX. The request's other fields (a handle and the flags of statx(2)) have no effect here. */
export function decodeStatx(request: FuseRequest): StatxIn {
  request.exactly(24);
  return { mask: request.u32(20) };
}

export interface IoctlIn {
  readonly handle: number;
  readonly command: number;
  /** A view of the caller's input. */
  readonly data: Buffer;
  /** The most bytes that the reply may have. */
  readonly answerBytes: number;
}

export function decodeIoctl(request: FuseRequest): IoctlIn {
  const bytes = request.u32(24);
  request.exactly(32 + bytes);
  return {
    handle: request.u64(0),
    command: request.u32(12),
    data: request.view(32, bytes),
    answerBytes: request.u32(28),
  };
}
