/**
 * Tests that drain empties disks and rebalance evens them out, that neither loses data or redundancy, and that both
 * resume after an interruption.
 */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { makeBlobId } from '../../../../src/base/data/ids.js';
import { KiB, MiB } from '../../../../src/base/limits.js';
import type { Location } from '../../../../src/base/data/location.js';
import { Collector } from '../../../../src/engine/durability/space/collector.js';
import { Drain } from '../../../../src/engine/durability/repair/drain.js';
import { JobUnfinished } from '../../../../src/engine/durability/jobs/job.js';
import { Rebalance } from '../../../../src/engine/durability/repair/rebalance.js';
import { BlobRebuilder, type RebuilderOptions } from '../../../../src/engine/durability/repair/rebuild.js';
import { countEndangered } from '../../../../src/engine/durability/survey/survey.js';
import type { PoolNamespace } from '../../../../src/engine/filesystem/pool-namespace.js';
import { checkRows } from '../../namespace/check.js';
import { O_RDWR, pattern, root, ROOT } from '../../namespace/fixture.js';
import { TestContext } from '../job-context.js';
import { DurabilityRig } from '../rig.js';

const shape = { disks: 7, k: 4, m: 2 };

/** Runs a job while the collector does its work, as in a daemon. */
async function beside<T>(rig: DurabilityRig, run: Promise<T>): Promise<T> {
  const collector = new Collector({
    namespace: rig.namespace,
    storage: rig.storage,
    clock: systemClock,
    log: () => undefined,
  });
  collector.start();
  let ended = false;
  // Every commit interval: what the collector finds has to become durable.
  const flushes = (async (): Promise<void> => {
    for (; !ended; await systemClock.sleep(100)) await rig.index.durable();
  })();
  try {
    return await run;
  } finally {
    ended = true;
    await flushes;
    await collector.stop();
  }
}

/** Bytes of records on a disk. */
const used = (rig: DurabilityRig, disk: number): number => rig.pool.backend.medium(disk).usedBytes();

t.test('a drain reads its disk in order, also the shards that an earlier drain has put there', async (test) => {
  const rig = await DurabilityRig.create(test, { ...shape, disks: 8 });
  await rig.writeMany('f', 40);
  await rig.pool.syncAll();
  rig.setState(3, 'draining');
  await beside(rig, new Drain(rig.options).run(new TestContext()));
  const offsetOf = ({ shards }: Location): number[] =>
    shards.filter(({ disk }) => disk === 4).map(({ segment, offset }) => segment * MiB + offset);
  const byBlob = [...(await rig.locations()).values()].flatMap(offsetOf);
  const sorted = [...byBlob].sort((a, b) => a - b);
  test.notSame(byBlob, sorted, 'the order of the blobs is not that of the disk');
  const read: number[] = [];
  const rebuild = rig.storage.rebuild.bind(rig.storage);
  rig.storage.rebuild = (location, ...rest) => {
    read.push(...offsetOf(location));
    return rebuild(location, ...rest);
  };
  rig.setState(4, 'draining');
  await beside(rig, new Drain(rig.options).run(new TestContext()));
  test.same(read, sorted);
});

t.test('a drained disk is empty, and every blob has all its shards', async (test) => {
  const rig = await DurabilityRig.create(test, shape);
  await rig.writeMany('f', 30);
  await rig.pool.syncAll();
  const named = must((await rig.shardsByDisk()).get(3), 'shards');
  const before = used(rig, 3);
  rig.setState(3, 'draining');
  const context = new TestContext();
  const result = await beside(rig, new Drain(rig.options).run(context));
  test.match(result, { emptyDisks: [3], movedShards: named, leftShards: 0 });
  test.equal(context.progress.doneBytes, context.progress.totalBytes);
  test.equal(context.progress.doneItems, named);
  const shards = await rig.shardsByDisk();
  test.equal(shards.get(3), undefined);
  test.equal(shards.get(0), undefined);
  test.equal(await countEndangered(rig.index, systemClock), 0, 'nothing was without protection');
  test.ok(used(rig, 3) < before / 4, `${before} → ${used(rig, 3)} bytes`);
  await checkRows(rig.index);
  rig.removeMember(3);
  rig.disks.takeOut(3);
  rig.disks.takeOut(1);
  rig.disks.takeOut(7);
  test.same(await rig.differing(), []);
});

