/**
 * Caches decoded blob locations for readers, and is the only place that changes a location, after a rebuild or a failed
 * sync moved shards.
 *
 * `swap` and `move` commit directly to the index, without the lock of the `MetadataStore`. A flush may need them while
 * a transaction that holds the lock waits for that flush. They change only blob rows, which the `MetadataStore` does
 * not cache.
 */
import { LRUCache } from 'lru-cache';
import { NO_DISK, type BlobId, isBorrowed } from '../../../base/data/ids.js';
import { type Location, blobContentBytes, type Loan } from '../../../base/data/location.js';
import type { IndexStore, Transaction } from '../../../metadata/index/api/index-store.js';
import {
  decodeEndangered,
  decodeLocationRow,
  encodeEndangered,
  encodeLocationRow,
  decodeLoan,
  unusedKey,
  usedKey,
} from '../../../metadata/index/schema/blob-rows.js';
import {
  blobKey,
  endangeredKey,
  freeKey,
  freeRangeOfBlob,
  parseFreeKey,
} from '../../../metadata/index/schema/tables.js';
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
} from '../../../data/storage/format/location-codec.js';
import type { StoredBlob, Storage } from '../../../data/storage/api/storage.js';
import { must } from '../../../base/assert.js';
import type { BlobSource } from '../../../data/storage/api/direct.js';

/** The locations that are cached in decoded form, at about 500 bytes each, or twice as much with a chunk table. */
const LOCATION_CACHE_MAX = 4096;

/** A blob that is stored but has no row in the index yet. */
export interface PendingBlob extends StoredBlob {
  /**
   * Earlier places of shards that have moved. They are freed only when the row is committed, because the row may still
   * name them.
   */
  readonly left?: readonly Location[];
}

/** What only the other partitions of a cluster can do for a blob that is lent or borrowed. */
export interface LendingPartitions {
  read(local: BlobId, loan: Loan, offset: number, out: Uint8Array): Promise<void>;
  /** Lets another process read a pinned blob. See `Storage.sourceOf`. */
  sourceOf(local: BlobId, loan: Loan): Promise<BlobSource | undefined>;
  /** Returns how much of the blob their extents cover, or Infinity if they cannot be asked. */
  usedBytesOf(location: Location): Promise<number>;
}

export class Locations {
  /** `PoolLoans` installs this. */
  others: LendingPartitions | undefined;
  /** Is called when the row of a blob that was written, moved or borrowed has been committed. */
  onPlaced: ((location: Location, isBorrowed?: boolean) => void) | undefined;
  readonly #index: IndexStore;
  readonly #cache = new LRUCache<BlobId, Location>({ max: LOCATION_CACHE_MAX });
  /** Incremented when a location changes or is removed, so that a read in flight does not cache an outdated row. */
  #version = 0;
  /** A move must update these blobs too. */
  readonly #pendingBlobs = new Map<BlobId, PendingBlob>();

  /** Asks the storage layer where the shards of a location are now. */
  readonly #current: (location: Location) => Location;

  constructor(index: IndexStore, current: (location: Location) => Location) {
    this.#index = index;
    this.#current = current;
  }

  /** Returns the blob's location if it is known without an index read. */
  known(blob: BlobId): Location | undefined {
    return this.#cache.get(blob) ?? this.#pendingBlobs.get(blob)?.location;
  }

