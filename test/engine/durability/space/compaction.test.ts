/**
 * Tests that compaction frees the space of many deleted small files, keeps the remaining files intact and touches
 * nothing else.
 */
import t from 'tap';
import { assert, must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { OperatingError } from '../../../../src/base/errors.js';
import { KiB, MiB } from '../../../../src/base/limits.js';
import { JobUnfinished } from '../../../../src/engine/durability/jobs/job.js';
import { Compact, type CompactResult } from '../../../../src/engine/durability/space/compact.js';
import { Compactor, worthEmptying } from '../../../../src/engine/durability/space/compaction.js';
import { samePlaces } from '../../../../src/data/storage/format/location-codec.js';
import { parseSegmentName } from '../../../../src/data/storage/format/segment-format.js';
import type { Test } from '../../namespace/fixture.js';
import { TestContext } from '../job-context.js';
import { DurabilityRig } from '../rig.js';

const shape = { disks: 6, k: 4, m: 2, segmentBytesMax: 1 * MiB };

const usedBytes = (rig: DurabilityRig): number[] =>
  [1, 2, 3, 4, 5, 6].map((disk) => rig.pool.backend.medium(disk).usedBytes());

async function segmentCounts(rig: DurabilityRig): Promise<number[]> {
  const counts: number[] = [];
  for (const { disk } of rig.disks.members()) {
    counts.push(((await disk?.list('segments')) ?? []).filter((name) => parseSegmentName(name) !== undefined).length);
  }
  return counts;
}

/** Lets the collector free everything that is durably unreferenced. */
async function givenBack(rig: DurabilityRig): Promise<void> {
  for (let round = 0; round < 3; round++) {
    await rig.collect();
    await rig.index.durable();
  }
}

/** Compacts until there is nothing left to move, and frees the old locations. */
async function compactAll(rig: DurabilityRig): Promise<number> {
  let records = 0;
  for (let round = 0; round < 20; round++) {
    const report = await new Compactor(rig.options).compact();
    await givenBack(rig);
    if (report.records === 0) return records;
    records += report.records;
  }
  throw new Error('it does not come to an end');
}

t.test('many files, most of them deleted: space and files come back', async (test) => {
  const rig = await DurabilityRig.create(test, shape);
  await rig.writeMany('first', 1);
  await givenBack(rig);
  const before = usedBytes(rig);
  await rig.writeMany('f', 260);
  await givenBack(rig);
  const full = usedBytes(rig);
  for (const name of [...rig.files.keys()]) {
    if (name.startsWith('f') && !/0$/.test(name) && name !== 'first0') await rig.remove(name);
  }
  await givenBack(rig);
  const punched = usedBytes(rig);
  const many = await segmentCounts(rig);
  test.ok(many.every((count) => count >= 6));
  const live = rig.files.size;
  test.ok(live >= 26 && live < 30);
  const moved = await compactAll(rig);
  test.ok(moved >= 26, `${moved} records moved`);
  const few = await segmentCounts(rig);
  test.ok(
    few.every((count, disk) => count <= 3 && count < (many[disk] ?? 0)),
    `${many.join()} segments became ${few.join()}`,
  );
  const after = usedBytes(rig);
  for (let disk = 0; disk < 6; disk++) {
    const base = must(before[disk], 'used');
    const grown = must(full[disk], 'used') - base;
    // A tenth is live; what is allocated ahead for the current segment comes on top.
    test.ok(
      must(after[disk], 'used') - base < grown / 4 + MiB,
      `disk ${disk + 1}: ${after[disk]} after ${full[disk]}, ${punched[disk]}`,
    );
  }
  test.same(await rig.differing(), []);
  for (const disk of [2, 5]) rig.disks.takeOut(disk);
  test.same(await rig.differing(), [], 'whole, not just readable');
});

t.test(
  'disks that can free only whole files: what was deleted right before a stop comes back in the next life',
  async (test) => {
    const rig = await DurabilityRig.create(test, {
      disks: 3,
      k: 2,
      m: 1,
      segmentBytesMax: 64 * MiB,
      capacityBytes: 1024 * MiB,
    });
    for (const disk of [1, 2, 3]) rig.pool.backend.medium(disk).wholeFiles = true;
    for (let file = 0; file < 10; file++) await rig.write(`f${file}`, 4 * MiB);
    await givenBack(rig);
    for (let file = 1; file < 10; file++) await rig.remove(`f${file}`);
    await givenBack(rig);
    await rig.restart();
    test.equal(await compactAll(rig), 0, 'nobody has looked yet');
    await rig.heal().run(new TestContext());
    test.ok((await compactAll(rig)) > 0);
    const used = [1, 2, 3].map((disk) => rig.pool.backend.medium(disk).usedBytes());
    test.ok(
      used.every((bytes) => bytes < 8 * MiB),
      `${used.join()} bytes for 4 MiB`,
    );
    test.same(await rig.differing(), []);
  },
);

/**
 * Returns a pool without hole punching in which a tenth of the files is left, and whose first file cannot be moved
 * until it is mended.
 */
async function withStuckSegment(test: Test): Promise<{ rig: DurabilityRig; mend: () => void }> {
  const rig = await DurabilityRig.create(test, { disks: 3, k: 2, m: 1, segmentBytesMax: 2 * MiB });
  for (const disk of [1, 2, 3]) rig.pool.backend.medium(disk).wholeFiles = true;
  for (let file = 0; file < 40; file++) await rig.write(`f${file}`, 400 * KiB);
  await givenBack(rig);
  for (let file = 0; file < 40; file++) {
    if (file % 10 !== 0) await rig.remove(`f${file}`);
  }
  await givenBack(rig);
  const [stuck] = (await rig.locations()).keys();
  const rebuild = rig.storage.rebuild.bind(rig.storage);
  rig.storage.rebuild = async (location, shards, options) => {
    if (location.blob === stuck) throw new OperatingError('EIO', 'too few good shards');
    return rebuild(location, shards, options);
  };
  const mend = (): void => {
    rig.storage.rebuild = rebuild;
  };
  return { rig, mend };
}

t.test('a blob that cannot be moved does not hold up the other segments', async (test) => {
  const { rig } = await withStuckSegment(test);
  const before = await rig.locations();
  await test.rejects(new Compactor(rig.options).compact(), /too few good shards/);
  const moved = [...(await rig.locations()).values()].filter(
    (now) => !samePlaces(now, must(before.get(now.blob), 'the blob')),
  );
  test.ok(moved.length >= 2, `${moved.length} blobs have moved`);
});

t.test('compact reports the segments that it has freed, and fails while one is left', async (test) => {
  const { rig, mend } = await withStuckSegment(test);
  rig.namespace.space.reclaimer = () => givenBack(rig).then(() => true);
  const compactor = new Compactor(rig.options);
  const compact = new Compact({
    namespace: rig.namespace,
    clock: systemClock,
    compactor,
    renewal: { failure: undefined },
  });
  const failure = await compact.run(new TestContext()).catch((thrown: unknown) => thrown);
  assert(failure instanceof JobUnfinished, 'the job is unfinished');
  test.match(failure.message, /could not be reclaimed: a segment could not be compacted: too few good shards/);
  const { freedBytes, leftBytes } = failure.result as CompactResult;
  test.ok(freedBytes > 4 * MiB && leftBytes > 2 * MiB, `${freedBytes} bytes are freed, and ${leftBytes} are left`);
  mend();
  test.match(await compact.run(new TestContext()), { leftBytes: 0 });
  test.same(await rig.differing(), []);
});

t.test('a record stays on its disk, so that the disks stay equally full', async (test) => {
  const rig = await DurabilityRig.create(test, { disks: 6, k: 2, m: 1, segmentBytesMax: 1 * MiB });
  await rig.writeMany('f', 260);
  for (const name of [...rig.files.keys()]) {
    if (!name.endsWith('0')) await rig.remove(name);
  }
  await givenBack(rig);
  const disksOfShards = async (): Promise<number[]> =>
    [...(await rig.locations()).values()].flatMap(({ shards }) => shards.map(({ disk }) => disk));
  const before = await disksOfShards();
  test.ok((await compactAll(rig)) >= 26);
  test.same(await disksOfShards(), before);
});

t.test('records that no row names stay where they are', async (test) => {
  const rig = await DurabilityRig.create(test, shape);
  await rig.writeMany('f', 60);
  const orphan = await rig.storage.store(Buffer.alloc(100_000, 7));
  await rig.writeMany('g', 60);
  for (const name of [...rig.files.keys()]) await rig.remove(name);
  await givenBack(rig);
  test.equal(await compactAll(rig), 0);
  const out = Buffer.alloc(100_000);
  await rig.storage.read(orphan.location, 0, out);
  test.ok(out.equals(Buffer.alloc(100_000, 7)));
});

t.test('which segments are worth it', async (test) => {
  const use = (
    segment: number,
    bytes: number,
    liveBytes: number,
    liveRecords = 3,
  ): Parameters<typeof worthEmptying>[0][number] => ({
    disk: 1,
    segment,
    bytes,
    liveBytes,
    liveRecords,
    deadBytes: 0,
  });
  const full = use(1, 1024 * MiB, 1000 * MiB);
  const half = use(2, 1024 * MiB, 500 * MiB);
  const sparse = { ...use(3, 1024 * MiB, 200 * MiB), deadBytes: 824 * MiB };
  const sparser = use(4, 1024 * MiB, 60 * MiB);
  test.same(worthEmptying([full, half, sparse, sparser, use(5, 1024 * MiB, 0, 0)]), [sparser, sparse]);
  test.same(worthEmptying([use(3, 1024 * MiB, 200 * MiB)]), [], 'holes have returned the space already');
  const small = Array.from({ length: 65 }, (_, index) => use(10 + index, 4 * MiB, 3 * MiB - index));
  test.same(worthEmptying(small.slice(0, 64)), [], 'a few small ones do no harm');
  test.equal(worthEmptying(small).length, 33);
});
