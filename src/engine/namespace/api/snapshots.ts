/**
 * The interface of a pool's snapshots. A snapshot is the committed state of the whole tree at one moment, and only a
 * purge changes it (I12). Every change below is durable when its promise resolves. The store checks no permissions.
 *
 * Paths are lists of names from the pool's root, and names have one character for each byte, as in `Namespace`.
 */
import type { Buffer } from 'node:buffer';
import type { Time } from '../../../base/async/clock.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import type { Bucket, PutOptions } from './object-store.js';
import type { ClusterPart, SnapshotRow } from '../../../metadata/index/schema/snapshot-rows.js';
import type { Attributes, DirectoryEntry, Ino } from './namespace.js';
import type { OverwriteRule, Undo } from './undo.js';

export type Snapshot = SnapshotRow;

/**
 * The files of one snapshot, by the inode numbers that they had in the pool. Every method fails with ESTALE once it is
 * deleted.
 */
export interface SnapshotTree {
  getattr(ino: Ino): Promise<Attributes>;
  /** Accepts . and .. too. The root is its own parent. */
  lookup(parent: Ino, name: string): Promise<Attributes | undefined>;
  readlink(ino: Ino): Promise<Buffer>;
  /** Works like `Namespace.readdir`, but counts no lookups. */
  readdir(ino: Ino, offset: number, plus: boolean, room: (entry: DirectoryEntry) => boolean): Promise<void>;
  /** Works like `Namespace.read`, and needs no handle. */
  read(ino: Ino, offset: number, bytes: number): Promise<{ pieces: readonly Uint8Array[]; release(): void }>;
  /** @throws OperatingError ENXIO */
  seek(ino: Ino, offset: number, whence: 'data' | 'hole'): Promise<number>;
  getxattr(ino: Ino, name: string): Promise<Buffer | undefined>;
  listxattr(ino: Ino): Promise<string[]>;
}

/**
 * One line of a diff. Applied in order, the lines turn the earlier tree into the later one. A file that was renamed and
 * changed has two. The contents of a renamed directory have none.
 */
export interface Difference {
  readonly change: 'added' | 'changed' | 'removed' | 'renamed';
  /** File type bits of the mode (S_IFMT). */
  readonly type: number;
  /**
   * The path once the lines before this one are applied. For an added or changed file, that is its path in the later
   * state.
   */
  readonly path: readonly string[];
  /** The path that a renamed file leaves. */
  readonly from?: readonly string[];
}

export interface RestoreProgress {
  /** The inodes that were created or replaced, and the bytes of their contents. */
  readonly files: number;
  readonly bytes: number;
  /** The files that were already as in the snapshot. */
  readonly unchanged: number;
  /** The files whose present state was replaced by another. An undo snapshot has them. */
  readonly replaced: number;
  /** The present files that the rule for overwriting has left as they are. */
  readonly skipped: number;
  /** The paths that could not be restored. */
  readonly failed: number;
  /** The older versions and delete markers that were put back. */
  readonly versions: number;
  /** The number of omissions. */
  readonly omitted: number;
}

/** Something that a restore has left out on purpose. */
export interface Omission {
  readonly path: readonly string[];
  readonly kind:
    | 'permissions'
    | 's3-acl'
    | 'lock'
    | 'bucket'
    | 'bucket-setting'
    | 'version'
    | 'quota'
    | 'storage-class'
    | 'path'
    | 'part'
    | 'open'
    | 'not-in-snapshot';
  /** Says what is missing, and why. */
  readonly reason: string;
}

/** An object as a snapshot has it. */
export interface SavedObject {
  readonly size: number;
  readonly extents: () => Promise<readonly Extent[]>;
  readonly storageClass: number;
  /** True if the file's mode or a directory keeps users of the mount out. */
  readonly isPrivate: boolean;
  readonly options: PutOptions;
}

/** The buckets of a cluster that this partition does not have whole. */
export interface MovedBuckets {
  /** Returns the present bucket of this name, if it is split or in another partition. */
  find(name: string): Promise<Bucket | undefined>;
  /**
   * Returns false if the key has this object already, or `admits` has declined.
   * @param admits gets the modification time of the key's present object, if it has one
   */
  put(
    bucket: Bucket,
    key: string,
    object: SavedObject,
    admits: (present: Time | undefined) => Promise<boolean>,
  ): Promise<boolean>;
  /** Works like `SnapshotStore.keepKey` in the owner of the key. Each partition takes one snapshot for all calls. */
  keep(bucket: Bucket, key: string): Promise<Undo | undefined>;
}

export interface SnapshotRestoreOptions {
  readonly moved?: MovedBuckets | undefined;
  /** Is called after each step. If it throws, the restore ends; what was restored stays. */
  readonly onProgress?: (progress: RestoreProgress) => Promise<void> | void;
  /**
   * Is called for a path that cannot be restored, such as one that a locked file or a directory occupies. The restore
   * continues.
   */
  readonly onFailure?: (path: readonly string[], reason: string) => void;
  readonly onOmission?: (omission: Omission) => void;
  /** Is called for each file that is replaced, and in a dry run for each that would be. */
  readonly onReplaced?: (path: readonly string[]) => void;
  /** Is called whenever the ways back have changed. There is one for each undo snapshot. */
  readonly onUndo?: (all: readonly Undo[]) => void;
  /** The default is 'always'. With another rule, a directory that has entries keeps its attributes too. */
  readonly overwrite?: OverwriteRule | undefined;
  /** Changes nothing, and counts the files. It does not foresee a lack of space, older versions or omissions. */
  readonly dryRun?: boolean | undefined;
  /**
   * Restores the entries of a directory into one that exists. That and all directories with entries keep their
   * attributes, and the directories above the source do not count as private.
   */
  readonly onlyContents?: boolean | undefined;
  /** Restores owners, modes, ACLs and bucket policies exactly, even if they grant more than the present ones do. */
  readonly oldPermissions?: boolean | undefined;
  /** Restores from an undo snapshot only what the restore that took it has changed. */
  readonly undo?: boolean | undefined;
}

