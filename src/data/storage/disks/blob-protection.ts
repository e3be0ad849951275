/** Computes what a stored blob survives, and what a new one would. */
import type { DiskNumber } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import type { BlobSurvival } from '../api/protection.js';
import type { ClassLayout } from '../api/storage.js';
import { shardsThatFit } from './placement.js';
import type { StorageState } from './pool.js';

/**
 * Returns the losses that a stored blob survives. It implements `Storage.protectionOf`.
 * @param bad the shards that are recorded as missing or damaged
 */
export function blobProtection(pool: StorageState, location: Location, bad: readonly number[]): BlobSurvival {
  const { k, m, shards } = location;
  const { diskSet } = pool.options;
  const onlineShards: number[] = [];
  const holders = new Set<DiskNumber>();
  const offlineDisks = new Set<DiskNumber>();
  for (const [shard, { disk }] of shards.entries()) {
    const isOnline = diskSet.disk(disk) !== undefined;
    const stays = !pool.failed(disk) && disk !== diskSet.leaving;
    if (stays && !isOnline) offlineDisks.add(disk);
    if (bad.includes(shard)) continue;
    if (isOnline) onlineShards.push(shard);
    if (stays) holders.add(disk);
  }
  const onlineHolders = [...holders].filter((disk) => !offlineDisks.has(disk));
  return {
    m,
    spare: holders.size - k,
    onlineSpare: onlineHolders.length - k,
    zoneExcess: countZoneExcess(pool, location, holders),
    onlineShards,
    offlineDisks: [...offlineDisks],
  };
}

function countZoneExcess(pool: StorageState, location: Location, holders: ReadonlySet<DiskNumber>): number {
  const zoned = [...holders].map((disk) => pool.zoneOf(disk));
  if (zoned.every(({ zone }) => zone === undefined)) return 0;
  const limit = pool.zoneLimit(location.k, location.m, pool.classes.disksFor(location));
  return zoned.length - shardsThatFit(zoned, limit);
}

/**
 * Returns the losses that a blob of this class would survive if it were stored now. It implements
 * `Storage.protectionOfNewBlob`.
 */
export function newBlobProtection(pool: StorageState, layout: ClassLayout): BlobSurvival {
  const shards = pool.placeableShards(layout);
  const spare = shards - layout.k;
  const onlineShards = Array.from({ length: shards }, (_, shard) => shard);
  return { m: layout.m, spare, onlineSpare: spare, zoneExcess: 0, onlineShards, offlineDisks: [] };
}
