/**
 * Fetches ranges of blobs into memory by the cheapest route: from the cache; in whole cache units for a sequential
 * reader, with read-ahead; as a cached granule of a pack when several of its files are read; or else as just the range.
 *
 * A unit is a whole extent, and so usually a whole blob. The shards needed to rebuild a missing one are then wanted
 * anyway, so a degraded read costs the disks no more than a healthy one.
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import type { Clock } from '../../../base/async/clock.js';
import { OperatingError } from '../../../base/errors.js';
import type { BlobId } from '../../../base/data/ids.js';
import { FUSE_IO_BYTES_MAX, KiB } from '../../../base/limits.js';
import { SUBCODES } from '../../../base/subcodes.js';
import type { Storage } from '../../../data/storage/api/storage.js';
import { BufferPool } from '../../../base/data/buffers.js';
import { blobContentBytes } from '../../../base/data/location.js';
import type { Pins } from '../../../base/data/pins.js';
import type { Locations } from '../transactions/locations.js';
import { GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import { ReadAhead, type ReadAheadExtent } from './read-ahead.js';
import { ReadCache, type CachedRange } from './read-cache.js';

/** When several files of a pack are read, the pack is fetched in granules of this size, which is one disk's share. */
export const READ_GRANULE_BYTES = 256 * KiB;

/** The blob has no row any more, so the read plan is out of date. */
export class BlobGone extends Error {
  override readonly name = 'BlobGone';
}

function withoutRow(blob: BlobId): Error {
  return blob === GIVEN_UP
    ? new OperatingError('EIO', 'this data was lost, and has been given up', { subcode: SUBCODES.dataLost })
    : new BlobGone(`blob ${blob}`);
}

/** The buffers that hold a fetched range, until the caller releases them. */
export interface Fetched {
  readonly pieces: readonly Uint8Array[];
  release(): void;
}

/** A range of a blob. */
interface BlobRange {
  readonly offset: number;
  readonly bytes: number;
}

/**
 * How a read relates to the reader's earlier ones. `sequential`: the whole extent will be read. `stray`: an
 * out-of-order read of a sequential reader.
 */
export type ReadAccessKind = 'sequential' | 'stray' | 'random';

/** What a reader knows about its next reads. */
export interface FetchHint {
  /** The extent being read, which may be one of many in its blob. */
  readonly extent: BlobRange | undefined;
  readonly access: ReadAccessKind;
}

/** The reply buffers kept for reuse, about as many as are ever in flight. */
const REPLY_BUFFERS_KEPT = 8;
/** The buffer size for small replies. The kernel backs only the pages that are touched. */
const SMALL_REPLY_BYTES = 64 * KiB;
const SMALL_REPLY_BUFFERS_KEPT = 32;
/** The free units that are kept for the next runs. There are never more than the cache has held at once. */
const UNITS_KEPT = 64;
/** The number of packs remembered as recently read. */
const RECENT_PACKS = 64;

export class Fetcher {
  readonly readAhead: ReadAhead;
  readonly #storage: Storage;
  readonly #locations: Locations;
  readonly #pins: Pins;
  readonly #cache: ReadCache;
  readonly #units: BufferPool;
  readonly #granules: BufferPool;
  readonly #replies: BufferPool;
  readonly #smallReplies: BufferPool;
  readonly #recentPacks = new LRUCache<BlobId, true>({ max: RECENT_PACKS });

