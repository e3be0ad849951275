/**
 * Finds the data that cannot be read. `lost list`, the health, heal, scrub and backups all ask `UnreadableData.judge`.
 *
 * It judges the ranges that files, versions and snapshots use, by the damage that is recorded and by the disks as they
 * are now. Damage in the unused part of a blob therefore costs nothing. Data is lost only if no offline disk may have a
 * shard of its blob. Otherwise it waits for those disks.
 */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import { tryDecode } from '../../../base/data/bytes.js';
import type { BlobId, DiskNumber } from '../../../base/data/ids.js';
import { blobContentBytes, type Location } from '../../../base/data/location.js';
import { orElse, refuse } from '../../../base/errors.js';
import { decodeLocation } from '../../../data/storage/format/location-codec.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import {
  borrowedKey,
  borrowedRange,
  decodeLocationRow,
  parseLoanKey,
  usedKey,
} from '../../../metadata/index/schema/blob-rows.js';
import type { BlobExtent } from '../../../metadata/index/schema/extent-row.js';
import { parseBlobKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import { CONVERT_EXTENTS_MAX, LOST_LOANS_MAX } from '../limits.js';
import { readBackReferences } from '../usage/back-references.js';
import type { UsageMeter } from '../usage/meter.js';
import { listBorrowers, countBlobUses } from '../content/kept-blobs.js';
import { readBadShards } from '../content/replacement-rule.js';

const PAGE_ROWS = 256;

export interface UnreadableDataOptions extends Pick<
  CoreDependencies,
  'metadataStore' | 'storage' | 'pins' | 'stopped'
> {
  readonly clock: Pick<Clock, 'yield'>;
  readonly meter: Pick<UsageMeter, 'survey'>;
}

/** A blob with too few good shards on online disks. Parts of it, or even all, may still be readable. */
export interface DoubtfulBlob {
  readonly location: Location;
  readonly bad: readonly number[];
  /** The offline disks that have shards of it. */
  readonly offlineDisks: readonly DiskNumber[];
}

/** Describes data that cannot be read now, by the disks that it waits for. */
export interface UnreadableCause {
  /** The disks whose return may make the data readable. If there are none, it is lost. */
  readonly waitsFor: readonly DiskNumber[];
  /** The disks among those above on which the index has shards of the data. */
  readonly offlineDisks: readonly DiskNumber[];
}

export type BlobRange = Pick<BlobExtent, 'blob' | 'blobOffset' | 'bytes'>;

/** Returns the local ids of the borrowed blobs that are in use and marked as lost, at most about LOST_LOANS_MAX. */
export async function lostBorrowed(
  index: Pick<IndexStore, 'get' | 'scan'>,
  clock: Pick<Clock, 'yield'>,
): Promise<BlobId[]> {
  const lost: BlobId[] = [];
  for await (const rows of pages(index, borrowedRange('lost', PAGE_ROWS), clock)) {
    for (const [, local] of rows.map(({ key }) => parseLoanKey(key))) {
      if ((await index.get(usedKey(local))) !== undefined) lost.push(local);
    }
    if (lost.length >= LOST_LOANS_MAX) break;
  }
  return lost;
}

export class UnreadableData {
  /** Returns the offline disks whose rebuild has begun. Each may have an old copy of any shard, which no row names. */
  rebuiltDisks: () => readonly DiskNumber[] = () => [];

  constructor(private readonly options: UnreadableDataOptions) {}

  /** Returns undefined if the range can be read, as far as is known. */
  judge(range: BlobRange): Promise<UnreadableCause | undefined> {
    return this.options.pins.with(range.blob, async () => {
      const doubtful = await this.#find(range.blob);
      if (doubtful === undefined || (await this.#isReadable(doubtful, range))) return undefined;
      const { offlineDisks } = doubtful;
      return { offlineDisks, waitsFor: [...new Set([...offlineDisks, ...this.rebuiltDisks()])] };
    });
  }

  /** Judges all ranges of a blob that are in use. */
  async judgeBlob({ location }: Pick<DoubtfulBlob, 'location'>): Promise<UnreadableCause | undefined> {
    const { blob, loan } = location;
    // Reading a borrowed blob costs requests to its lender, which has judged it as a whole.
    if (loan !== undefined) return { waitsFor: [], offlineDisks: [] };
    for (const range of await this.#usedRanges(blob, blobContentBytes(location))) {
      const unreadable = await this.judge(range);
      if (unreadable !== undefined) return unreadable;
    }
    return undefined;
  }

  /** Returns false if `judge` finds nothing in the whole pool. */
  async mayExist(): Promise<boolean> {
    const { metadataStore, storage } = this.options;
    if (metadataStore.features.has('loans') && storage.unavailableDisks.length > 0) return true;
    const first = await this.doubtfulBlobs().next();
    return first.done !== true;
  }

  /** Returns whether any data that is in use cannot be read. */
  async exists(): Promise<boolean> {
    for await (const doubtful of this.doubtfulBlobs()) {
      if ((await this.judgeBlob(doubtful)) !== undefined) return true;
    }
    return false;
  }

  /** Returns the offline disks without which some data cannot be read. It stops at the first such data. */
  async findAwaitedDisks(): Promise<readonly DiskNumber[]> {
    if (this.options.storage.unavailableDisks.length === 0) return [];
    for await (const doubtful of this.doubtfulBlobs()) {
      const unreadable = doubtful.offlineDisks.length === 0 ? undefined : await this.judgeBlob(doubtful);
      if (unreadable !== undefined) return unreadable.offlineDisks;
    }
    return [];
  }

  /**
   * Yields the blobs in which `judge` may find unreadable data.
   * @param scansAll false if the caller knows that only endangered blobs can be among them
   * @param signal ends the search
   */
  async *doubtfulBlobs(
    scansAll = this.options.storage.unavailableDisks.length > 0,
    signal?: AbortSignal,
  ): AsyncGenerator<DoubtfulBlob, void, undefined> {
    const { metadataStore, clock } = this.options;
    const { index } = metadataStore;
    for (const blob of await lostBorrowed(index, clock)) {
      const doubtful = await this.#find(blob);
      if (doubtful !== undefined) yield doubtful;
    }
    for await (const rows of pages(index, tableRange(scansAll ? TABLES.blob : TABLES.endangered, PAGE_ROWS), clock)) {
      for (const { key, value } of rows) {
        // A damaged row is for `check` to report.
        const doubtful = await tryDecode(() =>
          scansAll ? this.#examine(decodeLocation(decodeLocationRow(value))) : this.#find(parseBlobKey(key)),
        );
        if (doubtful !== undefined) yield doubtful;
        if (signal?.aborted === true) return;
      }
    }
  }

  async #find(blob: BlobId): Promise<DoubtfulBlob | undefined> {
    const location = await tryDecode(() => this.options.metadataStore.locations.find(blob));
    return location && this.#examine(location);
  }

  async #examine(location: Location): Promise<DoubtfulBlob | undefined> {
    const { metadataStore, storage } = this.options;
    if (location.loan !== undefined) {
      if ((await metadataStore.index.get(borrowedKey('lost', location.blob))) !== undefined) {
        return { location, bad: [], offlineDisks: [] };
      }
      // The lender may have moved the shards to any disk.
      const offlineDisks = storage.unavailableDisks;
      return offlineDisks.length > location.m ? { location, bad: [], offlineDisks } : undefined;
    }
    const bad = await readBadShards(metadataStore.index, location.blob);
    const { onlineShards, offlineDisks } = storage.protectionOf(location, bad);
    const isDoubtful = location.inconsistent === true || onlineShards.length < location.k;
    return isDoubtful ? { location, bad, offlineDisks } : undefined;
  }

  #isReadable({ location, bad }: DoubtfulBlob, { blobOffset, bytes }: BlobRange): Promise<boolean> {
    const { metadataStore, storage, stopped } = this.options;
    if (stopped()) refuse('ECANCELED', 'the pool is closing');
    if (location.loan === undefined) {
      return storage.isRangeReadable(location, { start: blobOffset, end: blobOffset + bytes }, bad);
    }
    const reading = metadataStore.locations.read(storage, location, blobOffset, Buffer.allocUnsafeSlow(bytes));
    return reading.then(() => true, orElse(false));
  }

  /** Returns the whole blob if the back references may not name all of its users. */
  async #usedRanges(blob: BlobId, bytes: number): Promise<readonly BlobRange[]> {
    const { metadataStore, meter, clock } = this.options;
    const { index, features } = metadataStore;
    // A blob that is only kept for an index backup has no user.
    if ((await tryDecode(() => countBlobUses(index, blob))) === 0) return [];
    const whole = [{ blob, blobOffset: 0, bytes }];
    const isLent = features.has('loans') && (await listBorrowers(index, blob)).length > 0;
    if (isLent || !meter.survey.isComplete) return whole;
    const references = await readBackReferences(index, blob, clock);
    return references.length === CONVERT_EXTENTS_MAX ? whole : references.map(({ extent }) => extent);
  }
}
