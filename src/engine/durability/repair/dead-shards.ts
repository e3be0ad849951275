/** What the jobs need to know about the disks that count as dead (I19). The pool decides that. */
import type { DiskNumber } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';

/** How far the rebuild of one blob may go. */
export interface RebuildAllowance {
  /** The most shards of dead disks to rebuild. */
  readonly shardsMax: number;
  /** See `RebuildOptions.headroomShare`. */
  readonly headroomShare: number;
}

/** What the repair jobs need to know about the shards on disks that count as dead. */
export interface DeadShards {
  /** Whether dead disks have shards that may be rebuilt now. */
  readonly hasShards: boolean;
  /** Returns those of one blob. */
  shardsOf(location: Location): readonly number[];
  /**
   * Waits until the other disks have room for at least one of them, as a write does. Resolves with undefined if they
   * cannot get it.
   * @param lacksRedundancy the blob has no spare shard, and only this rebuild can give it one
   */
  makeRoom(location: Location, lacksRedundancy: boolean): Promise<RebuildAllowance | undefined>;
  /** The disks that have counted as dead, and cannot be read. */
  readonly absent: readonly DiskNumber[];
  /**
   * Returns the absent disks on which a count has found no shard. The pool needs nothing from them, so they need no
   * verification.
   */
  emptied(): Promise<readonly DiskNumber[]>;
}
