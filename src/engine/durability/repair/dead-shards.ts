/** What the jobs need to know about the disks that count as dead (I19). The pool decides that. */
import type { DiskNumber } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';

export interface DeadShards {
  /** Whether dead disks have shards that may be rebuilt now. */
  readonly hasShards: boolean;
  /** Returns those of one blob. */
  shardsOf(location: Location): readonly number[];
  /**
   * Waits until the other disks have room for them outside the reserve, as a write does. Resolves with false if they
   * cannot get it.
   */
  makeRoom(location: Location): Promise<boolean>;
  /** The disks that have counted as dead, and cannot be read. */
  readonly absent: readonly DiskNumber[];
  /**
   * Returns the absent disks on which a count has found no shard. The pool needs nothing from them, so they need no
   * verification.
   */
  emptied(): Promise<readonly DiskNumber[]>;
}
