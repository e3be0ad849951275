/** Disks die and return, and nobody types a repair (I19). */
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { DAY_SECONDS, KiB, MiB } from '../../src/base/limits.js';
import { bytesPerRecord } from '../../src/data/storage/format/record.js';
import { REPACK_RESERVE_LEFT, reserveBytes } from '../../src/data/storage/limits.js';
import { backupCopies } from '../../src/engine/durability/recover/index-backup-order.js';
import { PoolSurvival } from '../../src/admin/monitoring/status/pool-survival.js';
import type { Rebuild } from '../../src/pool/jobs/dead-disks.js';
import type { Pool } from '../../src/pool/pool.js';
import type { ControlRequest } from '../../src/admin/operations.js';
import { ask } from '../admin/ask.js';
import { readFile, writeFile } from '../pool/pool-rig.js';
import { bySoak, byTier } from '../support/tier.js';
import { run } from './driver.js';
import { historyOf, withQuickRebuilds, type Step } from './history.js';
import { badShards, locationsIn, recordsOn, strandedRecords } from './oracle.js';
import type { Rows } from './world/replicas.js';
import type { Shape } from './world/shape.js';
import { World } from './world/world.js';

const MINUTE_MS = 60_000;

class Scene {
  readonly files = new Map<string, Buffer>();

  private constructor(readonly world: World) {}

  static async create(shape: Partial<Shape> = {}, files = 12): Promise<Scene> {
    const world = new World(
      { disks: 5, code: { k: 2, m: 1 }, durability: 'interval', rebuildAfterMs: MINUTE_MS, ...shape },
      2,
    );
    await world.create();
    await world.start();
    const scene = new Scene(world);
    for (let file = 0; file < files; file++) await scene.write();
    return scene;
  }

  get pool(): Pool {
    return must(this.world.process?.pool, 'the pool is open');
  }

  get rows(): Rows {
    return must(this.world.process?.working, 'the pool is open').rows();
  }

  get voters(): number[] {
    return this.world.membership.members.filter(({ voter }) => voter).map(({ number }) => number);
  }

  within<T>(work: Promise<T>): Promise<T> {
    return this.world.within(work, 10 * MINUTE_MS, 'a call');
  }

  ask(request: ControlRequest): Promise<unknown> {
    return this.within(ask(this.pool, request, { clock: this.world.clockOf(this.pool), checkNewDisk: async () => [] }));
  }

  async write(bytes = 256 * KiB): Promise<string> {
    const name = `file-${this.world.time.count}`;
    const content = Buffer.from(this.world.random.bytes(bytes));
    await this.within(writeFile(this.pool, name, content));
    await this.within(this.pool.namespace.syncAll());
    this.files.set(name, content);
    return name;
  }

  async freeBytes(): Promise<number> {
    return (await this.within(this.pool.storage.capacity(true))).usableFreeBytes;
  }

  async fill(leftBytes: number): Promise<void> {
    while ((await this.freeBytes()) > leftBytes) await this.write();
  }

  pass(minutes: number): Promise<void> {
    return this.world.time.pass(minutes * MINUTE_MS);
  }

  pull(disk: number): void {
    this.world.machine.vanish(this.world.medium(disk));
  }

  plug(disk: number): void {
    this.world.machine.comeBack(this.world.medium(disk));
  }

  shardsOn(number: number): number {
    return locationsIn(this.rows, 'b').filter(({ shards }) => shards.some(({ disk }) => disk === number)).length;
  }

  async rebuildOf(disk: number): Promise<Rebuild | undefined> {
    return this.pool.deadDisks.rebuildOf(disk, await this.within(this.pool.contents.current()));
  }

  /**
   * A simulated power cut undoes unsynced holes even if their space is used again, and a full disk then holds more than
   * its size.
   */
  syncHoles(): void {
    for (const { number } of this.world.membership.members) this.world.medium(number).syncAll();
  }

  /** Reads all files after a power cut, so that no cache has them. */
  async unreadable(): Promise<string[]> {
    this.world.crash(true);
    await this.world.start();
    const names: string[] = [];
    for (const [name, content] of this.files) {
      if (!content.equals(await this.within(readFile(this.pool, name)))) names.push(name);
    }
    return names;
  }
}

