/**
 * Keeps the required feature "s3" on the superblocks of a pool whose index has rows of the object store. A release that does not know those
 * rows would free the parts of multipart uploads, and leave stale ETags. It refuses a pool if any disk that it finds lists the feature, and
 * it needs a majority of the voters to change anything. The feature is therefore on such a majority before the first row is written.
 */
import { asOperatingError, OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { DiskSet } from '../../disk/disk-set.js';
import { S3_FEATURE } from '../../disk/identity/features.js';
import { addFeatures, readSuperblock, type SuperblockDirectory } from '../../disk/identity/superblock-file.js';
import type { IndexStore } from '../../index/api/index-store.js';
import { objectsUsedKey } from '../../index/schema/bucket-rows.js';
import { votersOf } from '../../quorum/change-membership.js';

export class S3Feature {
  readonly #diskSet: DiskSet;
  readonly #log: Log;
  /** Whether a disk that returns or joins gets the feature. */
  #required = false;
  /** The writes to such disks that are in progress. */
  readonly #writing = new Set<Promise<unknown>>();
  /** The directories whose last write failed. */
  readonly #failed = new Set<string>();

  constructor(diskSet: DiskSet, log: Log) {
    this.#diskSet = diskSet;
    this.#log = log;
    diskSet.onChange((_number, disk) => {
      if (disk === undefined || !this.#required) return;
      const written = this.#addTo(disk).finally(() => this.#writing.delete(written));
      this.#writing.add(written);
    });
  }

  /** Adds the feature to all disks that are online, durably. @throws OperatingError unless a majority of the voters has it */
  async require(): Promise<void> {
    const { voters, failure } = await this.#addToAll();
    if (voters < votersOf(this.#diskSet.membership).acknowledgements)
      throw failure ?? new OperatingError('EROFS', 'too few voters are online to record that the pool uses S3');
  }

  /** Brings the disks up to date with an index that already has such rows. A disk that cannot be written is tried at the next start. */
  async follow(index: IndexStore): Promise<void> {
    if (await usesS3(index)) await this.#addToAll();
  }

  async close(): Promise<void> {
    this.#required = false;
    await Promise.all(this.#writing);
  }

  async #addToAll(): Promise<{ voters: number; failure: OperatingError | undefined }> {
    this.#required = true;
    const outcomes = await Promise.all(
      this.#diskSet.members().map(async ({ member, disk }) => {
        const failure = disk && (await this.#addTo(disk));
        return { counts: member.voter && disk !== undefined && failure === undefined, failure };
      }),
    );
    return { voters: outcomes.filter(({ counts }) => counts).length, failure: outcomes.find(({ failure }) => failure)?.failure };
  }

  /** Resolves with the error, if there is one. */
  async #addTo(disk: SuperblockDirectory): Promise<OperatingError | undefined> {
    try {
      const { features = [] } = await readSuperblock(disk);
      // After a failed sync, the page cache may show a feature that is not on the disk.
      if (!features.includes(S3_FEATURE) || this.#failed.has(disk.directory)) await addFeatures(disk, [S3_FEATURE]);
      this.#failed.delete(disk.directory);
      return undefined;
    } catch (thrown) {
      const error = asOperatingError(thrown);
      this.#failed.add(disk.directory);
      this.#log('warn', `the feature "${S3_FEATURE}" could not be recorded on ${disk.directory}: ${error.message}`);
      return error;
    }
  }
}

/** Returns whether the index has had a row of the object store. */
export async function usesS3(index: IndexStore): Promise<boolean> {
  return (await index.get(objectsUsedKey())) !== undefined;
}
