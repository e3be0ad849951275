/**
 * Decides whether a disk with the right superblock also belongs to the pool's history. A disk from a copy of the pool
 * has the same identity as the original, so the superblock cannot distinguish them. The disk set asks the gate about
 * every disk. src/metadata/quorum/lineage/lineage.ts implements it.
 */
import type { Disk } from '../device/disk.js';
import type { SuperblockDirectory } from './superblock-file.js';
import type { Superblock } from './superblock.js';

export interface DiskGate {
  /** The disks disagree about the pool's history, so no superblock may be changed. */
  readonly contested: boolean;
  /**
   * Called before the disk is locked. It only reads.
   * @throws OperatingError ESTALE if the disk belongs to another history.
   */
  admit(directory: SuperblockDirectory, superblock: Superblock): Promise<void>;
  /**
   * Called after the disk is locked and before anything else uses it.
   * @throws OperatingError ESTALE as `admit` does, or the error of a failed write.
   */
  enter(disk: Disk): Promise<void>;
  /** Called once a second, to repeat the writes of `enter` that a full or read-only disk refused. */
  retry(): void;
}
