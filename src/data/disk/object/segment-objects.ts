/**
 * The objects of a store's segments. A segment is a key prefix, and its header and each of its records is one object,
 * named by its offset. This class writes, deletes and lists them for all handles, and keeps their total size.
 */
import { LRUCache } from 'lru-cache';
import type { ListedUsage } from '../device/disk.js';
import { STORE_RECORD_BYTES_MAX } from '../limits.js';
import type { ListedPage } from './object-client.js';
import type { ObjectDiskStore } from './store.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/**
 * A store's records are counted again after this time, because a repeated or late request makes the running total
 * drift.
 */
const STORE_RECOUNT_MS = 86_400_000;
/**
 * The listings of segments that a store caches, at about a page each. Scrub, the search for stranded records and a
 * probe each need one.
 */
const STORE_LISTINGS_MAX = 8;
/** A cached listing is used for this long. Only a late request or another program can make it wrong. */
const STORE_LISTING_MS = 10_000;
/** The directory whose files are segments. It is the same as in storage/format/segment-format.ts. */
export const SEGMENTS = 'segments';
const OFFSET_DIGITS = 12;

export interface SegmentPiece {
  readonly offset: number;
  readonly bytes: number;
}

/**
 * All objects of a segment that overlap the range from `from` to `to`, in order. `to` is infinite if no others follow.
 */
export interface SegmentListing {
  readonly from: number;
  readonly to: number;
  readonly pieces: readonly SegmentPiece[];
  readonly atMs: number;
}

export function segmentPieceKey(path: string, offset: number): string {
  return `${path}/${String(offset).padStart(OFFSET_DIGITS, '0')}`;
}

function piecesOf(path: string, { objects }: ListedPage): SegmentPiece[] {
  return objects.flatMap(({ key, bytes }) => {
    const name = key.slice(path.length + 1);
    return name.length === OFFSET_DIGITS && /^\d+$/.test(name) ? { offset: Number(name), bytes } : [];
  });
}

export class SegmentObjects {
  readonly #store: ObjectDiskStore;
  readonly #listings = new LRUCache<string, SegmentListing>({ max: STORE_LISTINGS_MAX });
  /** The listings in progress. One that a write overtakes is not cached. */
  readonly #listing = new Set<{ readonly path: string; overtaken: boolean }>();
  /** The writes in flight by key, and whether their place has been freed in the meantime. */
  readonly #writing = new Map<string, { freed: boolean }>();
  #usedBytes = 0;
  /** The count in progress, which has reached this key. */
  #count: { bytes: number; reached: string } | undefined;
  #countedMs = -Infinity;
  #listedAt: number | undefined;

  constructor(store: ObjectDiskStore) {
    this.#store = store;
  }

