/**
 * Keeps the optional features that a pool's index uses on its superblocks. A release that does not know their rows
 * would free the data of snapshots and uploads, or ignore locks. It refuses a pool if any disk that it finds lists such
 * a feature, and it needs a majority of the voters to change anything. A feature is therefore on such a majority before
 * its first row is written.
 */
import { asOperatingError, OperatingError } from '../base/errors.js';
import type { Log } from '../base/log.js';
import type { DiskSet } from '../data/disk/disk-set.js';
import type { OptionalFeature } from '../data/disk/identity/features.js';
import { addFeatures, readSuperblock, type SuperblockDirectory } from '../data/disk/identity/superblock-file.js';
import type { IndexStore } from '../metadata/index/api/index-store.js';
import { encodeSetting, featureKey, readIndexFeatures } from '../metadata/index/schema/pool-rows.js';
import { votersNeeded } from '../metadata/quorum/change-membership.js';

export class OptionalFeatures {
  readonly #diskSet: DiskSet;
  readonly #log: Log;
  /** The features that a disk gets when it returns or joins. */
  readonly #required = new Set<OptionalFeature>();
  /** The writes to such disks that are in progress. */
  readonly #writing = new Set<Promise<unknown>>();
  /** The directories whose last write failed. */
  readonly #failed = new Set<string>();

  constructor(diskSet: DiskSet, log: Log) {
    this.#diskSet = diskSet;
    this.#log = log;
    diskSet.onChange((_number, disk) => {
      if (disk === undefined || this.#required.size === 0) return;
      const written = this.#addTo(disk).finally(() => this.#writing.delete(written));
      this.#writing.add(written);
    });
  }

  /**
   * Adds features to all disks that are online, durably.
   * @throws OperatingError unless a majority of the voters has them
   */
  async require(features: readonly OptionalFeature[]): Promise<void> {
    if (features.length === 0) return;
    const { voters, failure } = await this.#addToAll(features);
    if (voters < votersNeeded(this.#diskSet.membership)) {
      throw (
        failure ??
        new OperatingError('EROFS', `too few voters are online to record that the pool uses ${features.join(' and ')}`)
      );
    }
  }

  /**
   * Returns a function that records a feature on the disks and in the index, unless it has done so before. The function
   * resolves to false if the feature cannot be recorded now, and tries again at its next call.
   */
  recorder(index: IndexStore, feature: OptionalFeature): () => Promise<boolean> {
    let recording: Promise<boolean> | undefined;
    const record = async (): Promise<boolean> => {
      await this.require([feature]);
      await index.transact(async (tx) => {
        if ((await tx.get(featureKey(feature))) === undefined) tx.put(featureKey(feature), encodeSetting('yes'));
      });
      return true;
    };
    return () =>
      (recording ??= record().catch((thrown: unknown) => {
        recording = undefined;
        this.#log('warn', `the pool cannot begin to use ${feature}: ${asOperatingError(thrown).message}`);
        return false;
      }));
  }

  /**
   * Brings the disks up to date with an index that already has such rows. A disk that cannot be written is tried at the
   * next start.
   */
  async follow(index: IndexStore): Promise<void> {
    const features = await readIndexFeatures(index);
    if (features.length > 0) await this.#addToAll(features);
  }

  async close(): Promise<void> {
    this.#required.clear();
    await Promise.all(this.#writing);
  }

  async #addToAll(
    features: readonly OptionalFeature[],
  ): Promise<{ voters: number; failure: OperatingError | undefined }> {
    for (const feature of features) this.#required.add(feature);
    const outcomes = await Promise.all(
      this.#diskSet.members().map(async ({ member, disk }) => {
        const failure = disk && (await this.#addTo(disk));
        return { counts: member.voter && disk !== undefined && failure === undefined, failure };
      }),
    );
    return {
      voters: outcomes.filter(({ counts }) => counts).length,
      failure: outcomes.find(({ failure }) => failure)?.failure,
    };
  }

  /** Resolves with the error, if there is one. */
  async #addTo(disk: SuperblockDirectory): Promise<OperatingError | undefined> {
    const required = [...this.#required];
    try {
      const { features = [] } = await readSuperblock(disk);
      // After a failed sync, the page cache may show a feature that is not on the disk.
      if (required.some((feature) => !features.includes(feature)) || this.#failed.has(disk.directory)) {
        await addFeatures(disk, required);
      }
      this.#failed.delete(disk.directory);
      return undefined;
    } catch (thrown) {
      const error = asOperatingError(thrown);
      this.#failed.add(disk.directory);
      this.#log(
        'warn',
        `the feature "${required.join('", "')}" could not be recorded on ${disk.directory}: ${error.message}`,
      );
      return error;
    }
  }
}
