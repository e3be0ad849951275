/**
 * Records offline disks in the index (I2). A write may omit a disk's shard only after a row records that the disk is
 * offline. The row is deleted when the disk returns, but the blobs that lack shards stay recorded as endangered.
 *
 * These transactions touch only their own rows, so they may commit during a flush, as they do when a sync of shards
 * fails.
 */
import type { Clock } from '../../base/async/clock.js';
import { asOperatingError } from '../../base/errors.js';
import type { DiskNumber } from '../../base/data/ids.js';
import { POOL_DISKS_MAX } from '../../base/limits.js';
import type { Log } from '../../base/log.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { diskOutKey, diskOutRange, encodeDiskOut, parseDiskOutKey } from '../../metadata/index/schema/pool-rows.js';

export class OfflineDisks {
  /** The disks that the index lists as offline. */
  readonly #offline = new Set<DiskNumber>();

  constructor(
    private readonly index: IndexStore,
    private readonly epoch: number,
    private readonly clock: Clock,
    private readonly log: Log,
  ) {}

  /**
   * Loads the rows, and deletes those of disks that are online.
   * @param isIn returns whether a disk is online now
   */
  async recover(isIn: (disk: DiskNumber) => boolean): Promise<void> {
    for (const { key } of await this.index.scan(diskOutRange(POOL_DISKS_MAX))) {
      try {
        this.#offline.add(parseDiskOutKey(key));
      } catch (error) {
        // The disk's state shows without the row, and a repair deletes the row.
        this.log('warn', `the row of an offline disk cannot be read: ${asOperatingError(error).message}`);
      }
    }
    if (!this.index.writable) return;
    for (const disk of [...this.#offline]) {
      if (isIn(disk)) await this.returned(disk);
    }
  }

  /**
   * Records that a disk is offline.
   * @throws OperatingError EROFS if nothing can be committed
   */
  async declare(disk: DiskNumber): Promise<void> {
    if (this.#offline.has(disk)) return;
    const row = encodeDiskOut({ epoch: this.epoch, seconds: this.clock.now().seconds });
    await this.index.transact(async (tx) => {
      tx.put(diskOutKey(disk), row);
    });
    this.#offline.add(disk);
    this.log('warn', `disk ${disk} was recorded as offline`, { disk });
  }

  /** Records that a disk is online again. It never rejects: a stale row is harmless, and the next start deletes it. */
  async returned(disk: DiskNumber): Promise<void> {
    const wasOffline = this.#offline.delete(disk);
    if (!wasOffline) return;
    try {
      await this.index.transact(async (tx) => {
        tx.delete(diskOutKey(disk));
      });
    } catch (error) {
      this.#offline.add(disk);
      this.log('warn', `the return of disk ${disk} could not be recorded: ${asOperatingError(error).message}`, {
        disk,
      });
    }
  }
}
