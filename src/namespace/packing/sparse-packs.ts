/**
 * Finds blobs of which little is still referenced. A blob keeps all its space as long as any extent refers to it. The repacker passes in
 * all extents in key order. Files that were packed together have neighbouring inode numbers, so a blob's extents arrive close together and
 * only a bounded number of blobs is counted at a time. A blob's live bytes are known only if the extents seen match its reference count.
 *
 * Copies share a blob from far away. A blob that looks sparse before all its extents were seen is therefore counted to the end of the scan.
 */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../base/async/clock.js';
import type { BlobId } from '../../base/data/ids.js';
import { contentBytesOf } from '../../base/data/location.js';
import { CHANGE_STEP_ROWS } from '../../base/limits.js';
import type { Extent } from '../../index/schema/extent-row.js';
import { usesOf, ownUsesOf } from '../content/kept-blobs.js';
import {
  CONVERT_EXTENTS_MAX,
  PACK_EXTENTS_MAX,
  REPACK_BLOBS_MAX,
  REPACK_DISTANT_BLOBS_MAX,
  REPACK_SAMPLES,
  REPACK_LIVE_SHARE,
} from '../limits.js';
import type { MetadataStore } from '../transactions/metadata-store.js';

/** A blob with little live data. */
export interface SparsePack {
  readonly blob: BlobId;
  /** The bytes that extents refer to. It is an estimate if they overlap. */
  readonly liveBytes: number;
  readonly extents: number;
  /** The keys of its first and last extent. */
  readonly firstKey: Buffer;
  readonly lastKey: Buffer;
}

type Counted = { -readonly [K in keyof SparsePack]: SparsePack[K] } & {
  /** One bit for each of the evenly spaced sample offsets that an extent covers. */
  samples: bigint;
  overlaps: boolean;
};

export class SparsePacks {
  readonly #metadataStore: MetadataStore;
  readonly #clock: Clock;
  /** The least recently seen blob comes first. */
  readonly #counted = new Map<BlobId, Counted>();
  readonly #distant = new Map<BlobId, Counted>();
  readonly #sampleBytes: number;

  constructor(metadataStore: MetadataStore, clock: Clock, blobBytesMax: number) {
    this.#sampleBytes = blobBytesMax / REPACK_SAMPLES;
    this.#metadataStore = metadataStore;
    this.#clock = clock;
  }

  /** Counts the next extent. */
  add(key: Buffer, extent: Extent): void {
    if (extent.kind !== 'blob') return;
    const { blob, bytes, blobOffset } = extent;
    const distant = this.#distant.get(blob);
    const seen = distant ??
      this.#counted.get(blob) ?? { blob, liveBytes: 0, extents: 0, firstKey: key, lastKey: key, samples: 0n, overlaps: false };
    const bit = (offset: number): bigint => 1n << BigInt(Math.min(REPACK_SAMPLES, Math.ceil(offset / this.#sampleBytes)));
    const samples = bit(blobOffset + bytes) - bit(blobOffset);
    seen.overlaps ||= (seen.samples & samples) !== 0n;
    seen.samples |= samples;
    seen.liveBytes += bytes;
    seen.extents++;
    // A view would keep its whole page in memory.
    seen.lastKey = distant === undefined ? key : Buffer.from(key);
    if (distant !== undefined) return;
    this.#counted.delete(blob);
    this.#counted.set(blob, seen);
  }

  /** Yields the sparse blobs among those that expect no more extents, roughly in file order. At the end of the scan that is all of them. */
  async *found(ended: boolean): AsyncGenerator<SparsePack, void, undefined> {
    for (const counted of ended ? [this.#distant, this.#counted] : [this.#counted])
      for (const [blob, seen] of counted) {
        if (!ended && counted.size <= REPACK_BLOBS_MAX) return;
        // Thousands of blobs may remain at the end.
        if (counted.size % CHANGE_STEP_ROWS === 0) await this.#clock.yield();
        counted.delete(blob);
        if (seen.overlaps) seen.liveBytes = seen.samples.toString(2).replaceAll('0', '').length * this.#sampleBytes;
        // A blob whose reference count is unreadable is left alone.
        if (await this.#isSparse(seen, ended).catch((error: unknown) => this.#metadataStore.skipDamaged(`blob ${blob}`, error))) yield seen;
      }
  }

  async #isSparse(seen: Counted, ended: boolean): Promise<boolean> {
    const { blob, liveBytes, extents, overlaps, firstKey, lastKey } = seen;
    if (extents > (overlaps ? CONVERT_EXTENTS_MAX : PACK_EXTENTS_MAX)) return false;
    const { index, locations } = this.#metadataStore;
    const location = await locations.find(blob);
    if (location === undefined || liveBytes >= contentBytesOf(location) * REPACK_LIVE_SHARE) return false;
    const unseen = (await ownUsesOf(this.#metadataStore, blob)) - extents;
    if (unseen > 0 && !ended && this.#distant.size < REPACK_DISTANT_BLOBS_MAX)
      this.#distant.set(blob, { ...seen, firstKey: Buffer.from(firstKey), lastKey: Buffer.from(lastKey) });
    if (unseen !== 0) return false;
    if (location.loan === undefined && (await usesOf(index, blob)) === extents) return true;
    // Only the number of the other partitions' extents is known, so they are assumed to be as long as these.
    const elsewhere = (await locations.others?.usesOf(location)) ?? Infinity;
    return liveBytes * (1 + elsewhere / extents) < contentBytesOf(location) * REPACK_LIVE_SHARE;
  }
}