  /** @param create writes the object */
  async put(path: string, offset: number, bytes: number, create: (key: string) => Promise<void>): Promise<void> {
    const key = segmentPieceKey(path, offset);
    const write = { freed: false };
    this.#writing.set(key, write);
    try {
      await create(key);
    } finally {
      this.#writing.delete(key);
      this.#account(key, bytes);
      if (offset < (this.#listings.peek(path)?.to ?? 0)) this.forget(path);
      for (const listing of this.#listing) listing.overtaken ||= listing.path === path;
      // Nobody waits for this record any more. If it stays, the search for stranded records finds it.
      if (write.freed) this.free(path, offset, bytes).catch(ignoreInCleanup);
    }
  }

  /** Deletes the object at `offset`. If it is still being written, it is deleted when that has ended. */
  async free(path: string, offset: number, bytes: number): Promise<void> {
    const key = segmentPieceKey(path, offset);
    const write = this.#writing.get(key);
    if (write !== undefined) {
      write.freed = true;
      return;
    }
    await this.#store.delete([key]);
    this.#account(key, -bytes);
  }

  /** Deletes a segment. The header goes last, because it may say that the segment is another pool's. */
  async remove(path: string): Promise<void> {
    this.forget(path);
    let header: SegmentPiece[] = [];
    const remove = async (pieces: readonly SegmentPiece[]): Promise<void> => {
      await this.#store.delete(pieces.map(({ offset }) => segmentPieceKey(path, offset)));
      for (const { offset, bytes } of pieces) this.#account(segmentPieceKey(path, offset), -bytes);
    };
    for await (const pieces of this.from(path, 0)) {
      if (pieces[0]?.offset === 0) header = pieces.splice(0, 1);
      await remove(pieces);
    }
    await remove(header);
  }

  /** Yields the objects that begin at or after `offset`, a page at a time. */
  async *from(path: string, offset: number): AsyncGenerator<SegmentPiece[], void, undefined> {
    for await (const page of this.#pages(path, offset)) yield piecesOf(path, page);
  }

  #pages(path: string, offset: number): AsyncGenerator<ListedPage, void, undefined> {
    return this.#store.pages({ prefix: `${path}/`, after: offset > 0 ? segmentPieceKey(path, offset - 1) : undefined });
  }

  forget(path: string): void {
    this.#listings.delete(path);
  }

  cached(path: string, from: number, to: number): SegmentListing | undefined {
    const listing = this.#listings.get(path);
    if (listing === undefined || this.#store.clock.monotonicMs() - listing.atMs > STORE_LISTING_MS) return undefined;
    return listing.from <= from && to <= listing.to ? listing : undefined;
  }

  /** Lists at least the range from `from` to `to`. */
  async list(path: string, from: number, to: number): Promise<SegmentListing> {
    const cached = this.cached(path, from, to);
    if (cached !== undefined) return cached;
    const progress = { path, overtaken: false };
    const listing = { from, to: Infinity, pieces: [] as SegmentPiece[], atMs: this.#store.clock.monotonicMs() };
    this.#listing.add(progress);
    try {
      for await (const page of this.#pages(path, from - STORE_RECORD_BYTES_MAX)) {
        listing.pieces.push(...piecesOf(path, page).filter(({ offset, bytes }) => offset + bytes > from));
        const reached = listing.pieces.at(-1)?.offset ?? 0;
        if (page.next === undefined || reached < to) continue;
        listing.to = reached;
        break;
      }
    } finally {
      this.#listing.delete(progress);
    }
    if (!progress.overtaken) this.#listings.set(path, listing);
    return listing;
  }

  /**
   * The size of all segments. It waits for the first page of a count, and is too low until the rest has been listed in
   * the background.
   */
  async usedBytes(): Promise<number> {
    const nowMs = this.#store.clock.monotonicMs();
    if (this.#count === undefined && nowMs - this.#countedMs >= STORE_RECOUNT_MS) {
      await new Promise<void>((resolve, reject) => {
        this.#recount(resolve).catch(reject);
      });
    }
    return Math.max(0, this.#usedBytes, this.#count?.bytes ?? 0);
  }

  get known(): ListedUsage | undefined {
    return this.#listedAt === undefined ? undefined : { bytes: Math.max(0, this.#usedBytes), listedAt: this.#listedAt };
  }

  resume({ bytes, listedAt }: ListedUsage): void {
    const { clock } = this.#store;
    this.#usedBytes = bytes;
    this.#listedAt = listedAt;
    this.#countedMs = clock.monotonicMs() - 1000 * Math.abs(clock.now().seconds - listedAt);
  }

  async #recount(onPage: () => void): Promise<void> {
    const count = { bytes: 0, reached: '' };
    this.#count = count;
    try {
      for await (const { objects } of this.#store.pages({ prefix: `${SEGMENTS}/` })) {
        for (const { bytes } of objects) count.bytes += bytes;
        count.reached = objects.at(-1)?.key ?? count.reached;
        onPage();
      }
      this.#usedBytes = count.bytes;
      this.#listedAt = this.#store.clock.now().seconds;
      this.#countedMs = this.#store.clock.monotonicMs();
    } finally {
      this.#count = undefined;
    }
  }

  #account(key: string, bytes: number): void {
    this.#usedBytes += bytes;
    if (this.#count !== undefined && key <= this.#count.reached) this.#count.bytes += bytes;
  }
}