for (const encoded of [false, true]) {
  await t.test(`three disks of a${encoded ? 'n encrypted' : ''} 2+1 pool die one after the other`, async (t) => {
    const scene = await Scene.create({ encoded });
    await scene.within(scene.pool.jobs.start('snapshot'));
    await scene.pass(0.2);
    for (const disk of [1, 5]) {
      scene.pull(disk);
      await scene.pass(0.5);
      t.match(await scene.rebuildOf(disk), { state: 'waiting', reason: undefined });
      t.ok(scene.shardsOn(disk) > 0);
      await scene.pass(2);
      t.same(await scene.rebuildOf(disk), { state: 'rebuilt' });
      t.same(badShards(scene.world, scene.rows), []);
      t.equal(scene.voters.length, 3);
      t.notOk(scene.voters.includes(disk));
    }
    const online = scene.pool.diskSet.members().flatMap(({ disk }) => disk ?? []);
    const copies = await scene.within(backupCopies(online, scene.world.clockOf(scene.pool).now().seconds, undefined));
    t.ok(
      encoded || copies.filter(({ name }) => name === copies[0]?.name).length === 2,
      'the newest index backup has its copies again',
    );
    scene.pull(2);
    await scene.pass(2);
    t.same(await scene.rebuildOf(2), { state: 'blocked', reason: 'code 2+1 needs 3 disks, and 2 would be left' });
    t.same(await scene.unreadable(), []);
    t.same(
      await scene.rebuildOf(1),
      { state: 'blocked', reason: 'code 2+1 needs 3 disks, and 2 would be left' },
      'new data lacks a shard',
    );
  });
}

await t.test('a scrub misses an absent disk only until that is rebuilt', async (t) => {
  const scene = await Scene.create();
  const scrub = async (): Promise<unknown> => {
    await scene.within(scene.pool.jobs.start('scrub'));
    await scene.world.time.run(() => !scene.pool.jobs.isActive('scrub'), 5 * MINUTE_MS);
    return scene.pool.jobs.status('scrub');
  };
  scene.pull(2);
  await scene.pass(0.2);
  t.match(await scrub(), { state: 'failed', message: /disk 2/ });
  await scene.pass(2);
  t.match(await scrub(), { state: 'done' });
});

await t.test('a disk that returns is emptied of its old shards, and used again', async (t) => {
  const scene = await Scene.create();
  scene.pull(2);
  await scene.pass(2);
  t.equal(scene.shardsOn(2), 0);
  scene.plug(2);
  t.ok(recordsOn(scene.world, 2).length > 0);
  await scene.pass(2);
  t.same(strandedRecords(scene.world, scene.rows), []);
  t.equal(await scene.rebuildOf(2), undefined);
  await scene.write();
  await scene.write();
  t.ok(scene.shardsOn(2) > 0);
  t.same(await scene.unreadable(), []);
});

await t.test('the time counts across restarts, and a change of the date does not', async (t) => {
  const scene = await Scene.create({ rebuildAfterMs: 20 * MINUTE_MS });
  const { world } = scene;
  scene.pull(4);
  await scene.pass(1);
  world.time.shiftSeconds += DAY_SECONDS;
  await scene.pass(11);
  t.match(await scene.rebuildOf(4), { state: 'waiting' });
  world.crash(true);
  world.time.shiftSeconds -= 30 * DAY_SECONDS;
  await world.start();
  await scene.pass(7);
  t.ok(scene.shardsOn(4) > 0);
  await scene.pass(4);
  t.equal(scene.shardsOn(4), 0);
});

await t.test(
  'a week without power counts only for a disk that was dead before, and gives it time to appear',
  async (t) => {
    const scene = await Scene.create({ disks: 6, code: { k: 2, m: 2 }, rebuildAfterMs: 60 * MINUTE_MS });
    const { world } = scene;
    scene.pull(4);
    await scene.pass(0.5);
    await world.stop();
    scene.pull(5);
    world.time.shiftSeconds += 7 * DAY_SECONDS;
    await world.start();
    await scene.pass(1);
    t.match(await scene.rebuildOf(4), { state: 'waiting' });
    await scene.pass(2);
    t.same(await scene.rebuildOf(4), { state: 'rebuilt' });
    t.match(await scene.rebuildOf(5), { state: 'waiting' });
    t.ok(scene.shardsOn(5) > 0);
  },
);

