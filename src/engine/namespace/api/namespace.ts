/**
 * The interface that front ends use: a POSIX namespace addressed by inode number. A method returns its result directly
 * when it does not have to wait, and a promise otherwise. It fails with an `OperatingError` whose code is the errno
 * that POSIX specifies.
 *
 * Names are byte strings with one character for each byte (latin1). They have 1 to NAME_BYTES_MAX bytes and contain
 * neither / nor NUL.
 */
import type { Awaitable } from '../../../base/async/awaitable.js';
import type { Time } from '../../../base/async/clock.js';

/** An inode number. The root is 1, and a pool never reuses a number. */
export type Ino = number;

/** Identifies one open file or directory. */
export type OpenHandle = number;

/** The process that makes a request. */
export interface FileCaller {
  readonly uid: number;
  readonly gid: number;
  readonly pid: number;
  /** The umask for new inodes, or 0 if the kernel has already applied it. */
  readonly umask?: number;
  /** Tests for a supplementary group. The namespace calls it only to decide whether a set-group-id bit stays. */
  inGroup?(gid: number): boolean;
  /** True if a write carries pages that a program has changed through a mapping. Refusing it loses them. */
  readonly writesMapping?: boolean;
  /**
   * Makes the kernel send an inode's dirty pages and drop its cache of the inode. `setattr` calls it before it locks an
   * open file.
   */
  readonly flushKernel?: (ino: Ino) => Promise<void>;
  /** Labels of security modules for a new inode. They are stored in the transaction that creates it. */
  readonly contexts?: readonly SecurityContext[];
  /** True if a write goes through a descriptor with O_APPEND. */
  readonly appends?: boolean;
  /** True if a write bypasses the kernel's pages, and so keeps none of them locked. */
  readonly writesDirectly?: boolean;
  /** Returns a number that identifies the request, also if the kernel sends it again to another process. */
  number?(): number;
  /** Returns true if an earlier process has read the request, and ended without answering it. */
  isResent?(): boolean;
  /** Is called inside the transaction that completes the change, unless the request changes nothing. */
  readonly recordChange?: RecordChange;
}

/** What a caller may do in the transaction that makes its change. */
export interface CallersTransaction {
  /** The inodes that it writes or deletes. */
  readonly inodes: ReadonlyMap<Ino, unknown>;
  put(key: Uint8Array, value: Uint8Array): void;
  onCommit(effect: () => void): void;
}

/** @param result the inode that gets a name, or the number of bytes copied */
export type RecordChange = (change: CallersTransaction, result?: number) => void;

/** An extended attribute in the `security.` class. */
export interface SecurityContext {
  readonly name: string;
  readonly value: Uint8Array;
}

/** The fields of stat(2). */
export interface Attributes {
  readonly ino: Ino;
  /** Type and permission bits. */
  readonly mode: number;
  readonly links: number;
  readonly uid: number;
  readonly gid: number;
  readonly rdev: number;
  readonly size: number;
  /** The number of 512-byte blocks. */
  readonly blocks: number;
  readonly atime: Time;
  readonly mtime: Time;
  readonly ctime: Time;
  /** The creation time, or undefined if none was recorded. */
  readonly btime: Time | undefined;
  /**
   * If true, the caller must cache neither these attributes nor the name that led to them. They show a mirror that is
   * changing.
   */
  readonly provisional?: boolean;
  /** False if the inode is known to have no extended attributes. */
  readonly hasXattrs?: boolean;
  /** The bits INODE_IMMUTABLE and INODE_APPEND_ONLY. */
  readonly chattrFlags?: number;
  /**
   * Tells apart the inodes that have had this number. Only the files of snapshots in a mount need it; the default is 0.
   */
  readonly generation?: number;
}

/** The attributes that `setattr` can change. 'now' stands for the time of the call. */
export interface AttributeChange {
  readonly mode?: number;
  readonly uid?: number;
  readonly gid?: number;
  readonly size?: number;
  readonly atime?: Time | 'now';
  readonly mtime?: Time | 'now';
  /** The attributes of chattr(1). They cannot be combined with other changes, and the caller checks the permission. */
  readonly chattr?: { readonly immutable: boolean; readonly appendOnly: boolean };
}

export interface DirectoryEntry {
  readonly ino: Ino;
  readonly name: string;
  /** File type bits of the mode (S_IFMT). */
  readonly type: number;
  /** The `offset` that continues the listing after this entry. It stays valid while the directory changes. */
  readonly nextOffset: number;
  /** The entry `.` may have it: no present entry has a higher `nextOffset`, and every later one will. */
  readonly lastOffset?: number | undefined;
  /** Present only if the listing was requested with `plus`. */
  readonly attributes: Attributes | undefined;
}

