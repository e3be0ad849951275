/**
 * Remembers where shards were moved after failed syncs. A blob can move while its location is on the way into the
 * index, so callers may hold an outdated location. The table is bounded, and forgets the oldest blob first.
 */
import type { BlobId } from '../../../base/data/ids.js';
import type { Location, ShardPlace } from '../../../base/data/location.js';
import { MISSING, samePlace } from '../format/location-codec.js';

/**
 * Blobs whose moves after failed syncs are remembered. UNSYNCED_BYTES_MAX of the smallest coded blobs is a quarter of
 * this.
 */
const MOVED_BLOBS_MAX = 16_384;

interface Move {
  readonly shard: number;
  readonly from: ShardPlace;
  readonly to: ShardPlace;
}

export class ShardMoves {
  readonly #moves = new Map<BlobId, Move[]>();

  record(old: Location, now: Location): void {
    const moves = this.#moves.get(old.blob) ?? [];
    old.shards.forEach((from, shard) => {
      const to = now.shards[shard] ?? MISSING;
      if (!samePlace(from, to)) moves.push({ shard, from, to });
    });
    this.#moves.delete(old.blob);
    this.#moves.set(old.blob, moves);
    for (const oldest of this.#moves.keys()) {
      if (this.#moves.size <= MOVED_BLOBS_MAX) break;
      this.#moves.delete(oldest);
    }
  }

  /** See `Storage.current`. */
  current(location: Location): Location {
    let shards: ShardPlace[] | undefined;
    for (const { shard, from, to } of this.#moves.get(location.blob) ?? []) {
      if (samePlace((shards ?? location.shards)[shard] ?? MISSING, from)) (shards ??= [...location.shards])[shard] = to;
    }
    return shards === undefined ? location : { ...location, shards };
  }

  /** See `Storage.passed`. Each place is returned as a location in which all other shards are missing. */
  passed(location: Location): Location[] {
    const shards = [...location.shards];
    const found: Location[] = [];
    for (const { shard, from, to } of this.#moves.get(location.blob) ?? []) {
      const place = shards[shard] ?? MISSING;
      if (!samePlace(place, from)) continue;
      if (!samePlace(place, location.shards[shard] ?? MISSING)) {
        found.push({ ...location, shards: shards.map((_, other) => (other === shard ? place : MISSING)) });
      }
      shards[shard] = to;
    }
    return found;
  }

  /** Forgets the moves of a blob that has been freed. */
  forget(blob: BlobId): void {
    this.#moves.delete(blob);
  }
}
