/** The calls that a mount makes to its partition's leader. README.md describes the design. */
import type { Buffer } from 'node:buffer';
import type {
  AllocateMode,
  AttributeChange,
  Attributes,
  FileCaller,
  DirectoryEntry,
} from '../../engine/namespace/api/namespace.js';
import type {
  FileSystemStatus,
  OpenHandle,
  Ino,
  OpenFileOffset,
  RenameFlags,
} from '../../engine/namespace/api/namespace.js';
import { type SerialisedError } from '../../base/serialised-error.js';

/** The peer service that carries the calls of mounts. */
export const FILES_SERVICE = 'files';
export const FILES_VERSION = 1;

/** What a mount tells the leader about the process that has made a call. */
export type SentCaller = Pick<FileCaller, 'uid' | 'gid' | 'pid' | 'umask' | 'contexts' | 'writesFromCache'>;

/** The first call on a connection. */
export interface MountHello {
  readonly version: number;
  /** The node on which the mount is. */
  readonly node: string;
  readonly readOnly: boolean;
  /** The mount options of these names, which decide what a snapshot shows. */
  readonly setId: boolean;
  readonly devices: boolean;
}

/**
 * The calls that change nothing, or that may run twice. The mount chooses the handles, so they stay the same with the
 * next leader.
 */
export interface RepeatableCalls {
  hello(hello: MountHello): { readonly writable: boolean };
  lookup(parent: Ino, name: string, caller: SentCaller): Attributes | undefined;
  getattr(ino: Ino): Attributes;
  readlink(ino: Ino): Buffer;
  readdir(ino: Ino, offset: number): DirectoryEntry[];
  getxattr(ino: Ino, name: string): Buffer | undefined;
  listxattr(ino: Ino): string[];
  describe(ino: Ino, name: string): string | undefined;
  statfs(ino: Ino | undefined): FileSystemStatus;
  open(handle: OpenHandle, ino: Ino, flags: number, caller: SentCaller): undefined;
  hold(handle: OpenHandle, ino: Ino): undefined;
  read(handle: OpenHandle, offset: number, bytes: number): Buffer;
  seek(handle: OpenHandle, offset: number, whence: 'data' | 'hole'): number;
  flush(handle: OpenHandle): undefined;
  fsync(handle: OpenHandle): undefined;
  release(handle: OpenHandle): undefined;
  syncAll(): undefined;
}

/** The calls that only the mount on the leader's node may make. */
export interface ChangingCalls {
  setattr(ino: Ino, change: AttributeChange, caller: SentCaller, handle: OpenHandle | undefined): Attributes;
  symlink(parent: Ino, name: string, target: Uint8Array, caller: SentCaller): Attributes;
  mknod(parent: Ino, name: string, mode: number, rdev: number, caller: SentCaller): Attributes;
  mkdir(parent: Ino, name: string, mode: number, caller: SentCaller): Attributes;
  unlink(parent: Ino, name: string, caller: SentCaller): undefined;
  rmdir(parent: Ino, name: string, caller: SentCaller): undefined;
  rename(parent: Ino, name: string, newParent: Ino, newName: string, flags: RenameFlags, caller: SentCaller): undefined;
  link(ino: Ino, newParent: Ino, newName: string, caller: SentCaller): Attributes;
  /** Without a name, it creates an unnamed file. */
  create(
    handle: OpenHandle,
    parent: Ino,
    name: string | undefined,
    mode: number,
    flags: number,
    caller: SentCaller,
  ): Attributes;
  write(handle: OpenHandle, offset: number, data: Uint8Array, caller: SentCaller): number;
  allocate(handle: OpenHandle, offset: number, bytes: number, mode: AllocateMode, caller: SentCaller): undefined;
  copyRange(source: OpenFileOffset, target: OpenFileOffset, bytes: number, caller: SentCaller): number;
  setxattr(ino: Ino, name: string, value: Uint8Array, flags: number, caller: SentCaller): undefined;
  removexattr(ino: Ino, name: string, caller: SentCaller): undefined;
}

export type FileCalls = RepeatableCalls & ChangingCalls;

/** The leader's answer to a call of a mount: a result, an error, or a request to call again. */
export type FileCallAnswer =
  | { readonly ok: unknown }
  | SerialisedError
  /** The leader is stopping and has not run the call, or it has run the call and could not confirm its leadership. */
  | { readonly again: string; readonly ran: boolean };