  /**
   * Returns the blob's location, or undefined if nothing refers to the blob. A borrowed blob has one until it is
   * returned.
   */
  async find(blob: BlobId): Promise<Location | undefined> {
    const known = this.known(blob);
    if (known !== undefined) return known;
    const version = this.#version;
    const row = isBorrowed(blob) ? await borrowedRow(this.#index, blob) : await this.#index.get(blobKey(blob));
    if (row === undefined) return undefined;
    const location = isBorrowed(blob)
      ? borrowedLocation(blob, decodeLoan(row))
      : decodeLocation(decodeLocationRow(row));
    if (version === this.#version) this.#cache.set(blob, location);
    return location;
  }

  /** Describes a blob to a process that will read `bytes` of it. Returns undefined if only this one can. */
  async sourceOf(blob: BlobId, bytes: number, storage: Pick<Storage, 'sourceOf'>): Promise<BlobSource | undefined> {
    const location = await this.find(blob);
    if (location?.loan !== undefined) return this.others?.sourceOf(blob, location.loan);
    return location && storage.sourceOf?.(location, bytes);
  }

  /** Reads a range of a pinned blob, from `storage` unless the blob is borrowed. */
  read(storage: Pick<Storage, 'read'>, location: Location, offset: number, out: Uint8Array): Promise<void> {
    const { loan } = location;
    return loan === undefined
      ? storage.read(location, offset, out)
      : must(this.others, 'the namespace has loans').read(location.blob, loan, offset, out);
  }

  /** Records a stored blob whose row a later transaction will write. */
  expect(stored: StoredBlob): void {
    this.#pendingBlobs.set(stored.location.blob, stored);
  }

  /**
   * Returns what to write into a pending blob's row and free rows. The caller must be in the body of the transaction.
   */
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

  /**
   * Ends the pending state after the row from `expected` was committed. Returns the new location if shards have moved
   * since.
   */
  registered(stored: StoredBlob): StoredBlob | undefined {
    const current = this.expected(stored.location.blob);
    this.#pendingBlobs.delete(stored.location.blob);
    this.onPlaced?.(stored.location);
    return current === undefined || current.location === stored.location ? undefined : current;
  }

  /**
   * Records that the blob's row was deleted. Readers that know the location may use it until the collector frees the
   * space.
   */
  forget(blob: BlobId): void {
    this.#version++;
    this.#cache.delete(blob);
    this.#pendingBlobs.delete(blob);
  }

  /** Records that another service changed the blob's row. That service calls it when its transaction commits. */
  changed(blob: BlobId): void {
    this.#version++;
    this.#cache.delete(blob);
  }

  /**
   * Works like `swap` for an optional move, but refuses if the blob has changed since `old`. Two concurrent moves do
   * not know of each other, and may have chosen the same disk or too many disks of one zone. It also refuses if a
   * failed sync has already moved one of the new shards: no row named that shard yet, so `swap` has queued its next
   * place for the collector.
   * @param damaged new places that are to be recorded as bad
   * @returns false if the blob changed or has no references; the caller may then free the new shards
   */
  async move(old: Location, now: Location, damaged: readonly number[] = []): Promise<boolean> {
    const haveStayed = (fresh: Location): boolean => samePlaces(this.#current(fresh), fresh);
    // Shards that were copied before the blob gained its digests were not compared with them.
    const isCurrent = (row: Location): boolean =>
      samePlaces(row, old) && (row.digests === undefined || old.digests !== undefined);
    return this.#swap(old, now, (row) => isCurrent(row) && haveStayed(replacedShards(now, old)), damaged);
  }

  /**
   * Records shards that had to leave their places. One transaction updates them in the blob's row, queues the unused
   * places for the collector, and records what heal has to do. A shard that another caller has moved since `old` keeps
   * its new place.
   * @param old the location from which `now` was derived
   * @returns false if nothing refers to the blob
   */
  async swap(old: Location, now: Location): Promise<boolean> {
    return this.#swap(old, now, () => true);
  }

  /** @param takes decides whether the change may be applied to the blob's current row */
  async #swap(
    old: Location,
    now: Location,
    takes: (row: Location) => boolean,
    damaged: readonly number[] = [],
  ): Promise<boolean> {
    const { blob } = old;
    const fresh = replacedShards(now, old);
    const merge = (row: Location): Location => {
      const shards = row.shards.map((place, shard) =>
        samePlace(place, old.shards[shard] ?? MISSING) ? (now.shards[shard] ?? MISSING) : place,
      );
      const gained = old.digests === undefined && row.digests === undefined ? now.digests : undefined;
      return this.#current({ ...(gained ? withDigests(row, gained) : row), shards });
    };
    const pending = this.#pendingBlobs.get(blob);
    if (pending !== undefined) {
      if (!takes(pending.location)) return false;
      this.#movePending(pending, merge(pending.location), fresh);
    }
    let known: Location | undefined;
    const body = async (tx: Transaction): Promise<boolean | undefined> => {
      known = undefined;
      const row = await tx.get(blobKey(blob));
      if (row === undefined) return undefined;
      const before = decodeLocation(decodeLocationRow(row));
      // A pending blob was already tested above.
      if (pending === undefined && !takes(before)) {
        known = before;
        return false;
      }
      const after = merge(before);
      // A shard that was recorded as bad stays so until it is in another place, whatever else has moved.
      const endangered = await tx.get(endangeredKey(blob));
      const recorded = endangered === undefined ? [] : decodeEndangered(endangered);
      const still = recorded.filter((shard) =>
        samePlace(before.shards[shard] ?? MISSING, after.shards[shard] ?? MISSING),
      );
      const missing = [...new Set([...endangeredShards(after), ...still, ...damaged])].sort((a, b) => a - b);
      tx.put(blobKey(blob), encodeLocationRow(encodeLocation(after)));
      if (missing.length > 0) tx.put(endangeredKey(blob), encodeEndangered(missing));
      else tx.delete(endangeredKey(blob));
      const last = (await tx.scan(freeRangeOfBlob(blob, 1, true)))[0];
      let serial = last === undefined ? 0 : parseFreeKey(last.key).serial;
      for (const left of leftPlaces(before, after, fresh)) {
        serial++;
        tx.put(freeKey(blob, serial), encodeLocationRow(encodeLocation(left)));
      }
      known = after;
      return true;
    };
    // The cache is updated at commit. By the time the promise resolves, the blob may have been deleted.
    const { value: taken } = await this.#index.transact(body, () => {
      this.#version++;
      if (known === undefined) this.#cache.delete(blob);
      else this.#cache.set(blob, known);
      if (known !== undefined) this.onPlaced?.(known);
    });
    return taken ?? pending !== undefined;
  }
}