await t.test('the outages of a disk that comes and goes add up, until it has worked for a while', async (t) => {
  const scene = await Scene.create({ rebuildAfterMs: 3 * MINUTE_MS });
  const shards = scene.shardsOn(4);
  for (const [onlineMinutes, left] of [
    [13, shards],
    [2, shards],
    [0, 0],
  ] as const) {
    scene.pull(4);
    await scene.pass(2);
    t.equal(scene.shardsOn(4), left);
    scene.plug(4);
    await scene.pass(onlineMinutes);
  }
});

await t.test('the setting switches the rebuild off and on', async (t) => {
  const scene = await Scene.create({ rebuildAfterMs: 0 });
  scene.pull(1);
  await scene.pass(3);
  t.same(await scene.rebuildOf(1), { state: 'off' });
  t.ok(scene.shardsOn(1) > 0 && scene.voters.includes(1));
  await scene.within(scene.pool.changeSettings({ rebuildAfterMs: MINUTE_MS }));
  await scene.pass(0.5);
  t.equal(scene.shardsOn(1), 0);
  await scene.ask({ verb: 'disk-remove', disk: '1', force: false });
  t.notOk(scene.world.membership.members.some(({ number }) => number === 1));
});

for (const restarts of [false, true]) {
  await t.test(
    `a disk that returns ${restarts ? 'to a closed' : 'to an open'} pool gets its share of the data`,
    async (t) => {
      const scene = await Scene.create({ disks: 4, capacityMiB: 16 }, 40);
      scene.pull(4);
      await scene.pass(2);
      t.equal(scene.shardsOn(4), 0);
      if (restarts) await scene.world.stop();
      scene.plug(4);
      if (restarts) await scene.world.start();
      await scene.pass(3);
      t.ok(scene.shardsOn(4) > 20, `${scene.shardsOn(4)} of 120 shards`);
    },
  );
}

await t.test('a pool that has filled up while a disk was away makes that disk usable', async (t) => {
  const scene = await Scene.create({ disks: 4, capacityMiB: 16, rebuildAfterMs: 0 }, 0);
  const rebalances = (): number => scene.pool.jobs.history('rebalance').length;
  const fillWithoutDisk = async (leftBytes: number): Promise<void> => {
    scene.pull(4);
    await scene.pass(0.5);
    await scene.fill(leftBytes);
    scene.plug(4);
    await scene.pass(3);
  };
  await fillWithoutDisk(8 * MiB);
  t.equal(rebalances(), 0, 'nothing moves while the pool has room');
  await fillWithoutDisk(MiB / 2);
  t.ok((await scene.freeBytes()) > 6 * MiB);
  await scene.fill(MiB / 2);
  await scene.pass(3);
  t.equal(rebalances(), 1, 'nothing moves in a pool that is evenly full');
  scene.syncHoles();
  t.same(await scene.unreadable(), []);
});

await t.test('a write waits for the room of a disk that has just returned', async (t) => {
  const scene = await Scene.create({ disks: 4, capacityMiB: 16, rebuildAfterMs: 0 }, 0);
  scene.pull(4);
  await scene.pass(0.2);
  await scene.fill(MiB);
  scene.plug(4);
  await scene.pass(0.2);
  for (let file = 0; file < 24; file++) await scene.write();
  t.same(scene.pool.jobs.history('rebalance'), []);
  scene.syncHoles();
  t.same(await scene.unreadable(), []);
});

await t.test('a full pool is rebuilt on an empty disk of the same size', async (t) => {
  const scene = await Scene.create({ disks: 4, capacityMiB: 16, rebuildAfterMs: 0 }, 0);
  scene.pull(4);
  await scene.pass(0.2);
  await scene.fill(MiB / 2);
  scene.pull(3);
  scene.plug(4);
  // Other programs take the rest of a disk that gets no shard.
  scene.world.medium(1).capacityBytes -= MiB / 2;
  await scene.within(scene.pool.changeSettings({ rebuildAfterMs: MINUTE_MS }));
  await scene.pass(2);
  t.same(await scene.rebuildOf(3), { state: 'rebuilt' });
});

