/** The calls between a mount and the leader of a partition. README.md describes the design. */
import type { Buffer } from 'node:buffer';
import type { Awaitable } from '../../base/async/awaitable.js';
import type { BucketLayout } from '../../base/data/bucket-layout.js';
import type { SerialisedError } from '../../base/serialised-error.js';
import type { BlobPlaces, BlobRecipe, EncodedFields } from '../../data/storage/api/direct.js';
import type {
  AllocateMode,
  AttributeChange,
  Attributes,
  DirectoryEntry,
  EntryName,
  FileCaller,
  FileSystemStatus,
  Ino,
  OpenFileOffset,
  OpenHandle,
  RenameFlags,
} from '../../engine/namespace/api/namespace.js';
import type { LocatedBytes, WriteBatch } from '../../engine/namespace/files/remote-files.js';
import type { LockRequest } from '../../frontend/api/shared-files.js';
import type { FileLock } from '../../metadata/index/schema/mount-rows.js';

/** The peer service that carries the calls of mounts. */
export const FILES_SERVICE = 'files';
export const FILES_VERSION = 1;

/** What a mount tells the leader about the process that has made a call. */
export interface SentCaller extends Pick<FileCaller, 'uid' | 'gid' | 'pid' | 'umask' | 'contexts' | 'writesMapping'> {
  /** The supplementary groups that decide whether a set-group-id bit stays. */
  readonly groups?: readonly number[];
}

/** The first call on a connection. */
export interface MountHello {
  readonly version: number;
  /** The node on which the mount is. */
  readonly node: string;
  readonly readOnly: boolean;
  /** The mount options of these names, which decide what a snapshot shows. */
  readonly setId: boolean;
  readonly devices: boolean;
  /** The id of the mount. */
  readonly mount: number;
}

/** What a leader says of a session. */
export interface SessionTerms {
  readonly generation: number;
  /** The epoch of the index's last recovery, or 0. */
  readonly restoredEpoch: number;
  /** The most bytes in a batch. */
  readonly batchBytes: number;
  /** In an encrypted cluster, the key with which this mount seals its journal. */
  readonly journalKey?: Uint8Array | undefined;
}

/** A file that a mount has open. The mount chooses the handles, so they stay the same with the next leader. */
export interface ReopenedFile {
  readonly handle: OpenHandle;
  readonly ino: Ino;
  /** The flags of open(2), or undefined if the inode is only held. */
  readonly flags: number | undefined;
  readonly isUnnamed: boolean;
}

/** Works like `WriteBatch`. A number stands for the blob that `stage` has stored under it. */
export interface SentBatch {
  readonly empties: boolean;
  readonly appends: boolean;
  readonly time: WriteBatch['time'];
  readonly isAccepted?: boolean | undefined;
  readonly returnedBytes?: number | undefined;
  readonly ranges: readonly {
    readonly offset: number;
    readonly bytes: number;
    readonly content: Uint8Array | number;
  }[];
}

/** The calls that change nothing, or that may run twice. */
export interface RepeatableCalls {
  lookup(parent: Ino, name: string, caller: SentCaller): Attributes | undefined;
  getattr(ino: Ino): Attributes;
  readlink(ino: Ino): Buffer;
  readdir(ino: Ino, offset: number, plus?: boolean): DirectoryEntry[];
  getxattr(ino: Ino, name: string): Buffer | undefined;
  listxattr(ino: Ino): string[];
  describe(ino: Ino, name: string): string | undefined;
  statfs(ino: Ino | undefined): FileSystemStatus;
  open(handle: OpenHandle, ino: Ino, flags: number, caller: SentCaller): undefined;
  hold(handle: OpenHandle, ino: Ino): undefined;
  read(handle: OpenHandle, offset: number, bytes: number): Buffer;
  seek(handle: OpenHandle, offset: number, whence: 'data' | 'hole'): number;
  /** Returns whether the mount still has locks on the file. */
  release(handle: OpenHandle): boolean | undefined;
}

/** The calls that get a receipt. */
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
  /** Fails with ECANCELED, and changes nothing, if the connection lacks a staged blob. */
  commit(handle: OpenHandle, batch: SentBatch, caller: SentCaller): undefined;
  allocate(handle: OpenHandle, offset: number, bytes: number, mode: AllocateMode, caller: SentCaller): undefined;
  copyRange(source: OpenFileOffset, target: OpenFileOffset, bytes: number, caller: SentCaller): number;
  setxattr(ino: Ino, name: string, value: Uint8Array, flags: number, caller: SentCaller): undefined;
  removexattr(ino: Ino, name: string, caller: SentCaller): undefined;
  /** `hasLocks` says whether the mount has any lock on the file afterwards. */
  setLock(request: LockRequest): { readonly isGranted: boolean; readonly hasLocks: boolean };
}