/**
 * Returns the places that no row names after a move from `before` to `after`: the old ones, and the `fresh` ones that
 * lost a race.
 */
function leftPlaces(before: Location, after: Location, fresh: Location): Location[] {
  return [replacedShards(before, after), replacedShards(fresh, after)].filter(({ shards }) =>
    shards.some(({ disk }) => disk !== NO_DISK),
  );
}

/**
 * Returns the shards that give no protection: missing ones, those that share a disk, and parity that disagrees with the
 * data.
 */
export function endangeredShards(location: Location): number[] {
  const disputed = disputedShards(location);
  return location.shards.flatMap(({ disk }, shard) =>
    disk === NO_DISK || sharesDisk(location, shard) || disputed.includes(shard) ? [shard] : [],
  );
}

/**
 * Returns the row of a borrowed blob, used or not. The third read finds a row that came into use again between the
 * first two.
 */
export async function borrowedRow(from: Pick<Transaction, 'get'>, local: BlobId): Promise<Buffer | undefined> {
  return (await from.get(usedKey(local))) ?? (await from.get(unusedKey(local))) ?? from.get(usedKey(local));
}

/** Describes a borrowed blob as plain data without shards. Its length is 0 if it is not known. @throws DecodeError */
export function borrowedLocation(local: BlobId, loan: Loan): Location {
  const origin = loan.hint.length === 0 ? undefined : decodeLocation(loan.hint);
  const { k = 0, m = 0 } = origin ?? {};
  return {
    blob: local,
    codec: 0,
    k,
    m,
    bytes: origin ? blobContentBytes(origin) : 0,
    shards: [],
    storageClass: loan.storageClass,
    loan,
  };
}