export interface FileSystemStatus {
  readonly blockBytes: number;
  readonly blocks: number;
  readonly blocksFree: number;
  /** The free blocks that the caller can use. This never exceeds the pool's free space, whatever a quota allows. */
  readonly blocksAvailable: number;
  readonly files: number;
  readonly filesFree: number;
}

/** The flags of renameat2(2). */
export interface RenameFlags {
  readonly noReplace: boolean;
  readonly exchange: boolean;
}

/** The mode of fallocate(2). Without `punch` and `zero` the call asks for space. */
export interface AllocateMode {
  /** The file's size does not change. */
  readonly keepSize: boolean;
  /** The range becomes a hole. */
  readonly punch: boolean;
  /** The range reads as zeros afterwards. */
  readonly zero: boolean;
}

/** An offset in an open file. */
export interface OpenFileOffset {
  readonly ino: Ino;
  readonly handle: OpenHandle;
  readonly offset: number;
}

export interface EntryName {
  readonly parent: Ino;
  readonly name: string;
}

export interface Namespace {
  /**
   * Returns undefined if the name does not exist. Half of all lookups find nothing, and an exception would cost more
   * than the lookup.
   */
  lookup(parent: Ino, name: string, caller: FileCaller): Awaitable<Attributes | undefined>;
  /**
   * @param handle the kernel passes it before a read through that handle
   * @throws OperatingError ESTALE
   */
  getattr(ino: Ino, handle?: OpenHandle): Awaitable<Attributes>;
  setattr(ino: Ino, change: AttributeChange, caller: FileCaller, handle?: OpenHandle): Awaitable<Attributes>;
  /**
   * Subtracts `count` lookups that the kernel has dropped. An unlinked inode is forgotten when its count reaches zero.
   * Each result of lookup, symlink, mknod, mkdir, link and create counts as one lookup, and so does each entry with
   * attributes (except . and ..) that the `room` callback of readdir accepted.
   * @param delivered false if the kernel never received these lookups; it may still know the inode from an earlier
   * daemon
   */
  forget(ino: Ino, count: number, delivered?: boolean): void;
  /**
   * Keeps an inode other than a directory alive as if it were open. The result is the function that releases it.
   * @throws OperatingError ESTALE
   */
  hold(ino: Ino): Promise<() => Promise<void>>;
  readlink(ino: Ino): Awaitable<Buffer>;
  symlink(parent: Ino, name: string, target: Uint8Array, caller: FileCaller): Awaitable<Attributes>;
  /**
   * Creates a regular file, FIFO, socket or device. The caller's umask applies to `mode` unless the directory has a
   * default ACL.
   */
  mknod(parent: Ino, name: string, mode: number, rdev: number, caller: FileCaller): Awaitable<Attributes>;
  mkdir(parent: Ino, name: string, mode: number, caller: FileCaller): Awaitable<Attributes>;
  unlink(parent: Ino, name: string, caller: FileCaller): Awaitable<void>;
  rmdir(parent: Ino, name: string, caller: FileCaller): Awaitable<void>;
  /** Returns the directories, at most two, whose `..` has changed. */
  rename(
    parent: Ino,
    name: string,
    newParent: Ino,
    newName: string,
    flags: RenameFlags,
    caller: FileCaller,
  ): Awaitable<readonly Ino[]>;
  link(ino: Ino, newParent: Ino, newName: string, caller: FileCaller): Awaitable<Attributes>;

