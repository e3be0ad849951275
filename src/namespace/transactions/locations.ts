/**
 * Where blobs are, for readers: decoded location rows, cached. And the one way in which a location changes: a rebuild or a failed sync moved shards.
 *
 * `swap` commits past the ledger's turn, straight at the index: a flush may ask for it while the ledger's transaction waits for that flush. It touches
 * rows of blobs alone, which no cache of the ledger holds.
 */
import { LRUCache } from 'lru-cache';
import type { BlobId } from '../../base/data/ids.js';
import type { Location } from '../../base/data/location.js';
import type { IndexStore, Transaction } from '../../index/api/index-store.js';
import { decodeEndangered, decodeLocationRow, encodeEndangered, encodeLocationRow } from '../../index/schema/blob-rows.js';
import { blobKey, endangeredKey, freeKey, freeRangeOfBlob, parseFreeKey } from '../../index/schema/tables.js';
import {
  decodeLocation,
  disputedShards,
  encodeLocation,
  MISSING,
  replacedShards,
  samePlace,
  samePlaces,
  sharesDisk,
  withDigests,
} from '../../storage/format/location-codec.js';
import type { StoredBlob } from '../../storage/api/storage.js';
import { LOCATION_CACHE_MAX } from '../limits.js';

/** A blob that is stored while no row says so. */
export interface PendingBlob extends StoredBlob {
  /** Places that its shards had before they moved. They are given back when the row comes: until then it may still name them. */
  readonly left?: readonly Location[];
}

export class Locations {
  readonly #index: IndexStore;
  readonly #cache = new LRUCache<BlobId, Location>({ max: LOCATION_CACHE_MAX });
  /** Grows when a location changes or goes: what was read before may be old. */
  #version = 0;
  /** A move must find them too. */
  readonly #pendingBlobs = new Map<BlobId, PendingBlob>();

  /** Where a location's shards are now, as the data plane knows. */
  readonly #current: (location: Location) => Location;

  constructor(index: IndexStore, current: (location: Location) => Location) {
    this.#index = index;
    this.#current = current;
  }

  /** The blob's location, where it is known without asking the index. */
  known(blob: BlobId): Location | undefined {
    return this.#cache.get(blob) ?? this.#pendingBlobs.get(blob)?.location;
  }

  /** The blob's location; undefined: nothing refers to it (any more). */
  async find(blob: BlobId): Promise<Location | undefined> {
    const known = this.known(blob);
    if (known !== undefined) return known;
    const version = this.#version;
    const row = await this.#index.get(blobKey(blob));
    if (row === undefined) return undefined;
    const location = decodeLocation(decodeLocationRow(row));
    if (version === this.#version) this.#cache.set(blob, location);
    return location;
  }

  /** A blob was stored; its row comes with a later commit. */
  expect(stored: StoredBlob): void {
    this.#pendingBlobs.set(stored.location.blob, stored);
  }

  /** What to write into the blob's row now, and as free rows beside it. Call it in the body of the transaction. */
  expected(blob: BlobId): PendingBlob | undefined {
    const stored = this.#pendingBlobs.get(blob);
    if (stored === undefined) return undefined;
    const location = this.#current(stored.location);
    return location === stored.location ? stored : this.#movePending(stored, location, location);
  }

  #movePending(stored: PendingBlob, location: Location, fresh: Location): PendingBlob {
    const left = [...(stored.left ?? []), ...leftPlaces(stored.location, location, fresh)];
    const moved = { location, missing: endangeredShards(location), left };
    this.#pendingBlobs.set(location.blob, moved);
    return moved;
  }

  /** The row was committed with what `expected` had said. Returns what it says now, if that is another location. */
  registered(stored: StoredBlob): StoredBlob | undefined {
    const now = this.expected(stored.location.blob);
    this.#pendingBlobs.delete(stored.location.blob);
    return now === undefined || now.location === stored.location ? undefined : now;
  }

  /** The blob's row went. Readers that know its location may still use it until the collector frees it. */
  forget(blob: BlobId): void {
    this.#version++;
    this.#cache.delete(blob);
    this.#pendingBlobs.delete(blob);
  }

  /** The blob's row was changed by another service. Call it at the commit. */
  changed(blob: BlobId): void {
    this.#version++;
    this.#cache.delete(blob);
  }

