/**
 * A fault that damages more than m shards of a blob, but no frame in more than m of them. All data can still be read,
 * and so repaired (I19).
 */
import type { Random } from '../../../src/base/async/clock.js';
import type { DiskNumber } from '../../../src/base/data/ids.js';
import { FRAME_BYTES } from '../../../src/base/limits.js';
import { stripeGeometry } from '../../../src/data/storage/format/record.js';
import { segmentPath } from '../../../src/data/storage/format/segment-format.js';
import { RECORD_HEADER_BYTES } from '../../../src/data/storage/limits.js';
import { SECTOR_BYTES } from '../../support/simulated/file.js';
import { locationsIn } from '../oracle.js';
import type { World } from './world.js';

/** Many unreadable sectors would take a disk offline, which is another fault. */
const BLOBS_MAX = 2;

/** Damages the first frame of m shards and the second frame of another. Returns the disks that it has damaged. */
export function scatterRot(world: World, random: Random): Set<DiskNumber> {
  const damaged = new Set<DiskNumber>();
  const { pool, working } = world.process ?? {};
  // Recovery keeps a change that is not yet durable only if k of its records are entirely intact.
  if (pool === undefined || working === undefined || pool.storage.unsyncedBytes > 0) return damaged;
  const candidates = locationsIn(working.rows(), 'b').filter(
    (location) => stripeGeometry(location).shardBytes > FRAME_BYTES && location.shards.every(({ disk }) => disk !== 0),
  );
  for (const { m, shards } of candidates.slice(0, BLOBS_MAX)) {
    const first = random.below(shards.length);
    const chosen = [...shards, ...shards].slice(first, first + m + 1);
    for (const [index, { disk, segment, offset }] of chosen.entries()) {
      const at = offset + RECORD_HEADER_BYTES + (index < m ? 0 : FRAME_BYTES);
      if (random.below(2) === 0) world.medium(disk).flip(segmentPath(segment), at, random.below(8));
      else world.medium(disk).damageSectors(segmentPath(segment), at, SECTOR_BYTES);
      damaged.add(disk);
    }
  }
  return damaged;
}
