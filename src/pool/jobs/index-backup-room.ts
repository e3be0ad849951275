/**
 * Tells the storage layer how much room the next index backup needs. A full pool frees the space of repacked blobs only
 * after a backup (I14), so users must not be able to take that room (I18).
 */
import type { ServiceDependencies } from '../../engine/durability/jobs/dependencies.js';
import { backupBytes, listBackups } from '../../engine/durability/recover/index-backups.js';
import type { PoolNamespace } from '../../engine/filesystem/pool-namespace.js';
import type { BackupJobs } from './index-backup-job.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** The next index backup is expected to be this much larger than the newest. */
const BACKUP_GROWTH = 1.25;
/**
 * The next index backup is expected to take at least this much for each inode, and this share of the data, which allows
 * 160 bytes for each full blob.
 */
const BACKUP_BYTES_PER_INODE = 100;
const BACKUP_SHARE_OF_DATA = 1 / 50_000;

export interface IndexBackupRoomOptions extends Pick<ServiceDependencies, 'diskSet' | 'storage' | 'clock'> {
  readonly namespace: Pick<PoolNamespace, 'metadataStore'>;
  readonly backups: Pick<BackupJobs, 'completeStamp' | 'unpackedBytes'>;
}

export class IndexBackupRoom {
  /**
   * The size of the newest backup without unpacked data, and the stamp at which it was looked up. Another listing would
   * wake idle disks.
   */
  #newest: { readonly bytes: number; readonly stamp: number } | undefined;

  constructor(private readonly options: IndexBackupRoomOptions) {
    options.storage.reserveForIndexBackup(() => this.#nextBytes);
  }

  /** A pool can fill between two backups, and small files can arrive faster than they are packed. */
  get #nextBytes(): number {
    const { counters, unpackedBytes } = this.options.namespace.metadataStore;
    const estimatedBytes = counters.inodes * BACKUP_BYTES_PER_INODE + counters.usedBytes * BACKUP_SHARE_OF_DATA;
    return Math.max(estimatedBytes, (this.#newest?.bytes ?? 0) * BACKUP_GROWTH) + unpackedBytes;
  }

  /** Looks at the newest backup, unless it is known. */
  async update(): Promise<void> {
    const { completeStamp: stamp, unpackedBytes } = this.options.backups;
    if (this.#newest?.stamp === stamp) return;
    const wholeBytes = await this.#newestBytes();
    // The backup is compressed, so the unpacked data may have taken less of it. The rest has hardly shrunk then.
    const earlierBytes = Math.min(wholeBytes, this.#newest?.bytes ?? 0);
    this.#newest = { bytes: Math.max(wholeBytes - unpackedBytes, earlierBytes), stamp };
  }

  /** Returns the size of the largest among the disks' newest backups. A disk that cannot be read is passed over. */
  async #newestBytes(): Promise<number> {
    const { diskSet, clock } = this.options;
    let largestBytes = 0;
    const onlineDisks = diskSet
      .members()
      .map((member) => member.disk)
      .filter((disk) => disk !== undefined);
    for (const disk of onlineDisks) {
      const [newest] = (await listBackups(disk, clock.now().seconds).catch(ignoreAsUnknown)) ?? [];
      const bytes = newest && (await backupBytes(disk, newest.name).catch(ignoreAsUnknown));
      largestBytes = Math.max(largestBytes, bytes ?? 0);
    }
    return largestBytes;
  }
}