export interface ExcludedDirectory {
  readonly path: readonly string[];
  /** Why snapshots keep the contents all the same. */
  readonly obstacle: string | undefined;
}

/** The directories that snapshots show as empty, and whose contents they do not keep. */
export interface SnapshotExclusions {
  /**
   * Marks a directory for all later snapshots, or removes its mark. Returns false if nothing had to change.
   * @throws OperatingError ENOENT, ENOTDIR, EINVAL, ENOSPC (too many), ENOTSUP (a node is too old), EROFS
   */
  set(path: readonly string[], isExcluded: boolean): Promise<boolean>;
  list(): Promise<ExcludedDirectory[]>;
  /** Returns the paths that a snapshot has excluded, as they were at its time. */
  of(snapshot: Snapshot): Promise<string[][]>;
}

export interface SnapshotStore {
  readonly exclusions: SnapshotExclusions;
  /** The id of the snapshot of each restore and rollback that is under way. */
  readonly restoring: readonly number[];
  /** In order of creation. */
  all(): readonly Snapshot[];
  get(name: string): Snapshot | undefined;
  /** Returns the snapshot with this `slot`. */
  inSlot(slot: number): Snapshot | undefined;
  /**
   * The file data that only snapshots still show. As in `Counters.usedBytes`, data that is shared with a copy counts in
   * full.
   */
  readonly savedBytes: number;
  /** The number of deleted snapshots whose data is still being released. */
  readonly deleting: number;
  /** Is called at the commit that creates, deletes or has purged a snapshot. That call waits for the promise. */
  onChange: ((snapshot: Snapshot, change: 'created' | 'deleted' | 'purged') => Promise<void>) | undefined;

  /** @throws OperatingError EEXIST, EINVAL (the name), ENOSPC (the pool is full, or has SNAPSHOTS_MAX), EROFS */
  create(name: string, options?: SnapshotOptions): Promise<Snapshot>;
  /**
   * Removes a snapshot at once. Its data is released in the background, also after a crash; see `released`. It works on
   * a full pool.
   * @throws OperatingError ENOENT, EPERM (it is held), EROFS
   */
  delete(name: string): Promise<void>;
  /**
   * Resolves when the data of all deleted snapshots has gone to the collector.
   * @throws OperatingError if that work failed
   */
  released(): Promise<void>;
  /**
   * Keeps a snapshot until a time in seconds since 1970.
   * @throws OperatingError ENOENT, EPERM (a hold cannot be shortened), EROFS
   */
  hold(name: string, untilSeconds: number): Promise<Snapshot>;

  /**
   * Returns true if nothing that a snapshot holds has changed since this one, so that a new one would equal it. Like
   * `create`, it first commits the files that are closed.
   */
  isUnchangedSince(snapshot: Snapshot): Promise<boolean>;

  /** Returns a new reader of a snapshot. It has a cache, so a caller that reads much should keep it. */
  tree(snapshot: Snapshot): SnapshotTree;
  /**
   * Returns the file data that deleting only this snapshot would free. It costs in proportion to what changed up to the
   * next one.
   */
  freedBytes(snapshot: Snapshot): Promise<number>;
  /**
   * Yields what changed from one snapshot to a later one, or to the live tree.
   * @throws OperatingError EINVAL, ESTALE
   */
  diff(from: Snapshot, to: Snapshot | undefined): AsyncGenerator<Difference, void, undefined>;
  /**
   * Copies a file or a tree into the live tree, with all its attributes, by sharing its blobs. Each file appears with
   * one transaction (I3) and replaces the file at its path. Directories are merged, so files that the snapshot lacks
   * stay. Missing parents of `to` are made. A restore to the same path also brings back locks, buckets and older
   * versions. No restore widens access. Before the first file is replaced, the restore takes an undo snapshot, and it
   * replaces no file that this snapshot lacks (I23).
   * @throws OperatingError ENOENT, ENOTDIR, ENOSPC, EDQUOT, EROFS, ESTALE
   */
  restore(
    snapshot: Snapshot,
    path: readonly string[],
    to: readonly string[],
    options?: SnapshotRestoreOptions,
  ): Promise<RestoreProgress>;
  /**
   * Keeps in an undo snapshot what a write to a key would replace. Returns undefined if that is nothing.
   * @param earlier the name of an undo snapshot that an earlier call has returned, to be used again
   * @throws OperatingError if it cannot be kept
   */
  keepKey(bucket: Bucket, key: string, earlier?: string): Promise<Undo | undefined>;
}

export interface SnapshotOptions {
  /** A schedule takes the snapshot, and may delete it. */
  readonly scheduled?: boolean;
  /**
   * Takes an undo snapshot, which expires. It also has what was written to open files, and a number is appended to a
   * name that is taken.
   */
  readonly undo?: boolean;
  /** With 'index', a pool that has no room for file data takes the snapshot too. */
  readonly needsRoom?: 'data' | 'index';
  /**
   * Requires a full snapshot. Without it, the snapshot leaves out the excluded directories, and has the earlier format
   * while a node could not lead a partition with full snapshots.
   */
  readonly needsFull?: boolean;
  /** A partition gives it. While a node could not read it, the snapshot has none. */
  readonly part?: Omit<ClusterPart, 'hadSplitBuckets'> | undefined;
}
