/**
 * Sums up where blobs lie, in as much detail as is needed to say which losses they survive. Its size does not grow with
 * their number.
 */
import { NO_DISK, type DiskNumber } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';

/** The blobs of one class that have the same code, and lack the same number of shards. */
export interface CodeContent {
  readonly storageClass: number;
  readonly m: number;
  readonly lacking: number;
  /** Another partition stores them, and may have moved their shards to any disk. */
  readonly isBorrowed: boolean;
  /** The size of the blobs before redundancy, unless they are borrowed. */
  bytes: number;
  /** The disks that hold their intact shards. */
  readonly disks: Set<DiskNumber>;
  /** The most shards that any of them has in one zone. */
  zoneShards: number;
}

export type ZoneOf = (disk: DiskNumber) => string | undefined;

export class CodeTally {
  readonly #codes = new Map<string, CodeContent>();

  constructor(private readonly zoneOf: ZoneOf) {}

  get codes(): CodeContent[] {
    return [...this.#codes.values()];
  }

  /** @param bad the shards that are missing or damaged */
  add({ storageClass = 0, k, m, shards }: Location, bad: readonly number[] = [], isBorrowed = false): CodeContent {
    const name = `${storageClass} ${k}+${m} ${bad.length} ${isBorrowed}`;
    const code = this.#codes.getOrInsertComputed(name, () => ({
      storageClass,
      m,
      lacking: bad.length,
      isBorrowed,
      bytes: 0,
      disks: new Set(),
      zoneShards: 1,
    }));
    let inZones: Map<string, number> | undefined;
    for (const [shard, { disk }] of shards.entries()) {
      if (disk === NO_DISK || bad.includes(shard)) continue;
      code.disks.add(disk);
      const zone = this.zoneOf(disk);
      if (zone === undefined) continue;
      const count = (inZones?.get(zone) ?? 0) + 1;
      inZones ??= new Map();
      inZones.set(zone, count);
      code.zoneShards = Math.max(code.zoneShards, count);
    }
    return code;
  }
}