  /**
   * Somebody moved shards of a blob, and could have left it: `swap`, unless the blob changed since `old`. Two who move shards of one blob at a time know nothing of
   * each other: they may have chosen the same disk, or too many disks of one zone. Nor where a failed sync has moved one of
   * the new shards on: no row named it yet, so `swap` gave its next place to the collector.
   * @returns false: nothing refers to the blob, or it changed; the new shards may go.
   */
  async move(old: Location, now: Location): Promise<boolean> {
    const haveStayed = (fresh: Location): boolean => samePlaces(this.#current(fresh), fresh);
    // Shards that were copied before the blob gained its digests were not compared with them.
    const isCurrent = (row: Location): boolean => samePlaces(row, old) && (row.digests === undefined || old.digests !== undefined);
    return this.#swap(old, now, (row) => isCurrent(row) && haveStayed(replacedShards(now, old)));
  }

  /**
   * Shards of a blob could not stay where they were, and are elsewhere now: one transaction changes those of them in its row, queues the places that nobody uses
   * any more, and records what heal has to do. A shard that something else moved since `old` stays where that put it.
   * @param old what `now` was made from.
   * @returns false: nothing refers to the blob.
   */
  async swap(old: Location, now: Location): Promise<boolean> {
    return this.#swap(old, now, () => true);
  }

  /** @param takes may the change be made to what the blob's row says now? */
  async #swap(old: Location, now: Location, takes: (row: Location) => boolean): Promise<boolean> {
    const { blob } = old;
    const fresh = replacedShards(now, old);
    const merge = (row: Location): Location => {
      const shards = row.shards.map((place, shard) =>
        samePlace(place, old.shards[shard] ?? MISSING) ? (now.shards[shard] ?? MISSING) : place,
      );
      const gained = old.digests === undefined && row.digests === undefined ? now.digests : undefined;
      return this.#current({ ...(gained ? withDigests(row, gained) : row), shards });
    };
    const pendingBlobs = this.#pendingBlobs.get(blob);
    if (pendingBlobs !== undefined) {
      if (!takes(pendingBlobs.location)) return false;
      this.#movePending(pendingBlobs, merge(pendingBlobs.location), fresh);
    }
    let known: Location | undefined;
    const body = async (tx: Transaction): Promise<boolean | undefined> => {
      known = undefined;
      const row = await tx.get(blobKey(blob));
      if (row === undefined) return undefined;
      const before = decodeLocation(decodeLocationRow(row));
      // What is on its way into the row was asked above.
      if (pendingBlobs === undefined && !takes(before)) {
        known = before;
        return false;
      }
      const after = merge(before);
      // What was recorded as bad stays so until it is somewhere else, whoever moved what meanwhile.
      const endangered = await tx.get(endangeredKey(blob));
      const recorded = endangered === undefined ? [] : decodeEndangered(endangered);
      const still = recorded.filter((shard) => samePlace(before.shards[shard] ?? MISSING, after.shards[shard] ?? MISSING));
      const missing = [...new Set([...endangeredShards(after), ...still])].sort((a, b) => a - b);
      tx.put(blobKey(blob), encodeLocationRow(encodeLocation(after)));
      if (missing.length > 0) tx.put(endangeredKey(blob), encodeEndangered(missing));
      else tx.delete(endangeredKey(blob));
      const last = (await tx.scan(freeRangeOfBlob(blob, 1, true)))[0];
      let serial = last === undefined ? 0 : parseFreeKey(last.key).serial;
      for (const left of leftPlaces(before, after, fresh)) tx.put(freeKey(blob, ++serial), encodeLocationRow(encodeLocation(left)));
      known = after;
      return true;
    };
    // Not when it answers: the blob may be gone by then.
    const { value: taken } = await this.#index.transact(body, () => {
      this.#version++;
      if (known === undefined) this.#cache.delete(blob);
      else this.#cache.set(blob, known);
    });
    return taken ?? pendingBlobs !== undefined;
  }
}

/** What no row names once a blob went from `before` to `after`: where it was, and those of the `fresh` places whose shards something else had moved. */
function leftPlaces(before: Location, after: Location, fresh: Location): Location[] {
  return [replacedShards(before, after), replacedShards(fresh, after)].filter(({ shards }) => shards.some(({ disk }) => disk !== 0));
}

/** Shards that protect nothing: they are nowhere, would be lost together with another one, or are parity that disagrees with the data. */
export function endangeredShards(location: Location): number[] {
  const disputed = disputedShards(location);
  return location.shards.flatMap(({ disk }, shard) =>
    disk === 0 || sharesDisk(location, shard) || disputed.includes(shard) ? [shard] : [],
  );
}
