/**
 * The voters' disks are nearly full while other disks have room. The index may not grow, deletions commit, and a power
 * cut loses nothing.
 */
import t from 'tap';
import { asOperatingError } from '../../src/base/errors.js';
import { KiB, MiB } from '../../src/base/limits.js';
import { REPLICA_INTERVAL_MS } from '../../src/metadata/quorum/limits.js';
import { caller, writeFile } from '../pool/pool-rig.js';
import { World } from './world/world.js';

const LIMIT_MS = 10 * 60_000;

for (const [full, refusal] of [
  [1, undefined],
  [2, 'ENOSPC'],
] as const) {
  t.test(`${full} of 3 voters are nearly full`, async (t) => {
    const world = new World({ disks: 6, code: { k: 2, m: 1 }, durability: 'interval' }, full);
    const within = <T>(work: () => T | Promise<T>): Promise<T> =>
      world.within((async () => work())(), LIMIT_MS, 'a call');
    const codeOf = (work: () => unknown): Promise<string | undefined> =>
      within(work).then(
        () => undefined,
        (error: unknown) => asOperatingError(error).code,
      );
    await world.create();
    const pool = await world.start();
    const { namespace } = pool;
    const ino = await within(() => writeFile(pool, 'file', Buffer.alloc(200 * KiB, 'a')));
    await within(() => writeFile(pool, 'other', Buffer.alloc(200 * KiB, 'b')));
    await within(() => namespace.setxattr(ino, 'user.a', Buffer.alloc(KiB), 0));
    const voters = world.membership.members.filter(({ voter }) => voter).map(({ number }) => world.medium(number));
    t.equal(voters.length, 3);
    const { capacityBytes } = voters[0] ?? { capacityBytes: 0 };

    const fillers = voters.slice(0, full);
    for (const medium of fillers) medium.capacityBytes = medium.usedBytes() + MiB / 4;
    await world.time.pass(2000);
    t.equal((await within(() => namespace.statfs())).blocksAvailable === 0, refusal !== undefined, 'df agrees');
    t.equal(await codeOf(() => namespace.mkdir(1, 'new', 0o755, caller)), refusal);
    t.equal(await codeOf(() => namespace.setxattr(ino, 'user.b', Buffer.alloc(KiB), 0)), refusal);
    await within(() => namespace.removexattr(ino, 'user.a'));
    await within(() => namespace.setattr(ino, { size: 0 }, caller));
    await within(() => namespace.unlink(1, 'other'));
    await within(() => namespace.syncAll());
    for (const medium of fillers) medium.capacityBytes = capacityBytes;
    t.equal(
      await codeOf(() => namespace.mkdir(1, 'later', 0o755, caller)),
      undefined,
      'it grows again as soon as there is room',
    );
    world.crash(true);
    const next = await world.start();
    t.match(await within(() => next.namespace.lookup(1, 'file')), { size: 0 });
    t.equal(await within(() => next.namespace.lookup(1, 'other')), undefined);
  });
}

t.test('a voter whose disk has no room for a whole step of its log stays online', async (t) => {
  const world = new World({ disks: 3, code: { k: 2, m: 1 }, durability: 'interval' }, 1);
  await world.create();
  const pool = await world.start();
  const fillLog = async (): Promise<void> => {
    for (let file = 0; file < 100; file++) await writeFile(pool, `file-${file}`, Buffer.alloc(16 * KiB, 'a'));
    await pool.namespace.syncAll();
  };
  // The second failure follows the release of the reserve file.
  for (const disk of [1, 2, 3]) world.medium(disk).failNext('preallocate', 'ENOSPC', 2, 'quorum/');
  await t.resolves(world.within(fillLog(), LIMIT_MS, 'the writes'));
  t.notMatch(world.describe(), 'is offline');
});

t.test('a writer that lacks room for the backlog of the index does not wait for the next batch', async (t) => {
  const world = new World({ disks: 3, code: { k: 2, m: 1 }, durability: 'interval' }, 1);
  await world.create();
  const pool = await world.start();
  const { namespace, storage } = pool;
  const ino = await world.within(writeFile(pool, 'file', Buffer.alloc(KiB, 'a')), LIMIT_MS, 'the write');
  await world.time.pass(10_000);
  // A disk's reserve shrinks with its size, so the room is approached in steps.
  for (let step = 0; step < 5; step++) {
    const roomBytes = await world.within(storage.indexRoomBytes(), LIMIT_MS, 'the measurement');
    for (const disk of [1, 2, 3]) world.medium(disk).capacityBytes -= roomBytes - 4 * MiB;
    await world.time.pass(2000);
  }
  await world.within(Promise.resolve(namespace.statfs()), LIMIT_MS, 'statfs');

  const startMs = world.time.nowMs;
  const change = async (): Promise<void> => {
    for (let round = 0; round < 50; round++) await namespace.setxattr(ino, 'user.a', Buffer.alloc(32 * KiB, round), 0);
  };
  await world.within(change(), LIMIT_MS, 'the changes');
  t.ok(pool.index.appliedBytes > MiB / 2, 'the writer has needed the replicas');
  t.ok(world.time.nowMs - startMs < REPLICA_INTERVAL_MS, `it has waited ${world.time.nowMs - startMs} ms`);
});
