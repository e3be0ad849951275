/** Decides whether the other disks could take the shards of a dead one. The rebuild and `ostraka doctor` ask it. These are pure functions. */
import type { DiskNumber } from '../../base/data/ids.js';
import { formatBytes } from '../../base/values/size.js';
import type { Member } from '../../disk/identity/membership.js';
import type { DiskContent } from '../../durability/survey/survey.js';
import { shardBytesThatFit } from '../../storage/disks/capacity.js';
import { REBUILD_FREE_SHARE } from '../limits.js';
import { describeNeed, disksOfClass, remaindersWithout, shortageText, type ClassRemainder, type Grouping } from './class-disks.js';
import { newBlobsOn } from './survival.js';

/** Why the shards of one class cannot be rebuilt. */
export interface Obstacle {
  /** The name of the class. */
  readonly name: string;
  readonly lacks: 'disks' | 'room';
  /** The end of a sentence. */
  readonly text: string;
}

export interface RebuildScene {
  readonly grouping: Grouping;
  readonly members: readonly Member[];
  /** Whether a disk takes shards now. */
  readonly isWritable: (disk: DiskNumber) => boolean;
}

/** The space of the disks, as it was measured. */
export interface DiskUse {
  readonly contents: ReadonlyMap<DiskNumber, DiskContent>;
  /** The free bytes of each online disk, without its reserve. */
  readonly roomBytes: ReadonlyMap<DiskNumber, number>;
}

/**
 * Returns what keeps the classes on a disk from being rebuilt on the others.
 * @param use without it, only the codes are considered
 */
export function rebuildObstacles(scene: RebuildScene, disk: DiskNumber, use?: DiskUse): Obstacle[] {
  const { grouping, members, isWritable } = scene;
  return remaindersWithout(grouping, members, disk, isWritable).flatMap((remainder): Obstacle[] => {
    const { name, k, m } = remainder.need;
    if (remainder.spare < m) return [{ name, lacks: 'disks', text: shortageText(grouping, remainder, k + m) }];
    const bytes = use === undefined ? 0 : lackingBytes(scene, remainder, use);
    if (bytes <= 0) return [];
    const text = `the other disks lack about ${formatBytes(bytes)} of room for ${describeNeed(grouping, remainder.need)}`;
    return [{ name, lacks: 'room', text }];
  });
}

/**
 * Compares all shards on the disks of a class with what the remaining ones can hold under its code and their zones. The shards of other
 * classes count as if they were its own.
 */
function lackingBytes({ grouping, members }: RebuildScene, { need, left }: ClassRemainder, { contents, roomBytes }: DiskUse): number {
  const bytesOn = (disk: DiskNumber): number => contents.get(disk)?.bytes ?? 0;
  const targets = disksOfClass(grouping, need, members);
  const shards = need.k + need.m;
  const storedBytes = targets.reduce((sum, { number }) => sum + bytesOn(number), 0);
  const sized = left.map(({ number, zone }) => ({ disk: number, zone, bytes: bytesOn(number) + (roomBytes.get(number) ?? 0) }));
  const capacityBytes = shards * shardBytesThatFit(sized, shards, newBlobsOn(targets, need).zoneShards);
  return Math.ceil(storedBytes - (1 - REBUILD_FREE_SHARE) * capacityBytes);
}