await t.test('an emptied disk is no loss for a class that fits, although a wider one does not', async (t) => {
  const scene = await Scene.create();
  await scene.ask({ verb: 'class-define', name: 'SAFE', code: '2+2' });
  scene.pull(1);
  await scene.pass(2);
  scene.pull(2);
  await scene.pass(0.3);
  const counted = await scene.within(scene.pool.contents.current({ waits: true }));
  const damaged = { endangered: 0, lost: 0, spare: new Map<number, number>() };
  const survival = new PoolSurvival(scene.pool, {
    lost: [1, 2],
    shared: [],
    counted,
    damaged,
    borrowedLack: 0,
    isDurable: true,
    isConverting: false,
  });
  const weakest = scene.pool.namespace.classes.defined.all().map((row) => survival.weakestOf(row));
  t.same(weakest, [
    { m: 1, lost: 1 },
    { m: 2, lost: 1 },
  ]);
});

await t.test('a rebuild waits for the repacker, when a write has taken its room', async (t) => {
  const scene = await Scene.create({ disks: 4, capacityMiB: 16 }, 20);
  const { pool } = scene;
  const { space } = pool.namespace;
  const roomBytes = pool.storage.roomBytes.bind(pool.storage);
  let isFull = true;
  pool.storage.roomBytes = (share) => (isFull && pool.jobs.isActive('heal') ? new Map() : roomBytes(share));
  space.reclaim = async () => {
    isFull = false;
    return true;
  };
  scene.pull(4);
  await scene.pass(1.4);
  t.same(await scene.rebuildOf(4), { state: 'rebuilt' });
});

/** Returns the room for new data on each disk, as a share of its size. */
async function roomShares(scene: Scene, disks: readonly number[]): Promise<number[]> {
  await scene.freeBytes();
  const roomBytes = scene.pool.storage.roomBytes();
  return disks.map((disk) => (roomBytes.get(disk) ?? 0) / scene.world.medium(disk).capacityBytes);
}

/** Returns the number of shards that each blob has on the given disks. */
function shardsPerBlob(scene: Scene, disks: readonly number[]): number[] {
  return locationsIn(scene.rows, 'b').map(({ shards }) => shards.filter(({ disk }) => disks.includes(disk)).length);
}

await t.test('a rebuild stops at the headroom, and goes on when there is room', async (t) => {
  const scene = await Scene.create({ disks: 5, code: { k: 2, m: 2 }, capacityMiB: 16 }, 0);
  await scene.fill(6 * MiB);
  const shards = scene.shardsOn(5);
  scene.pull(5);
  await scene.pass(3);
  t.match(await scene.rebuildOf(5), { state: 'blocked', reason: /no room left, apart from the 5 % of each disk/ });
  t.ok(scene.shardsOn(5) < shards / 2, `${scene.shardsOn(5)} of ${shards} shards are left`);
  // The log and the index grow by a little.
  for (const share of await roomShares(scene, [1, 2, 3, 4])) t.ok(share > 0.045, `${share} of a disk is free`);
  const [lastHeal] = scene.pool.jobs.history('heal');
  await scene.pass(3);
  t.equal(scene.pool.jobs.history('heal')[0], lastHeal, 'heal does not run again without more room');

  await scene.write(MiB);
  for (const name of [...scene.files.keys()].slice(0, 30)) {
    await scene.within(Promise.resolve(scene.pool.namespace.unlink(1, name)));
    scene.files.delete(name);
  }
  await scene.pass(2);
  t.same(await scene.rebuildOf(5), { state: 'rebuilt' });
  scene.syncHoles();
  t.same(await scene.unreadable(), []);
});

await t.test('concurrent rebuilds do not overshoot the headroom', async (t) => {
  const scene = await Scene.create({ disks: 4, capacityMiB: 16, rebuildAfterMs: 0 }, 20);
  const { storage } = scene.pool;
  await scene.freeBytes();
  const movable = locationsIn(scene.rows, 'b').filter(({ shards }) => shards.every(({ disk }) => disk !== 4));
  const recordBytes = bytesPerRecord(must(movable[0], 'some blobs avoid the disk').bytes, 2);
  const roomBytes = must(storage.roomBytes().get(4), 'the disk has room');
  const headroomShare = (roomBytes - 2.5 * recordBytes) / (16 * MiB);
  const rebuilds = movable.map((location) => storage.rebuild(location, [0], { targets: [4], headroomShare }));
  const outcomes = await scene.within(Promise.allSettled(rebuilds));
  t.ok(movable.length > 4);
  t.equal(outcomes.filter(({ status }) => status === 'fulfilled').length, 2);
});

