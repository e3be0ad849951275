/**
 * What the index still keeps on a disk: asked before a member leaves the pool, and before a disk is given up. Goes over all locations, a bounded number
 * at a time, beside those who use the pool.
 */
import type { Clock } from '../../base/async/clock.js';
import type { DiskNumber } from '../../base/data/ids.js';
import type { Location } from '../../base/data/location.js';
import type { IndexStore } from '../../index/api/index-store.js';
import { pages } from '../../index/kv/pages.js';
import { decodeEndangered } from '../../index/schema/blob-rows.js';
import { endangeredKey, tableRange, TABLES } from '../../index/schema/tables.js';
import { COLLECT_BLOBS_MAX } from '../limits.js';
import { attempt, locationIn } from './rows.js';

/** Undefined: a row that cannot be read. */
async function* locations(index: IndexStore, clock: Clock): AsyncGenerator<Location | undefined> {
  for await (const rows of pages(index, tableRange(TABLES.blob, COLLECT_BLOBS_MAX), clock))
    for (const { value } of rows) yield locationIn(value);
}

/** May any blob have a shard on this disk? One whose row cannot be read may. What waits for the collector does not count: nobody needs it. */
export async function namesDisk(index: IndexStore, clock: Clock, disk: DiskNumber): Promise<boolean> {
  for await (const location of locations(index, clock))
    if (location === undefined || location.shards.some((place) => place.disk === disk)) return true;
  return false;
}

/**
 * How many blobs could not be read any more without this disk. One whose row is damaged cannot be read with it either.
 * @param usable whether the shards of another disk can be counted on
 */
export async function blobsThatNeed(
  index: IndexStore,
  clock: Clock,
  disk: DiskNumber,
  usable: (disk: DiskNumber) => boolean,
): Promise<number> {
  let count = 0;
  for await (const location of locations(index, clock)) {
    if (location?.shards.some((place) => place.disk === disk) !== true) continue;
    const { blob, k, shards } = location;
    const row = await index.get(endangeredKey(blob));
    // Where nobody can tell what it lacks, that may be everything else.
    const missing = row === undefined ? [] : (attempt(() => decodeEndangered(row)) ?? [...shards.keys()]);
    const good = shards.filter((place, shard) => place.disk !== 0 && place.disk !== disk && usable(place.disk) && !missing.includes(shard));
    if (good.length < k) count++;
  }
  return count;
}