t.test('an offline disk is drained from the others', async (test) => {
  const rig = await DurabilityRig.create(test, shape);
  await rig.writeMany('f', 10);
  rig.disks.takeOut(2);
  rig.setState(2, 'draining');
  const drain = new Drain(rig.options);
  const context = new TestContext();
  // Space on that disk cannot be freed until it returns, and the drain does not wait for that.
  test.match(await drain.run(context), { emptyDisks: [2], leftShards: 0 });
  test.same(await rig.differing(), []);
});

t.test('where no disk can take them, shards stay, and the drain says so', async (test) => {
  const rig = await DurabilityRig.create(test, { ...shape, disks: 6 });
  await rig.writeMany('f', 5);
  rig.setState(1, 'draining');
  await new Drain(rig.options).run(new TestContext()).then(
    () => test.fail('it says that it is done'),
    (error: unknown) => {
      if (!(error instanceof JobUnfinished)) throw error;
      test.match(error.message, /5 shards are still on disk 1/);
      test.match(error.result, { leftShards: 5, emptyDisks: [], movedShards: 0 });
    },
  );
  test.equal((await rig.shardsByDisk()).get(1), 5);
  test.equal(await countEndangered(rig.index, systemClock), 0, 'and are not called endangered');
  test.same(await rig.differing(), []);
});

t.test('a drain that is interrupted goes on; one that is taken back ends', async (test) => {
  const rig = await DurabilityRig.create(test, shape);
  await rig.writeMany('f', 30);
  const named = must((await rig.shardsByDisk()).get(5), 'shards');
  rig.setState(5, 'draining');
  const first = new TestContext();
  first.endAt = 12;
  await test.rejects(new Drain(rig.options).run(first), { name: 'JobEnded' });
  const left = (await rig.shardsByDisk()).get(5) ?? 0;
  test.ok(left > 0 && left < named, `${left} of ${named} are left`);
  rig.setState(5, 'active');
  test.match(await new Drain(rig.options).run(new TestContext()), { emptyDisks: [], movedShards: 0 });
  rig.setState(5, 'draining');
  test.match(await beside(rig, new Drain(rig.options).run(new TestContext())), { emptyDisks: [5], movedShards: left });
  test.same(await rig.differing(), []);
});

t.test('a drain that is taken back once it was measured has not failed', async (test) => {
  const rig = await DurabilityRig.create(test, shape);
  await rig.writeMany('f', 3);
  rig.setState(3, 'draining');
  const context = new TestContext();
  context.checkpoint = async () => {
    context.checkpoints++;
    if (context.checkpoints === 2) rig.setState(3, 'active');
  };
  test.match(await new Drain(rig.options).run(context), { emptyDisks: [], movedShards: 0, leftShards: 0 });
});

t.test('a second disk that shall go when the first is nearly done is emptied, too', async (test) => {
  const rig = await DurabilityRig.create(test, { ...shape, disks: 8 });
  await rig.writeMany('f', 10);
  rig.setState(3, 'draining');
  const context = new TestContext();
  const run = new Drain(rig.options).run(context);
  while (context.progress.message !== 'freeing space') await systemClock.yield();
  rig.setState(5, 'draining');
  test.match(await beside(rig, run), { emptyDisks: [3, 5], leftShards: 0 });
  const shards = await rig.shardsByDisk();
  test.same([shards.get(3), shards.get(5)], [undefined, undefined]);
});

t.test('what is written while a disk is drained goes elsewhere', async (test) => {
  const rig = await DurabilityRig.create(test, shape);
  await rig.writeMany('before', 20);
  rig.setState(4, 'draining');
  const run = beside(rig, new Drain(rig.options).run(new TestContext()));
  for (let file = 0; file < 10; file++) {
    await rig.write(`during${file}`, 90_000);
    await rig.remove(`before${file}`);
  }
  test.match(await run, { emptyDisks: [4], leftShards: 0 });
  test.equal((await rig.shardsByDisk()).get(4), undefined);
  test.same(await rig.differing(), []);
  await checkRows(rig.index);
});