await t.test('concurrent rebuilds leave half of the reserve to the repacker and the index backup', async (t) => {
  const scene = await Scene.create({ disks: 4, capacityMiB: 16, rebuildAfterMs: 0 }, 20);
  const { storage } = scene.pool;
  await scene.freeBytes();
  const movable = locationsIn(scene.rows, 'b').filter(({ shards }) => shards.every(({ disk }) => disk !== 4));
  const recordBytes = bytesPerRecord(must(movable[0], 'some blobs avoid the disk').bytes, 2);
  const roomBytes = must(storage.roomBytes().get(4), 'the disk has room') + reserveBytes(16 * MiB) / 2;
  // The room for a large index backup leaves the disk enough for two records.
  const backupBytes = roomBytes - 2.5 * recordBytes + (reserveBytes(16 * MiB) * REPACK_RESERVE_LEFT) / 2;
  storage.reserveForIndexBackup(() => backupBytes);
  const rebuilds = movable.map((location) => storage.rebuild(location, [0], { targets: [4] }));
  const outcomes = await scene.within(Promise.allSettled(rebuilds));
  t.ok(movable.length > 4);
  t.equal(outcomes.filter(({ status }) => status === 'fulfilled').length, 2);
});

await t.test('blobs without a spare shard go first, and get one shard from the headroom', async (t) => {
  const scene = await Scene.create({ disks: 6, code: { k: 2, m: 2 }, capacityMiB: 16 }, 0);
  await scene.fill(6.75 * MiB);
  const before = shardsPerBlob(scene, [5, 6]);
  scene.pull(5);
  scene.pull(6);
  await scene.pass(4);
  const after = shardsPerBlob(scene, [5, 6]);
  t.ok(before.includes(2) && before.includes(1));
  t.notOk(after.includes(2), 'every blob has a spare shard');
  const shares = await roomShares(scene, [1, 2, 3, 4]);
  t.ok(Math.min(...shares) < 0.04, `the headroom was used: ${shares.join()}`);
  t.ok(
    after.every((shards, at) => before[at] !== 2 || shards === 1),
    'none has a second one',
  );
  t.match(await scene.rebuildOf(5), { state: 'blocked', reason: /apart from the 5 %/ });
});

await t.test('the outlook promises only a rebuild that leaves the headroom, and room for other pools', async (t) => {
  const scene = await Scene.create({ disks: 4, capacityMiB: 16 }, 0);
  const obstacles = async (shared?: Map<number, string>): Promise<unknown> => {
    await scene.pass(1);
    await scene.within(scene.pool.contents.current({ waits: true }));
    return (await scene.within(scene.pool.deadDisks.outlook(shared)))?.get(4);
  };
  const emptyBytes = await scene.freeBytes();
  const shared = new Map([1, 2, 3, 4].map((disk) => [disk, `file system ${disk}`]));
  await scene.fill(0.85 * emptyBytes);
  t.same(await obstacles(shared), []);
  for (const disk of shared.keys()) {
    const medium = scene.world.medium(disk);
    medium.write(medium.create('other-pool'), 'other-pool', 0, [Buffer.alloc(9 * MiB, 1)]);
  }
  t.same(await obstacles(), []);
  t.match(await obstacles(shared), [{ lacks: 'room' }]);
  for (const disk of shared.keys()) scene.world.medium(disk).unlink('other-pool');

  await scene.fill(0.35 * emptyBytes);
  t.same(await obstacles(), []);
  // A quarter of the pool must be free for a quarter of its disks.
  await scene.fill(0.28 * emptyBytes);
  t.match(await obstacles(), [{ lacks: 'room', text: /5 % of each disk/ }]);
});

