/**
 * Watches the file system that holds a node's replicas. While it takes no writes, other nodes should lead and hold
 * them.
 */
import { access, constants, statfs } from 'node:fs/promises';
import { asOperatingError } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';

/** One batch of a replica may need the first amount. The second keeps partitions from moving back and forth. */
const FREE_BYTES = { full: 16 * MiB, usable: 64 * MiB } as const;

export class SystemDisk {
  #full = false;

  constructor(private readonly folder: string) {}

  /** A file system that has become read-only counts as full. */
  get full(): boolean {
    return this.#full;
  }

  async check(): Promise<void> {
    try {
      await access(this.folder, constants.W_OK);
      const { blocks, bavail, bsize } = await statfs(this.folder);
      const neededBytes = this.#full ? FREE_BYTES.usable : FREE_BYTES.full;
      // Some file systems report no size.
      this.#full = blocks > 0 && bavail * bsize < neededBytes;
    } catch (thrown) {
      if (asOperatingError(thrown).code === 'EROFS') this.#full = true;
    }
  }
}
