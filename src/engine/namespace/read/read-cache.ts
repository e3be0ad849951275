/**
 * A bounded cache of blob contents: units for sequential readers, and granules of packs. Blobs never change, so entries
 * never go stale.
 *
 * An entry is pinned while it is filled or read. Other entries are evicted in LRU order, except those that a sequential
 * reader has not finished: otherwise several readers would evict each other's read-ahead, and the disks would read
 * everything many times. If that leaves no room, a reader bypasses the cache. An abandoned entry is evicted after many
 * other requests, or after a timeout.
 */
import { assert } from '../../../base/assert.js';
import type { Cancel, Clock } from '../../../base/async/clock.js';
import type { BufferPool } from '../../../base/data/buffers.js';
import { MiB } from '../../../base/limits.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/**
 * The units that stay cached after their readers have finished them. The kernel may ask for a skipped page megabytes
 * later.
 */
export const READ_FINISHED_UNITS_MAX = 4;
/**
 * Unused cache entries are evicted after this time. With the read-ahead of the kernel, a reader of 1 MiB/s asks every
 * four seconds.
 */
export const READ_CACHE_REST_MS = 10_000;

export interface CachedRange {
  readonly key: string;
  readonly pool: BufferPool;
  readonly buffer: Buffer;
  /** The bytes of the buffer that are filled. */
  readonly bytes: number;
  pins: number;
  /** True if a sequential reader has not reached its end yet. */
  wanted: boolean;
  /** The value of the request counter when it was last used. */
  usedAt: number;
  /** Resolves when the entry is filled, and is undefined from then on. It rejects if the read failed. */
  ready: Promise<void> | undefined;
  dropped: boolean;
}

/** Describes how to create a missing entry. */
export interface CacheRequest {
  /** The source of its memory. */
  readonly pool: BufferPool;
  /** At most the size of the pool's buffers. */
  readonly bytes: number;
  /** Fills a new entry. */
  readonly load: (out: Buffer) => Promise<void>;
  /** True if a reader will read it to its end. */
  readonly wanted: boolean;
}

/**
 * An entry unused for this many requests counts as abandoned, because a reader touches all its units with each read.
 */
const GIVEN_UP_REQUESTS = 128;
/** In a large cache, a reader may wait until the others have read all that is held for them. */
const GIVEN_UP_REQUESTS_PER_MIB = 2;

export class ReadCache {
  readonly #bytesMax: () => number;
  readonly #clock: Clock;
  readonly #entries = new Map<string, CachedRange>();
  /** The units that their readers have finished, oldest first. */
  readonly #finished = new Set<CachedRange>();
  #usedBytes = 0;
  #wantedBytes = 0;
  #requests = 0;
  #cancel: Cancel | undefined;

  /** @param bytesMax called each time; after the limit is lowered, the excess is evicted as new entries arrive */
  constructor(bytesMax: () => number, clock: Clock) {
    this.#bytesMax = bytesMax;
    this.#clock = clock;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** The memory that no sequential reader is waiting to use. */
  get roomBytes(): number {
    return this.#bytesMax() - this.#wantedBytes;
  }

  has(key: string): boolean {
    return this.#entries.has(key);
  }

  /** Marks an entry as used and returns it, or returns undefined if it is not cached. */
  refresh(key: string): CachedRange | undefined {
    const entry = this.#entries.get(key);
    if (entry === undefined) return undefined;
    entry.usedAt = this.#requests;
    this.#entries.delete(key);
    this.#entries.set(key, entry);
    return entry;
  }

  /** Returns the entry for this key, pinned until `release`, or undefined if there is no room. */
  acquire(key: string, { pool, bytes, load, wanted }: CacheRequest): CachedRange | undefined {
    this.#requests++;
    const known = this.refresh(key);
    if (known !== undefined) {
      known.pins++;
      return known;
    }
    if (!this.#makeRoom(pool.bytes)) return undefined;
    assert(bytes <= pool.bytes, 'range too long for its buffers');
    const buffer = pool.take();
    // The caller holds one pin, and the fill holds the other.
    const entry: CachedRange = {
      key,
      pool,
      buffer,
      bytes,
      pins: 2,
      wanted,
      usedAt: this.#requests,
      ready: undefined,
      dropped: false,
    };
    this.#usedBytes += pool.bytes;
    if (wanted) this.#wantedBytes += pool.bytes;
    this.#entries.set(key, entry);
    this.#armEviction();
    entry.ready = load(buffer.subarray(0, bytes)).then(
      () => {
        entry.ready = undefined;
        this.release(entry);
      },
      (error: unknown) => {
        this.#drop(entry);
        this.release(entry);
        throw error;
      },
    );
    // A reader that awaits the entry gets the error. A failed read-ahead is ignored.
    entry.ready.catch(ignoreReportedElsewhere);
    return entry;
  }

  release(entry: CachedRange): void {
    assert(entry.pins > 0, 'released too often');
    entry.pins--;
    if (entry.dropped && entry.pins === 0) this.#freeBuffer(entry);
  }

  /** Notes that a sequential reader has reached the end of an entry. */
  finish(entry: CachedRange): void {
    if (!entry.wanted) return;
    this.#unwant(entry);
    this.#finished.add(entry);
    // Older ones go although there may be room. A new page costs more than reading it, so streams reuse the memory that
    // they have.
    for (const older of this.#finished) {
      if (this.#finished.size <= READ_FINISHED_UNITS_MAX) return;
      this.#drop(older);
      if (older.pins === 0) this.#freeBuffer(older);
    }
  }

  #unwant(entry: CachedRange): void {
    if (entry.wanted) this.#wantedBytes -= entry.pool.bytes;
    entry.wanted = false;
  }

  #makeRoom(bytes: number): boolean {
    const bytesMax = this.#bytesMax();
    const givenUpRequests = Math.max(GIVEN_UP_REQUESTS, (GIVEN_UP_REQUESTS_PER_MIB * this.#wantedBytes) / MiB);
    if (bytes > bytesMax) return false;
    for (const entry of this.#entries.values()) {
      if (this.#usedBytes + bytes <= bytesMax) return true;
      if (entry.pins > 0 || (entry.wanted && this.#requests - entry.usedAt <= givenUpRequests)) continue;
      this.#drop(entry);
      this.#freeBuffer(entry);
    }
    return this.#usedBytes + bytes <= bytesMax;
  }

  /** Arms a timer that evicts the entries not used before it fires. */
  #armEviction(): void {
    if (this.#cancel !== undefined || this.#entries.size === 0) return;
    const before = this.#requests;
    this.#cancel = this.#clock.after(READ_CACHE_REST_MS, () => {
      this.#cancel = undefined;
      for (const entry of this.#entries.values()) {
        if (entry.pins > 0 || entry.usedAt > before) continue;
        this.#drop(entry);
        this.#freeBuffer(entry);
      }
      this.#armEviction();
    });
  }

  /** Stops the eviction timer. The entries stay. */
  close(): void {
    this.#cancel?.();
  }

  #drop(entry: CachedRange): void {
    entry.dropped = true;
    this.#unwant(entry);
    this.#finished.delete(entry);
    if (this.#entries.get(entry.key) === entry) this.#entries.delete(entry.key);
  }

  #freeBuffer(entry: CachedRange): void {
    this.#usedBytes -= entry.pool.bytes;
    entry.pool.give(entry.buffer);
  }
}