/** The calls that concern a session, or need one. They may run twice. */
export interface SessionCalls {
  reopen(files: readonly ReopenedFile[]): undefined;
  /** Closes the files that this connection has not opened again. Returns the inodes on which the mount has locks. */
  resume(): Ino[];
  /** The mount has dropped all that it had cached before this connection. Returns true if it gets a lease. */
  renew(): boolean;
  /** Waits until the other mounts know of all changes so far. */
  awaitRecalls(): undefined;
  /** Ends the session. */
  leave(): undefined;
  testLock(lock: FileLock): FileLock | undefined;
  /** Works like `read`, but may say where the bytes are instead. */
  locate(handle: OpenHandle, offset: number, bytes: number): Buffer | LocatedBytes[];
  /** Claims room for writes that the mount will accept, and returns the bytes granted. */
  claim(handle: OpenHandle, bytes: number, returnedBytes: number): number;
  /** Stores a blob by means of `encode` and `write`. After false, the bytes must be sent. */
  stage(handle: OpenHandle, blob: number, bytes: number): boolean;
  discard(blobs: readonly number[]): undefined;
}

/** The calls from which a mount builds the tree of the whole cluster. */
export interface BucketCalls {
  /** Reads the bucket map. */
  layout(bucket: string): BucketLayout | undefined;
  /** Returns the directory with this path in the partition's part of a bucket. */
  bucketDirectory(bucket: string, path: readonly string[]): Attributes | undefined;
  /** Returns the buckets whose primary is this partition. */
  buckets(): { readonly name: string; readonly ino: Ino }[];
}

/** What the parts of a cluster's snapshot have in common. */
export interface SnapshotName {
  readonly name: string;
  readonly identity: string | undefined;
}

/** The calls from which a mount builds the root of a snapshot. */
export interface SnapshotCalls {
  /** Returns the snapshot in which an inode lies. */
  snapshot(ino: Ino): SnapshotName;
  /** Returns the directories of the buckets in the partition's part, if it has one. */
  snapshotBuckets(snapshot: SnapshotName): { readonly name: string; readonly ino: Ino }[];
}

export interface FileCalls extends RepeatableCalls, ChangingCalls, SessionCalls, BucketCalls, SnapshotCalls {
  hello(hello: MountHello): { readonly session: SessionTerms };
}

/** What a mount must no longer answer from its cache. */
export interface Recall {
  /** Inodes whose attributes, content or listing have changed. */
  readonly inodes?: readonly Ino[];
  readonly names?: readonly EntryName[];
  /** The new sizes of those inodes that the mount has open. */
  readonly sizes?: ReadonlyMap<Ino, number>;
  /** Inodes for which no further recall will come, nor for the names in them. */
  readonly evicted?: readonly Ino[] | 'all';
  /** The mount has made the change itself, so its kernel knows. */
  readonly isOwn?: boolean;
}

/** The calls from a leader to a mount. */
export interface CallsToMount {
  recall(recall: Recall): undefined;
  /** Sends the unsaved writes of a file. */
  save(ino: Ino): undefined;
  /** The locks of a file for which the mount waits have changed. */
  retryLocks(ino: Ino): undefined;
  encode(blob: number, recipe: BlobRecipe): EncodedFields;
  write(blob: number, places: BlobPlaces): readonly number[];
}

/** Identifies a change across all attempts. */
export interface ChangeHeader {
  readonly id: string;
  readonly slot: number;
  readonly generation: number;
}

export interface CallHeader {
  /** The mount had a lease when it sent the call. */
  readonly isLeased?: boolean;
  readonly change?: ChangeHeader;
}

/** A directory in a bucket whose keys are in several partitions. */
export interface SplitPath {
  readonly bucket: string;
  readonly path: readonly string[];
}

/** The answer to a call that has succeeded. */
export interface Success<Result = unknown> {
  readonly ok: Result;
  /** The inodes about which the answer may be cached. */
  readonly leased?: readonly Ino[];
  /** The attributes of the inodes that a change has written. */
  readonly changed?: readonly Attributes[];
  /** Other mounts may not know of the change yet. */
  readonly hasRecalls?: boolean;
  /** The room that is granted to a new writer, as by `claim`. */
  readonly roomBytes?: number;
  /** The directory has further entries in other partitions. */
  readonly split?: SplitPath;
}

/** A result, an error, or a request to call again, with its reason. */
export type FileCallAnswer = Success | SerialisedError | { readonly again: string; readonly ran: boolean };

/** The functions that carry out some calls. */
export type Served<Calls> = {
  readonly [Name in keyof Calls]: Calls[Name] extends (...given: infer Given) => infer Result
    ? (...given: Given) => Awaitable<Result extends undefined ? unknown : Result>
    : never;
};

/** Returns the function for a call whose name has come from the other side. */
export function findMethod(calls: object, name: string): ((...given: unknown[]) => unknown) | undefined {
  return Object.hasOwn(calls, name) ? (calls as Record<string, (...given: unknown[]) => unknown>)[name] : undefined;
}