  constructor(storage: Storage, locations: Locations, pins: Pins, cacheBytesMax: () => number, clock: Clock) {
    this.#storage = storage;
    this.#locations = locations;
    this.#pins = pins;
    this.#cache = new ReadCache(cacheBytesMax, clock);
    const resting = { keepMax: 0, clock };
    this.#replies = new BufferPool(FUSE_IO_BYTES_MAX, { keepMax: REPLY_BUFFERS_KEPT, resting });
    this.#smallReplies = new BufferPool(SMALL_REPLY_BYTES, { keepMax: SMALL_REPLY_BUFFERS_KEPT, resting });
    this.#units = new BufferPool(storage.blobBytesMax, { keepMax: UNITS_KEPT, resting });
    this.#granules = new BufferPool(Math.min(READ_GRANULE_BYTES, storage.blobBytesMax), { keepMax: 4, resting });
    const unitOf = ({ blobOffset, bytes }: ReadAheadExtent): BlobRange =>
      pieceAt(blobOffset, { offset: blobOffset, bytes }, this.#units.bytes);
    this.readAhead = new ReadAhead({
      unitBytes: this.#units.bytes,
      room: () => Math.floor(this.#cache.roomBytes / this.#units.bytes),
      touch: (extent) => this.#cache.refresh(keyOf(extent.blob, unitOf(extent))) !== undefined,
      start: (extent) => {
        const entry = this.#acquire(extent.blob, unitOf(extent), this.#units, true);
        if (entry !== undefined) this.#cache.release(entry);
        return entry !== undefined;
      },
    });
  }

  /** Stops the timers that trim the cache and the buffer pools. */
  close(): void {
    this.#cache.close();
    for (const pool of [this.#replies, this.#smallReplies, this.#units, this.#granules]) pool.close();
  }

  /**
   * Returns the range without a promise if it is cached. Failures (BlobGone, OperatingError EIO) are always rejections.
   */
  fetch(blob: BlobId, offset: number, bytes: number, hint: FetchHint): Awaitable<Fetched> {
    const { extent, access } = hint;
    const byUnit = extent !== undefined && this.#takesUnit(blob, extent, access);
    const units = byUnit ? this.#cached(blob, { offset, bytes }, extent, this.#units) : undefined;
    return when(units, (cached) => cached ?? this.#fetchSmall(blob, offset, bytes, hint));
  }

  #fetchSmall(blob: BlobId, offset: number, bytes: number, hint: FetchHint): Awaitable<Fetched> {
    if (hint.extent !== undefined && hint.extent.bytes < this.#granules.bytes) {
      if (this.#recentPacks.get(blob)) {
        return when(this.#fromPack(blob, offset, bytes), (cached) => cached ?? this.#range(blob, offset, bytes));
      }
      this.#recentPacks.set(blob, true);
    }
    return this.#range(blob, offset, bytes);
  }

  /** Returns a range of a pack if all of it is cached. It fetches and pins nothing. */
  peek(blob: BlobId, offset: number, bytes: number): Uint8Array[] | undefined {
    const location = this.#locations.known(blob);
    if (location === undefined || offset + bytes > blobContentBytes(location)) return undefined;
    const pieces: Uint8Array[] = [];
    for (let at = offset; at < offset + bytes;) {
      const granule = pieceAt(at, { offset: 0, bytes: blobContentBytes(location) }, this.#granules.bytes);
      const entry = this.#cache.refresh(keyOf(blob, granule));
      if (entry === undefined || entry.ready !== undefined) return undefined;
      const end = Math.min(granule.offset + granule.bytes, offset + bytes);
      pieces.push(entry.buffer.subarray(at - granule.offset, end - granule.offset));
      at = end;
    }
    return pieces;
  }

  /**
   * A random reader never uses units, because it would keep alive those that their sequential readers have abandoned.
   */
  #takesUnit(blob: BlobId, extent: BlobRange, access: ReadAccessKind): boolean {
    if (access === 'random' || !this.readAhead.isWorthwhile(extent.bytes)) return false;
    return access === 'sequential' || this.#cache.has(keyOf(blob, extent));
  }

  #acquire(blob: BlobId, range: BlobRange, pool: BufferPool, ahead = false): CachedRange | undefined {
    const load = async (out: Buffer): Promise<void> => {
      this.#pins.pin(blob);
      try {
        if (ahead) await this.#loadAhead(blob, range.offset, out);
        else await this.load(blob, range.offset, out);
      } finally {
        this.#pins.unpin(blob);
      }
    };
    return this.#cache.acquire(keyOf(blob, range), { pool, bytes: range.bytes, load, wanted: pool === this.#units });
  }

  /** Reads a range of a pinned blob past the cache. It fails like `fetch`. */
  load(blob: BlobId, offset: number, out: Uint8Array): Promise<void> {
    const location = this.#locations.known(blob);
    return location === undefined
      ? this.#findAndLoad(blob, offset, out)
      : this.#locations.read(this.#storage, location, offset, out);
  }

  /** `load` asks for the location again, because shards may move while the read is queued. */
  async #loadAhead(blob: BlobId, offset: number, out: Uint8Array): Promise<void> {
    const location = this.#locations.known(blob) ?? (await this.#locations.find(blob));
    const load = (): Promise<void> => this.load(blob, offset, out);
    // A borrowed blob is on another partition's disks, which may not answer.
    if (location?.loan === undefined) await this.readAhead.inOrder(location?.storageClass ?? 0, load);
    else await load();
  }

  async #findAndLoad(blob: BlobId, offset: number, out: Uint8Array): Promise<void> {
    const location = await this.#locations.find(blob);
    if (location === undefined) throw withoutRow(blob);
    await this.#locations.read(this.#storage, location, offset, out);
  }

  /** Reads the range from the one or two granules of the pack that hold it. */
  #fromPack(blob: BlobId, offset: number, bytes: number): Awaitable<Fetched | undefined> {
    return when(this.#locations.known(blob) ?? this.#locations.find(blob), (location) => {
      if (location === undefined) throw withoutRow(blob);
      // The length of a borrowed blob may be unknown.
      if (offset + bytes > blobContentBytes(location)) return undefined;
      return this.#cached(blob, { offset, bytes }, { offset: 0, bytes: blobContentBytes(location) }, this.#granules);
    });
  }

