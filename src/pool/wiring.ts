/** Connects the log's callbacks to the layers above it, which open-pool.ts creates after the log. */
import { must } from '../base/assert.js';
import type { Location } from '../base/data/location.js';
import type { DiskSet } from '../data/disk/disk-set.js';
import type { PoolNamespace } from '../engine/filesystem/pool-namespace.js';
import type { QuorumLog, Voter } from '../metadata/quorum/api/quorum-log.js';
import type { Storage, StoredBlob } from '../data/storage/api/storage.js';
import type { Services } from './jobs/services.js';
import type { Pool } from './pool.js';

export class Wiring {
  storage: Storage | undefined;
  namespace: PoolNamespace | undefined;
  services: Services | undefined;
  pool: Pool | undefined;
  readonly #diskSet: DiskSet;

  constructor(diskSet: DiskSet) {
    this.#diskSet = diskSet;
  }

  /** Before there is a data plane nothing is unsynced: all disks were synced at the start. */
  async sync(): Promise<boolean> {
    return this.storage === undefined || this.storage.sync();
  }

  async moved(old: Location, now: StoredBlob): Promise<void> {
    await must(this.namespace, 'data moves only after the namespace wrote it').metadataStore.locations.swap(
      old,
      now.location,
    );
  }

  /**
   * Notifies the log when disks go offline or return.
   * @param known the disks with which the log was opened
   */
  follow(quorum: QuorumLog, known: readonly Voter[]): void {
    this.#diskSet.onChange((number, disk) => {
      quorum.setVoterDisk(number, disk);
    });
    // Catch up on the changes that happened while the log was opening.
    for (const { number, disk } of known) {
      if (this.#diskSet.disk(number) !== disk) quorum.setVoterDisk(number, this.#diskSet.disk(number));
    }
  }
}
