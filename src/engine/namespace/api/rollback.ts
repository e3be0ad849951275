/**
 * The interface for returning a tree to a snapshot. Paths are lists of names from the pool's root, with one character
 * for each byte.
 */
import type { ClusterPart } from '../../../metadata/index/schema/snapshot-rows.js';
import type { MovedBuckets, Omission, Snapshot } from './snapshots.js';

export interface RollbackProgress {
  /** The files, directories and older versions that were put back, or that got their attributes back. */
  readonly restored: number;
  /** The newer files, directories, versions and buckets that were removed. */
  readonly removed: number;
  /** The entries that were moved back. */
  readonly moved: number;
  /** The paths that still differ from the snapshot. */
  readonly failed: number;
  readonly omitted: number;
  /** An estimate of the work that is done, from 0 to 1. */
  readonly fraction: number;
}

export interface RollbackOptions {
  readonly moved?: MovedBuckets | undefined;
  /** The name for the snapshot of the present. */
  readonly presentName: string;
  readonly presentPart?: Omit<ClusterPart, 'hadSplitBuckets'> | undefined;
  /** Is called once that snapshot is durable, and before anything changes. */
  readonly onPresent?: (present: Snapshot) => void;
  /** Is called after each step. If it throws, the rollback ends; what was changed stays. */
  readonly onProgress?: (progress: RollbackProgress) => Promise<void> | void;
  /** Is called for a path that cannot be returned, such as that of a locked file. The rollback continues. */
  readonly onFailure?: (path: readonly string[], reason: string) => void;
  readonly onOmission?: (omission: Omission) => void;
}

export interface Rollbacks {
  /**
   * @throws OperatingError what `run` would throw before its first change: ENOENT, ENOTDIR, EBUSY, ENOTSUP, EROFS (a
   * mirror)
   */
  check(snapshot: Snapshot, path: readonly string[]): Promise<void>;
  /**
   * Takes a snapshot of the present, and then makes a directory equal to the snapshot's by ordinary changes. It
   * destroys nothing that the new snapshot lacks. A rollback that was interrupted can be repeated.
   * @throws OperatingError also ENOSPC, ESTALE
   */
  run(snapshot: Snapshot, path: readonly string[], options: RollbackOptions): Promise<RollbackProgress>;
}