t.test('a move that the index refuses is tried again, and counted once', async (test) => {
  const rig = await DurabilityRig.create(test, shape);
  await rig.writeMany('f', 5);
  await rig.pool.syncAll();
  const named = must((await rig.shardsByDisk()).get(3), 'shards');
  rig.setState(3, 'draining');
  let refusals = named;
  const { metadataStore, pins } = rig.namespace;
  const moved = rig.namespace.moved.bind(rig.namespace);
  const namespace: RebuilderOptions['namespace'] = {
    metadataStore,
    pins,
    moved: async (old, now) => refusals-- <= 0 && (await moved(old, now)),
  };
  const result = await beside(rig, new Drain({ ...rig.options, namespace }).run(new TestContext()));
  test.match(result, { emptyDisks: [3], movedShards: named });
});

t.test('a file that is deleted while its blob waits to be moved is no damage', async (test) => {
  const rig = await DurabilityRig.create(test, shape);
  await rig.write('f', 100 * KiB);
  const location = must([...(await rig.locations()).values()][0], 'a blob');
  const { storage } = rig;
  const rebuild = storage.rebuild.bind(storage);
  storage.rebuild = async (...of) => {
    await rig.remove('f');
    await rig.index.durable();
    await rig.collect();
    return rebuild(...of);
  };
  const rebuilder = new BlobRebuilder(rig.options);
  test.equal(await rebuilder.rebuild(location, [0]), undefined);
  await rig.collect();
  test.equal(await rig.countRecords(), 0, 'its space comes back afterwards');
  storage.rebuild = rebuild;
  test.equal(await rebuilder.rebuild(location, [0]), undefined);
  test.same([...rig.disks.counts], [], 'no disk is blamed');
  test.same(rig.pool.damage, []);
});

t.test('two jobs move shards of one blob at once: no disk gets two, and nothing is left over', async (test) => {
  const rig = await DurabilityRig.create(test, { disks: 4, k: 2, m: 1 });
  await rig.writeMany('f', 1);
  await rig.pool.syncAll();
  const location = must([...(await rig.locations()).values()][0], 'a blob');
  const others = new Set(location.shards.map(({ disk }) => disk));
  // This happens when compaction runs during a drain.
  for (const shards of [
    [0, 1],
    [2, 2],
  ]) {
    const now = must((await rig.locations()).get(location.blob), 'it stays');
    const avoid = new Set(now.shards.map(({ disk }) => disk));
    const moves = await Promise.all(
      shards.map((shard) => new BlobRebuilder(rig.options).rebuild(now, [shard], { avoid })),
    );
    test.equal(moves.filter((moved) => moved !== undefined).length, 1, 'the later one has to look again');
  }
  test.ok([...(await rig.shardsByDisk()).values()].every((shards) => shards === 1));
  await rig.index.durable();
  await rig.collect();
  test.equal(await rig.countRecords(), 3);
  rig.disks.takeOut(
    must(
      [1, 2, 3, 4].find((disk) => !others.has(disk)),
      'the disk that had none',
    ),
  );
  test.same(await rig.differing(), []);
});

/** Moves a shard to a disk that leaves before the index is updated, so that the next sync rewrites the shard. */
async function moveInVain(rig: DurabilityRig, location: Location): Promise<void> {
  const { metadataStore, pins } = rig.namespace;
  const moved: PoolNamespace['moved'] = async (old, now) => {
    rig.disks.takeOut(must(now.location.shards[0], 'it was written').disk);
    await rig.pool.syncAll();
    return rig.namespace.moved(old, now);
  };
  await new BlobRebuilder({ ...rig.options, namespace: { metadataStore, pins, moved } }).rebuild(location, [0]);
}

t.test(
  'a disk that took a shard leaves before the blob’s row names it: what replaces the shard is not freed',
  async (test) => {
    const rig = await DurabilityRig.create(test, { disks: 5, k: 2, m: 1 });
    await rig.write('f', 100 * KiB);
    await rig.pool.syncAll();
    const location = must([...(await rig.locations()).values()][0], 'a blob');
    await moveInVain(rig, location);
    await rig.index.durable();
    await rig.collect();
    const now = must((await rig.locations()).get(location.blob), 'it stays');
    test.same(await rig.storage.inspect(now, 'frames'), []);
    test.equal(await rig.countRecords(), 3, 'and nothing is left that no row names');
    test.same(await rig.differing(), []);
  },
);

