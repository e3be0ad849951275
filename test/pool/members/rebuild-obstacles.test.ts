/** Tests the room that the rebuild of a dead disk needs in a pool with several classes (I19). */
import t from 'tap';
import type { PoolMember } from '../../../src/data/disk/identity/membership.js';
import { rebuildObstacles, withOtherPools } from '../../../src/pool/members/rebuild-obstacles.js';

const CLASSES = [
  { name: 'STANDARD', k: 2, m: 1, group: '' },
  { name: 'WIDE', k: 3, m: 1, group: '' },
];
const members = [1, 2, 3, 4, 5].map((number) => ({ number, role: 'data', state: 'active' }) as PoolMember);
const byDisk = (bytes: readonly number[]): Map<number, number> => new Map(bytes.map((each, at) => [at + 1, each]));

/** Returns the classes that lack room if disk 1 dies. Disk 5 is twice as large as the others. */
function blockedWith(rooms: readonly number[], used: readonly number[] = []): string[] {
  const scene = { grouping: { all: () => CLASSES, groupOf: () => '' }, members, isWritable: () => true };
  const shardBytes = new Map([
    ['STANDARD', byDisk([60, 60, 60, 60, 120])],
    ['WIDE', byDisk([9, 9, 9, 9, 12])],
  ]);
  const ownUse = { shardBytes, roomBytes: byDisk(rooms), reclaimableBytes: new Map<string, number>() };
  const obstacles = rebuildObstacles(scene, 1, withOtherPools(ownUse, byDisk(used)));
  return obstacles.map(({ name }) => name);
}

t.same(blockedWith([0, 23, 23, 23, 0]), [], 'each class is measured by its own code');
t.same(blockedWith([0, 21, 21, 21, 0]), ['STANDARD'], 'the classes share the room, and the smaller one gets it');
t.same(blockedWith([0, 0, 0, 0, 500]), ['STANDARD', 'WIDE'], 'a disk that has a shard of every blob is of no use');

const twiceAsMuch = [138, 138, 138, 138, 264];
t.same(blockedWith([0, 23, 23, 23, 0], twiceAsMuch), ['STANDARD'], 'another partition needs the same room');
t.same(blockedWith([0, 46, 46, 46, 0], twiceAsMuch), [], 'there is room for both partitions');