  /** `flags` are those of open(2). */
  open(ino: Ino, flags: number, caller: FileCaller): Awaitable<OpenHandle>;
  create(
    parent: Ino,
    name: string,
    mode: number,
    flags: number,
    caller: FileCaller,
  ): Awaitable<{ attributes: Attributes; handle: OpenHandle }>;
  /**
   * Creates a file without a name (O_TMPFILE). Unless `link` gives it one, it is removed when its last handle is
   * released.
   */
  createUnnamed(
    parent: Ino,
    mode: number,
    flags: number,
    caller: FileCaller,
  ): Awaitable<{ attributes: Attributes; handle: OpenHandle }>;
  /**
   * Returns verified content as pieces in order. They add up to less than `bytes` only at the end of the file. The
   * pieces belong to the namespace: the caller must not change them, and must not use them after calling `release`.
   */
  read(
    ino: Ino,
    handle: OpenHandle,
    offset: number,
    bytes: number,
  ): Awaitable<{ pieces: readonly Uint8Array[]; release(): void }>;
  /**
   * Returns the whole verified content of a file of 1 to `bytesMax` bytes, if that needs no disk read. Returns
   * undefined otherwise, and also if the caller's own cache may be newer: another handle is open, or the file has
   * uncommitted or lost changes. Errors are left for `read` to report. The pieces are valid until the next call or
   * `await`.
   */
  contentAtHand(ino: Ino, handle: OpenHandle, bytesMax: number): readonly Uint8Array[] | undefined;
  /**
   * Copies `data` before it returns. It returns a promise if it has to wait for memory or disks. Once it has succeeded,
   * the data has its room (I22). A refusal changes nothing.
   * @throws OperatingError ENOSPC, EDQUOT, EFBIG, EPERM, EROFS; the error with which earlier writes were lost
   */
  write(ino: Ino, handle: OpenHandle, offset: number, data: Uint8Array, caller: FileCaller): Awaitable<number>;
  /** Handles the close of a descriptor: commits the file's changes, and reports lost writes. */
  flush(ino: Ino, handle: OpenHandle): Awaitable<void>;
  /** Commits the file's changes and waits until they are durable. */
  fsync(ino: Ino, handle: OpenHandle, dataOnly: boolean): Awaitable<void>;
  release(ino: Ino, handle: OpenHandle): Awaitable<void>;

  /** Returns true if the file is open for writing, so that a mapping may hold content that the kernel has not sent. */
  openForWriting(ino: Ino): boolean;
  /**
   * Returns true if the handle that was just opened must not use the kernel's cached pages, which may hold refused
   * changes.
   */
  distrustsCache?(ino: Ino): boolean;
  /** True while a mirror is changing. A name that `lookup` does not find may then appear without a notification. */
  readonly showsOldState?: boolean;
  /** Implements lseek(2) with SEEK_DATA or SEEK_HOLE. */
  seek(ino: Ino, handle: OpenHandle, offset: number, whence: 'data' | 'hole'): Awaitable<number>;
  /** Implements fallocate(2). */
  allocate(
    ino: Ino,
    handle: OpenHandle,
    offset: number,
    bytes: number,
    mode: AllocateMode,
    caller: FileCaller,
  ): Awaitable<void>;
  /**
   * Implements copy_file_range(2) by sharing blobs. Returns the number of bytes copied, which may be less than `bytes`.
   */
  copyRange(source: OpenFileOffset, target: OpenFileOffset, bytes: number, caller: FileCaller): Awaitable<number>;

  /**
   * Passes the entries after `offset` to `room` until that returns false. Offset 0 starts with . and .. The directory
   * need not be open: the offset is all the state that a listing has.
   */
  readdir(ino: Ino, offset: number, plus: boolean, room: (entry: DirectoryEntry) => boolean): Awaitable<void>;
  fsyncdir(ino: Ino): Awaitable<void>;

  /** `flags` may contain XATTR_CREATE (1) or XATTR_REPLACE (2). */
  setxattr(ino: Ino, name: string, value: Uint8Array, flags: number, caller: FileCaller): Awaitable<void>;
  /**
   * Returns undefined if the attribute does not exist. That case is frequent, because the kernel asks before the first
   * write to a file.
   */
  getxattr(ino: Ino, name: string): Awaitable<Buffer | undefined>;
  listxattr(ino: Ino): Awaitable<string[]>;
  removexattr(ino: Ino, name: string, caller: FileCaller): Awaitable<void>;

  /** Describes the quota that contains the inode, or the pool if there is none. */
  statfs(ino?: Ino): Awaitable<FileSystemStatus>;
  /** Commits the changes of all files and waits until everything is durable. */
  syncAll(): Promise<void>;
  /** Commits the changes of all files and stops the background work. */
  close(): Promise<void>;
}

/** The front end's control directory hides an entry of this name in the root directory. */
export const CONTROL_NAME = '.ostraka';

/**
 * The settings of a namespace. It reads a value each time it needs it. All but `writeBackBytesMax` may change while it
 * is open.
 */
export interface NamespaceSettings {
  /** Data written to a file that stays open is committed after this time. */
  readonly commitIntervalMs: number;
  /** With 'close', closing a file and changing a name wait until the change is durable. */
  readonly durability: 'interval' | 'close';
  /** Writers wait when this much dirty data is in memory. */
  readonly writeBackBytesMax: number;
  /** The size of the cache of blob contents. */
  readonly readCacheBytesMax: number;
}
