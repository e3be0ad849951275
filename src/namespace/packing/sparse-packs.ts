/**
 * Finds blobs of which little is still referenced. A blob keeps all its space as long as any extent refers to it. The repacker passes in
 * all extents in key order. Files that were packed together have neighbouring inode numbers, so a blob's extents arrive close together and
 * only a bounded number of blobs is counted at a time. A blob's live bytes are known only if the extents seen match its reference count.
 */
import type { Clock } from '../../base/async/clock.js';
import type { BlobId } from '../../base/data/ids.js';
import { contentBytesOf } from '../../base/data/location.js';
import { CHANGE_STEP_ROWS } from '../../base/limits.js';
import type { Extent } from '../../index/schema/extent-row.js';
import { usesOf, ownUsesOf } from '../content/kept-blobs.js';
import { PACK_EXTENTS_MAX, REPACK_BLOBS_MAX, REPACK_LIVE_SHARE } from '../limits.js';
import type { MetadataStore } from '../transactions/metadata-store.js';

/** A blob with little live data. */
export interface SparsePack {
  readonly blob: BlobId;
  /** The bytes that extents refer to. */
  readonly liveBytes: number;
  readonly extents: number;
  /** The keys of its first and last extent. */
  readonly firstKey: Buffer;
  readonly lastKey: Buffer;
}

type Counted = { -readonly [K in keyof SparsePack]: SparsePack[K] };

export class SparsePacks {
  readonly #metadataStore: MetadataStore;
  readonly #clock: Clock;
  /** The least recently seen blob comes first. */
  readonly #counted = new Map<BlobId, Counted>();

  constructor(metadataStore: MetadataStore, clock: Clock) {
    this.#metadataStore = metadataStore;
    this.#clock = clock;
  }

  /** Counts the next extent. */
  add(key: Buffer, extent: Extent): void {
    if (extent.kind !== 'blob') return;
    const { blob, bytes } = extent;
    const seen = this.#counted.get(blob) ?? { blob, liveBytes: 0, extents: 0, firstKey: key, lastKey: key };
    seen.liveBytes += bytes;
    seen.extents++;
    seen.lastKey = key;
    this.#counted.delete(blob);
    this.#counted.set(blob, seen);
  }

  /** Yields the sparse blobs among those that expect no more extents, roughly in file order. At the end of the scan that is all of them. */
  async *found(ended: boolean): AsyncGenerator<SparsePack, void, undefined> {
    for (const [blob, seen] of this.#counted) {
      if (!ended && this.#counted.size <= REPACK_BLOBS_MAX) return;
      // Thousands of blobs may remain at the end.
      if (this.#counted.size % CHANGE_STEP_ROWS === 0) await this.#clock.yield();
      this.#counted.delete(blob);
      // A blob whose reference count is unreadable is left alone.
      if (await this.#isSparse(seen).catch((error: unknown) => this.#metadataStore.skipDamaged(`blob ${blob}`, error))) yield seen;
    }
  }

  async #isSparse({ blob, liveBytes, extents }: SparsePack): Promise<boolean> {
    if (extents > PACK_EXTENTS_MAX) return false;
    const { index, locations } = this.#metadataStore;
    const location = await locations.find(blob);
    if (location === undefined || liveBytes >= contentBytesOf(location) * REPACK_LIVE_SHARE) return false;
    if ((await ownUsesOf(this.#metadataStore, blob)) !== extents) return false;
    if (location.loan === undefined && (await usesOf(index, blob)) === extents) return true;
    // Only the number of the other partitions' extents is known, so they are assumed to be as long as these.
    const elsewhere = (await locations.others?.usesOf(location)) ?? Infinity;
    return liveBytes * (1 + elsewhere / extents) < contentBytesOf(location) * REPACK_LIVE_SHARE;
  }
}
