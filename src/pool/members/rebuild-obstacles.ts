/**
 * Decides whether the other disks could take the shards of a dead one. The rebuild and `ostraka doctor` ask it. These
 * are pure functions.
 */
import type { DiskNumber } from '../../base/data/ids.js';
import { formatBytes } from '../../base/values/size.js';
import type { PoolMember } from '../../data/disk/identity/membership.js';
import { shardBytesThatFit } from '../../data/storage/disks/capacity.js';
import { REBUILD_HEADROOM_SHARE } from '../limits.js';
import {
  describeNeed,
  disksOfClass,
  remaindersWithout,
  shortageText,
  type ClassNeed,
  type ClassRemainder,
  type Grouping,
} from './class-disks.js';
import { spreadNewBlobs } from './survival.js';

/** Names the room that a rebuild leaves, in a message. */
export const HEADROOM_TEXT = `${REBUILD_HEADROOM_SHARE * 100} % of each disk`;

/** Why the shards of one class cannot be rebuilt. */
export interface RebuildObstacle {
  /** The name of the class. */
  readonly name: string;
  readonly lacks: 'disks' | 'room';
  /** The end of a sentence. */
  readonly text: string;
}

/** The classes and the disks of a pool, against which a rebuild is judged. */
export interface RebuildScene {
  readonly grouping: Grouping;
  readonly members: readonly PoolMember[];
  /** Whether a disk takes shards now. */
  readonly isWritable: (disk: DiskNumber) => boolean;
}

/** The space of the disks, as it was measured. */
export interface DiskUse {
  /** The size of the shards on each disk, by the name of their class. */
  readonly shardBytes: ReadonlyMap<string, ReadonlyMap<DiskNumber, number>>;
  /** The free bytes of each online disk, without its reserve and the headroom. */
  readonly roomBytes: ReadonlyMap<DiskNumber, number>;
  /**
   * The space on the disks that the repacker frees in each class as the rebuild uses up the room, by the name of the
   * class.
   */
  readonly reclaimableBytes: ReadonlyMap<string, number>;
}

/**
 * Returns what keeps the classes on a disk from being rebuilt on the others.
 * @param use without it, only the codes are considered
 */
export function rebuildObstacles(scene: RebuildScene, disk: DiskNumber, use?: DiskUse): RebuildObstacle[] {
  const { grouping, members, isWritable } = scene;
  const isLeft = ({ state, number }: PoolMember): boolean => state === 'active' && isWritable(number);
  return remaindersWithout(grouping, members, disk, isLeft).flatMap((remainder): RebuildObstacle[] => {
    const { name, m } = remainder.need;
    if (remainder.spare < m) return [{ name, lacks: 'disks', text: shortageText(grouping, remainder) }];
    const bytes = use === undefined ? 0 : lackingBytes(scene, remainder, use);
    if (bytes <= 0) return [];
    const lack = `about ${formatBytes(bytes)} of room for ${describeNeed(grouping, remainder.need)}`;
    const text = `the other disks lack ${lack}, if ${HEADROOM_TEXT} is to stay free`;
    return [{ name, lacks: 'room', text }];
  });
}

/**
 * Whether the writable disks can hold one more shard of a blob.
 * @param name the name of the blob's class
 * @param holders the writable disks that have its other shards
 */
export function takesAnotherShard(
  { grouping, members, isWritable }: RebuildScene,
  dead: DiskNumber,
  name: string,
  holders: readonly DiskNumber[],
): boolean {
  const isLeft = ({ state, number }: PoolMember): boolean =>
    state === 'active' && (holders.includes(number) || isWritable(number));
  const remainders = remaindersWithout(grouping, members, dead, isLeft).filter(({ need }) => need.name === name);
  return remainders.every(({ need, left, spare }) => {
    const held = left.filter(({ number }) => holders.includes(number)).length;
    return held < left.length && (spare >= need.m || held < need.k + spare);
  });
}

/**
 * Scales a pool's shards up to all that its stores or file systems hold, because the other partitions or pools there
 * would rebuild into the same room.
 * @param usedBytes the used space of each disk that is shared
 */
export function withOtherPools(use: DiskUse, usedBytes: ReadonlyMap<DiskNumber, number>): DiskUse {
  const classes = [...use.shardBytes.values()];
  const shardBytes = new Map<string, Map<DiskNumber, number>>();
  for (const [name, byDisk] of use.shardBytes) {
    const scaled = new Map<DiskNumber, number>();
    for (const [disk, bytes] of byDisk) {
      const ownBytes = sum(classes.map((each) => each.get(disk) ?? 0));
      const allBytes = Math.max(ownBytes, usedBytes.get(disk) ?? 0);
      scaled.set(disk, bytes === 0 ? 0 : Math.round((bytes / ownBytes) * allBytes));
    }
    shardBytes.set(name, scaled);
  }
  return { ...use, shardBytes };
}

/** Returns the room that the shards of a class lack on the remaining disks. */
function lackingBytes({ grouping, members }: RebuildScene, { need, left }: ClassRemainder, use: DiskUse): number {
  const targets = disksOfClass(grouping, need, members);
  const gone = targets.filter((member) => !left.includes(member));
  const bytesOn = (disks: readonly PoolMember[], { name }: ClassNeed): number =>
    sum(disks.map(({ number }) => use.shardBytes.get(name)?.get(number) ?? 0));
  const roomOn = ({ number }: PoolMember): number => use.roomBytes.get(number) ?? 0;
  const movingBytes = bytesOn(gone, need);
  if (movingBytes === 0) return 0;

  // The code and the zones may keep the class from using all of the room.
  const shards = need.k + need.m;
  const sized = left.map((member) => ({
    disk: member.number,
    zone: member.zone,
    bytes: bytesOn([member], need) + roomOn(member),
  }));
  const capacityBytes = shards * shardBytesThatFit(sized, shards, spreadNewBlobs(targets, need).zoneShards);
  const lackAloneBytes = bytesOn(targets, need) - capacityBytes;

  // The classes on these disks share the room, and those with less to rebuild come first.
  const sharers = grouping.all().filter(({ group }) => need.group === '' || group === need.group);
  const firstBytes = sharers.map((other) => bytesOn(gone, other)).filter((bytes) => bytes <= movingBytes);
  const lackTogetherBytes = sum(firstBytes) - sum(left.map(roomOn));

  const reclaimableBytes = sum(sharers.map(({ name }) => use.reclaimableBytes.get(name) ?? 0));
  return Math.floor(Math.max(lackAloneBytes, lackTogetherBytes) - reclaimableBytes);
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