await t.test('a rebuild stops when the disks fill up meanwhile', async (t) => {
  const scene = await Scene.create({ disks: 4, capacityMiB: 16 }, 40);
  const { world } = scene;
  scene.pull(4);
  await world.time.run(() => scene.pool.jobs.isActive('heal') && scene.pool.deadDisks.hasShards, 3 * MINUTE_MS);
  await scene.within(scene.pool.jobs.request('heal', 'pause'));
  await scene.pass(0.1);
  const shards = scene.shardsOn(4);
  // Only the reserves are left, which heal could otherwise use.
  for (const disk of [1, 2, 3]) {
    while (scene.pool.storage.roomBytes().has(disk)) {
      world.medium(disk).capacityBytes -= 64 * KiB;
      await scene.within(scene.pool.storage.capacity(true));
    }
  }
  await scene.within(scene.pool.jobs.request('heal', 'resume'));
  await scene.pass(1);
  t.equal(scene.shardsOn(4), shards);
  t.match(await scene.rebuildOf(4), { state: 'blocked', reason: /room/ });
});

await t.test('a witness takes the vote if no disk can, and a dead witness passes its vote on', async (t) => {
  const scene = await Scene.create({ disks: 3, code: { k: 1, m: 1 } });
  scene.pull(3);
  await scene.pass(2);
  t.same(scene.voters, [1, 2, 4]);
  scene.plug(3);
  await scene.pass(2);
  scene.pull(4);
  await scene.pass(2);
  t.same(scene.voters, [1, 2, 3]);
});

await t.test('a witness gets its vote before a removed disk loses one', async (t) => {
  const scene = await Scene.create({ disks: 3, code: { k: 1, m: 1 } });
  const { diskSet } = scene.pool;
  const voterCounts: number[] = [];
  diskSet.onChange(() => voterCounts.push(diskSet.membership.members.filter(({ voter }) => voter).length));
  await scene.ask({ verb: 'disk-drain', disk: '3', on: true });
  await scene.pass(2);
  await scene.ask({ verb: 'disk-remove', disk: '3', force: false });
  t.same(scene.voters, [1, 2, 4]);
  t.equal(Math.min(...voterCounts), 3, 'one voter may be lost at any time');
});

await t.test('a class that fits is rebuilt within its group, although another does not fit', async (t) => {
  const scene = await Scene.create({}, 0);
  await scene.ask({ verb: 'class-group', group: 'g', disks: ['1', '2', '3'] });
  await scene.ask({ verb: 'class-define', name: 'STANDARD', code: '1+1', disks: 'g' });
  await scene.ask({ verb: 'class-define', name: 'WIDE', code: '4+1' });
  for (let file = 0; file < 4; file++) await scene.write();
  scene.pull(3);
  await scene.pass(2);
  t.same(
    [3, 4, 5].map((disk) => scene.shardsOn(disk)),
    [0, 0, 0],
  );
  t.match(await scene.rebuildOf(3), { state: 'blocked', reason: /WIDE.* needs 5 disks/ });
});

await t.test('crashes and power cuts during a rebuild lose nothing, and it goes on', async (t) => {
  const scene = await Scene.create({}, 40);
  const { world } = scene;
  scene.pull(1);
  let cuts = 0;
  while (scene.shardsOn(1) > 0) {
    const before = scene.shardsOn(1);
    t.ok(await world.time.run(() => scene.shardsOn(1) <= Math.max(0, before - 25), 3 * MINUTE_MS));
    cuts++;
    world.crash(cuts % 3 === 1);
    await world.start();
  }
  await scene.pass(1);
  t.ok(cuts > 2);
  t.same(strandedRecords(world, scene.rows), []);
  scene.pull(2);
  t.same(await scene.unreadable(), []);
});

await t.test('random histories in which disks die keep all invariants', async (t) => {
  let rebuilds = 0;
  for (let seed = 1; seed <= byTier(6, bySoak(14, 60)); seed++) {
    const history = withQuickRebuilds(historyOf(3 * seed));
    const steps = history.steps.map((step): Step =>
      step.kind === 'fault' && step.seed % 2 === 0 ? { ...step, fault: 'dies' } : step,
    );
    const { error, tally } = await run({ ...history, steps });
    t.equal(error?.message, undefined, `seed ${3 * seed}`);
    rebuilds += tally.get('a dead disk was rebuilt without a command') ?? 0;
  }
  t.ok(rebuilds > 0, `${rebuilds} rebuilds`);
});
