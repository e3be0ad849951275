/** Decides whether a blob may become the only copy of more data, and compares its bytes. */
import { LRUCache } from 'lru-cache';
import { isBorrowed, type BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { orElse } from '../../../base/errors.js';
import type { DuplicateRange } from '../../../metadata/index/schema/dedup-rows.js';
import { blobKey, endangeredKey } from '../../../metadata/index/schema/tables.js';
import { countOwnBlobUses } from '../../namespace/content/kept-blobs.js';
import { DEDUP_CACHE_MAX } from '../limits.js';
import { DEDUP_REFERENCES_MAX } from '../../namespace/limits.js';
import { findBlobLocation } from '../../namespace/packing/blob-users.js';
import { endangeredShards } from '../../namespace/transactions/locations.js';
import { storedSpan } from './copies.js';
import { readBlob, type DedupDependencies, type DedupRun } from './dependencies.js';

/** The shards of a blob are verified again after this time, before more data shares it. */
export const DEDUP_VERIFIED_MS = 600_000;

export class Originals {
  /** When all shards of a blob were last found intact. */
  readonly #verifiedMs = new LRUCache<BlobId, number>({ max: DEDUP_CACHE_MAX });

  constructor(
    private readonly dependencies: DedupDependencies,
    private readonly run: DedupRun,
  ) {}

  /** Reads only the index. */
  async seemsHealthy(location: Location): Promise<boolean> {
    if (endangeredShards(location).length > 0 || !this.run.isOnline(location)) return false;
    return (await this.dependencies.metadataStore.index.get(endangeredKey(location.blob))) === undefined;
  }

  /**
   * Judges a blob by the index. The answer holds while the caller has the lock of the `MetadataStore`.
   * @param references how many the blob would gain, if the limit on them is to be tested
   */
  async judge(blob: BlobId, storageClass: number, references = -Infinity): Promise<'fit' | 'unfit' | 'unhealthy'> {
    const { metadataStore } = this.dependencies;
    const hasRow = !isBorrowed(blob) && (await metadataStore.index.get(blobKey(blob))) !== undefined;
    const location = hasRow ? await findBlobLocation(metadataStore, blob) : undefined;
    if (location === undefined || !metadataStore.classes.matches(location, storageClass)) return 'unfit';
    const uses = await countOwnBlobUses(metadataStore, blob).catch(orElse(0));
    if (uses === 0 || uses + references > DEDUP_REFERENCES_MAX) return 'unfit';
    return (await this.seemsHealthy(location)) ? 'fit' : 'unhealthy';
  }

  /**
   * Returns the copies whose bytes equal their range of `data`, or undefined if the blob is not intact.
   * @param copies all in this blob
   */
  async compare(blob: BlobId, copies: readonly DuplicateRange[], data: Buffer): Promise<DuplicateRange[] | undefined> {
    const { windows } = this.dependencies;
    const start = copies.reduce((least, { blobOffset }) => Math.min(least, blobOffset), Infinity);
    const end = copies.reduce((most, copy) => Math.max(most, storedSpan(copy).end), 0);
    if (end > windows.bytes) return [];
    const stored = windows.take();
    try {
      const [isIntact, isRead] = await Promise.all([
        this.isIntact(blob),
        readBlob(this.dependencies, blob, start, stored.subarray(start, end)),
      ]);
      return isIntact && isRead ? copies.filter((copy) => hasSameBytes(copy, stored, data)) : undefined;
    } finally {
      windows.give(stored);
    }
  }

  /** Reads all shards, unless that was done recently. */
  isIntact(blob: BlobId): Promise<boolean> {
    return this.dependencies.pins.with(blob, () => this.#verify(blob)).catch(orElse(false));
  }

  /** An ordinary read skips the parity, and succeeds with damaged shards. */
  async #verify(blob: BlobId): Promise<boolean> {
    const { metadataStore, storage, clock } = this.dependencies;
    if (clock.monotonicMs() - (this.#verifiedMs.get(blob) ?? -Infinity) < DEDUP_VERIFIED_MS) return true;
    const location = await metadataStore.locations.find(blob);
    // The inspection passes over shards on offline disks.
    if (location === undefined || !this.run.isOnline(location)) return false;
    const damage = await storage.inspect(location, 'frames');
    for (const each of damage) this.run.onDamage(location, each);
    if (damage.length > 0 || !this.run.isOnline(location)) return false;
    if (location.digests === undefined) {
      const verdict = await storage.compareParity(location);
      if (verdict.kind !== 'decided' || !verdict.complete || verdict.wrong.length > 0) return false;
    }
    this.#verifiedMs.set(blob, clock.monotonicMs());
    return true;
  }
}

/**
 * Returns true if a range of `data` equals the stored bytes that the copy refers to.
 * @param stored the content of the copy's blob
 */
export function hasSameBytes(copy: DuplicateRange, stored: Buffer, data: Buffer): boolean {
  return stored.subarray(copy.blobOffset, storedSpan(copy).end).equals(data.subarray(copy.start, copy.end));
}