  /**
   * Reads a range through the cache.
   * @param within the range that may be fetched along with it
   * @returns undefined if the cache has no room, caching is not worthwhile, or a cached piece is unreadable, perhaps
   * outside the range
   */
  #cached(blob: BlobId, range: BlobRange, within: BlobRange, pool: BufferPool): Awaitable<Fetched | undefined> {
    const entries: CachedRange[] = [];
    const pieces: Uint8Array[] = [];
    const release = (): void => {
      for (const entry of entries) this.#cache.release(entry);
    };
    for (let at = range.offset; at < range.offset + range.bytes;) {
      const piece = pieceAt(at, within, pool.bytes);
      const wanted = Math.min(piece.offset + piece.bytes, range.offset + range.bytes) - at;
      const skip = at - piece.offset;
      // The start of this unit was read without the cache, so fetching it now would waste that part.
      const past = pool === this.#units && skip > 0 && !this.#cache.has(keyOf(blob, piece));
      const entry = past ? undefined : this.#acquire(blob, piece, pool);
      if (entry === undefined) {
        release();
        return undefined;
      }
      entries.push(entry);
      if (skip + wanted === piece.bytes) this.#cache.finish(entry);
      pieces.push(entry.buffer.subarray(skip, skip + wanted));
      at += wanted;
    }
    if (entries.every(({ ready }) => ready === undefined)) return { pieces, release };
    return Promise.all(entries.flatMap(({ ready }) => ready ?? [])).then(
      () => ({ pieces, release }),
      (error: unknown) => {
        release();
        if (error instanceof OperatingError) return undefined;
        throw error;
      },
    );
  }

  #range(blob: BlobId, offset: number, bytes: number): Promise<Fetched> {
    const pool = bytes <= this.#smallReplies.bytes ? this.#smallReplies : this.#replies;
    const buffer = bytes <= pool.bytes ? pool.take() : undefined;
    const out = buffer?.subarray(0, bytes) ?? Buffer.allocUnsafeSlow(bytes);
    const release = (): void => {
      if (buffer !== undefined) pool.give(buffer);
    };
    return this.load(blob, offset, out).then(
      () => ({ pieces: [out], release }),
      (error: unknown) => {
        release();
        throw error;
      },
    );
  }
}

function keyOf(blob: BlobId, { offset, bytes }: BlobRange): string {
  return `${blob}/${offset}/${bytes}`;
}

/**
 * Returns the piece of `within` that holds byte `at`. Pieces are aligned in the blob, so that they span as few shards
 * as possible.
 */
function pieceAt(at: number, within: BlobRange, pieceBytes: number): BlobRange {
  const from = at - (at % pieceBytes);
  const offset = Math.max(from, within.offset);
  return { offset, bytes: Math.min(from + pieceBytes, within.offset + within.bytes) - offset };
}
