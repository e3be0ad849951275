/**
 * Finds out whether blobs still depend on a disk. The daemon asks before it removes a disk or marks it as failed. Each
 * function reads all locations, a page at a time, while the pool stays in use.
 */
import type { Clock } from '../../base/async/clock.js';
import { tryDecode } from '../../base/data/bytes.js';
import type { DiskNumber } from '../../base/data/ids.js';
import type { Location } from '../../base/data/location.js';
import type { DiskSet } from '../../data/disk/disk-set.js';
import { COLLECT_BLOBS_MAX } from '../../engine/durability/limits.js';
import { tryDecodeLocation } from '../../engine/durability/survey/rows.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { pages } from '../../metadata/index/kv/pages.js';
import { decodeEndangered } from '../../metadata/index/schema/blob-rows.js';
import { endangeredKey, tableRange, TABLES } from '../../metadata/index/schema/tables.js';
import { spareOfBlob } from './survival.js';

/** Yields undefined for a damaged row. */
async function* locations(index: IndexStore, clock: Clock): AsyncGenerator<Location | undefined> {
  for await (const rows of pages(index, tableRange(TABLES.blob, COLLECT_BLOBS_MAX), clock)) {
    for (const { value } of rows) yield tryDecodeLocation(value);
  }
}

/**
 * Whether any blob may have a shard on this disk. A blob with a damaged row may. Places that wait for the collector do
 * not count.
 */
export async function namesDisk(index: IndexStore, clock: Clock, disk: DiskNumber): Promise<boolean> {
  for await (const location of locations(index, clock)) {
    if (location === undefined || location.shards.some((place) => place.disk === disk)) return true;
  }
  return false;
}

/**
 * Counts the blobs that would be unreadable without this disk, and without those that are offline or failed. Blobs with
 * a damaged row do not count, because they are unreadable anyway.
 */
export async function blobsThatNeed(
  index: IndexStore,
  clock: Clock,
  disks: Pick<DiskSet, 'members'>,
  disk: DiskNumber,
): Promise<number> {
  let count = 0;
  for await (const location of locations(index, clock)) {
    if (location?.shards.some((place) => place.disk === disk) !== true) continue;
    const row = await index.get(endangeredKey(location.blob));
    // If the endangered row is damaged, any of the other shards may be missing.
    const missing = row === undefined ? [] : (tryDecode(() => decodeEndangered(row)) ?? [...location.shards.keys()]);
    // Another disk may go offline during the count.
    const others = disks
      .members()
      .filter((each) => each.disk !== undefined && each.member.state !== 'failed' && each.member.number !== disk);
    if (spareOfBlob(location, missing, new Set(others.map(({ member }) => member.number))) < 0) count++;
  }
  return count;
}
