/**
 * Tells the storage layer how much room the next index backup needs. A full pool frees the space of repacked blobs only after a backup
 * (I14), so users must not be able to take that room (I18).
 */
import { ignoreFailure } from '../../base/errors.js';
import type { ServiceParts } from '../../durability/jobs/parts.js';
import { backupBytes, listBackups } from '../../durability/recover/index-backups.js';
import type { PoolNamespace } from '../../filesystem/pool-namespace.js';
import { BACKUP_BYTES_PER_INODE, BACKUP_GROWTH, BACKUP_SHARE_OF_DATA } from '../limits.js';
import type { BackupJobs } from './index-backup-job.js';

export interface IndexBackupRoomOptions extends Pick<ServiceParts, 'diskSet' | 'storage' | 'clock'> {
  readonly namespace: Pick<PoolNamespace, 'metadataStore'>;
  readonly backups: Pick<BackupJobs, 'completeStamp'>;
}

export class IndexBackupRoom {
  /** The size of the newest backup, and the stamp at which it was looked up. Another listing would wake idle disks. */
  #newest: { readonly bytes: number; readonly stamp: number } | undefined;

  constructor(private readonly options: IndexBackupRoomOptions) {}

  async update(): Promise<void> {
    const { namespace, backups, storage } = this.options;
    const stamp = backups.completeStamp;
    if (this.#newest?.stamp !== stamp) this.#newest = { bytes: await this.#newestBytes(), stamp };
    // A pool can fill between two backups.
    const { inodes, usedBytes } = namespace.metadataStore.counters;
    const estimatedBytes = inodes * BACKUP_BYTES_PER_INODE + usedBytes * BACKUP_SHARE_OF_DATA;
    storage.reserveForIndexBackup(Math.max(estimatedBytes, this.#newest.bytes * BACKUP_GROWTH));
  }

  /** Returns the size of the largest among the disks' newest backups. A disk that cannot be read is passed over. */
  async #newestBytes(): Promise<number> {
    const { diskSet, clock } = this.options;
    let largestBytes = 0;
    for (const disk of diskSet.members().flatMap((member) => member.disk ?? [])) {
      const [newest] = (await listBackups(disk, clock.now().seconds).catch(ignoreFailure)) ?? [];
      const bytes = newest && (await backupBytes(disk, newest.name).catch(ignoreFailure));
      largestBytes = Math.max(largestBytes, bytes ?? 0);
    }
    return largestBytes;
  }
}