t.test('the same while the blob has no row yet', async (test) => {
  const rig = await DurabilityRig.create(test, { disks: 5, k: 2, m: 1 });
  const { namespace } = rig;
  const { metadataStore } = namespace;
  const { attributes, handle } = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
  let letGo = (): void => undefined;
  // Holding the lock blocks all commits.
  const turn = metadataStore.exclusively(() => new Promise<void>((resolve) => (letGo = resolve)));
  const data = pattern(100 * KiB, 1);
  await namespace.write(attributes.ino, handle, 0, data, root);
  const flushed = namespace.flush(attributes.ino, handle);
  const blob = makeBlobId(1, 0);
  while (metadataStore.locations.expected(blob) === undefined) await systemClock.yield();
  await rig.pool.syncAll();
  await moveInVain(rig, must(metadataStore.locations.expected(blob), 'on its way').location);
  letGo();
  await turn;
  await flushed;
  await namespace.release(attributes.ino, handle);
  rig.files.set('f', data);
  await rig.index.durable();
  await rig.collect();
  test.same(await rig.storage.inspect(must((await rig.locations()).get(blob), 'it is there'), 'frames'), []);
  test.same(await rig.differing(), []);
});

t.test('a disk that joined gets its part of what was there before, by its size', async (test) => {
  const capacityBytes = [24, 24, 24, 24, 24, 24, 26].map((size) => size * MiB);
  const rig = await DurabilityRig.create(test, { ...shape, capacityBytes }, 6);
  for (let file = 0; file < 60; file++) await rig.write(`f${file}`, 400_000);
  await rig.join(7);
  test.equal((await rig.shardsByDisk()).get(7), undefined);
  const context = new TestContext();
  const result = await beside(rig, new Rebalance(rig.options).run(context));
  test.equal(result.even, true);
  const levels = result.levels.map(({ after }) => after);
  test.ok(
    Math.max(...levels) - Math.min(...levels) <= 0.05,
    `levels ${levels.map((level) => level.toFixed(3)).join(' ')}`,
  );
  const before = result.levels.map((level) => level.before);
  test.ok(Math.max(...before) - Math.min(...before) > 0.2);
  test.ok(((await rig.shardsByDisk()).get(7) ?? 0) > 40);
  const spread = [...(await rig.locations()).values()].map(
    ({ shards }) => new Set(shards.map(({ disk }) => disk)).size,
  );
  test.ok(spread.every((disks) => disks === 6));
  test.equal(await countEndangered(rig.index, systemClock), 0);
  test.same(await rig.differing(), []);
  const again = await new Rebalance(rig.options).run(new TestContext());
  test.match(again, { even: true, movedShards: 0 });
});

t.test('zones are kept, and an end comes where they leave no choice', async (test) => {
  const zones = ['a', 'a', 'a', 'b', 'b', 'b', 'c', 'c', 'c'];
  const rig = await DurabilityRig.create(test, { disks: 9, k: 4, m: 2, zones, capacityBytes: 16 * MiB }, 8);
  await rig.writeMany('f', 30);
  await rig.join(9);
  const { membership } = rig.disks;
  rig.disks.membership = {
    ...membership,
    members: membership.members.map((each) => (each.number === 9 ? { ...each, zone: 'c' } : each)),
  };
  await beside(rig, new Rebalance(rig.options).run(new TestContext()));
  for (const { shards } of (await rig.locations()).values()) {
    const counts = new Map<string, number>();
    for (const { disk } of shards) counts.set(zones[disk - 1] ?? '', (counts.get(zones[disk - 1] ?? '') ?? 0) + 1);
    if (Math.max(...counts.values()) > 2) test.fail('a zone has more than m shards of a blob');
  }
  test.same(await rig.differing(), []);
});

t.test('as many disks as shards: nothing moves, and it ends', async (test) => {
  const capacityBytes = [16, 64, 16, 16, 16, 16].map((size) => size * MiB);
  const rig = await DurabilityRig.create(test, { disks: 6, k: 4, m: 2, capacityBytes });
  for (let file = 0; file < 40; file++) await rig.write(`f${file}`, 400_000);
  test.match(await new Rebalance(rig.options).run(new TestContext()), { even: false, movedShards: 0 });
});
