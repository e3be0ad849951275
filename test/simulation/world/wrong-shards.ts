/**
 * Faults that leave every checksum valid: records from another history of the pool, and wrong parity in blobs without
 * digests.
 */
import type { Random } from '../../../src/base/async/clock.js';
import type { DiskNumber } from '../../../src/base/data/ids.js';
import { segmentPath } from '../../../src/data/storage/format/segment-format.js';
import { dropDigests, forgeRecord, shardAt } from '../../support/records.js';
import { locationsIn, recordsOn } from '../oracle.js';
import type { World } from './world.js';
import { ignoreFailure } from '../../support/ignore-failure.js';

/** A copy of the pool wrote other data to the same places, and some of its records are on this disk now. */
export function forgeOtherHistory(world: World, disk: DiskNumber, random: Random): string | undefined {
  const records = recordsOn(world, disk).filter(() => random.below(4) > 0);
  for (const record of records) {
    const [, segment = 0, offset = 0] = record.split('/').map(Number);
    const file = world.medium(disk).file(segmentPath(segment));
    forgeRecord(file, offset, random.bytes(shardAt(file, offset).length));
  }
  return records.length === 0 ? undefined : `${records.length} records are those of another history`;
}

/**
 * All blobs lose their digests, and where this disk holds the second parity shard, a faulty encoder has written zeros.
 */
export function forgeWrongParity(world: World, disk: DiskNumber): string | undefined {
  const { pool, working } = world.process ?? {};
  if (pool?.index.writable !== true || working === undefined) return undefined;
  const there = new Set(recordsOn(world, disk));
  let count = 0;
  for (const { blob, k, shards } of locationsIn(working.rows(), 'b')) {
    const place = shards[k + 1];
    if (place === undefined || !there.has(`${place.disk}/${place.segment}/${place.offset}/${blob}/${k + 1}`)) continue;
    const file = world.medium(disk).file(segmentPath(place.segment));
    forgeRecord(file, place.offset, shardAt(file, place.offset).fill(0));
    count++;
  }
  if (count === 0) return undefined;
  dropDigests(pool.index, pool.namespace.metadataStore.locations).catch(ignoreFailure);
  return `no blob has digests, and ${count} parity shards are zeros`;
}
