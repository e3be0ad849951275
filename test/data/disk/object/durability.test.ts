/** Tests heal, scrub, drain and the search for stranded records on stores, alone and beside directories. */
import t, { type Test } from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { KiB, MiB } from '../../../../src/base/limits.js';
import type { Location } from '../../../../src/base/data/location.js';
import { segmentPieceKey } from '../../../../src/data/disk/object/segment-objects.js';
import { Drain } from '../../../../src/engine/durability/repair/drain.js';
import { Scrub } from '../../../../src/engine/durability/scrub/scrub.js';
import { freeStranded } from '../../../../src/engine/durability/space/orphans.js';
import { countEndangered, recordEndangered } from '../../../../src/engine/durability/survey/survey.js';
import { segmentPath } from '../../../../src/data/storage/format/segment-format.js';
import { TestContext } from '../../../engine/durability/job-context.js';
import { DurabilityRig } from '../../../engine/durability/rig.js';
import { storeBackend, type StoreBackend } from './backend.js';

type StoreRig = DurabilityRig<StoreBackend>;

/** Time goes fifty times as fast, so that a scrub hardly pauses. */
const hasty = {
  ...systemClock,
  monotonicMs: () => systemClock.monotonicMs() * 50,
  sleep: (ms: number) => systemClock.sleep(ms / 50),
};

async function rigOf(t: Test, disks: number, local: number): Promise<StoreRig> {
  const backend = await storeBackend(disks, local);
  const rig = await DurabilityRig.on(t, backend, { disks, k: 2, m: 2 });
  t.teardown(() => backend.cleanUp());
  return rig;
}

function keyOn(disk: number, { shards }: Location): string {
  const { segment, offset } = must(
    shards.find((place) => place.disk === disk),
    'a shard on this disk',
  );
  return segmentPieceKey(segmentPath(segment), offset);
}

/** The objects of a store that are records. */
const recordsOn = (rig: StoreRig, disk: number): string[] =>
  rig.pool.backend
    .store(disk)
    .keys('segments/')
    .filter((key) => !/\/0+$/.test(key));

async function giveBack(rig: StoreRig): Promise<void> {
  for (let round = 0; round < 3; round++) {
    await rig.collect();
    await rig.index.durable();
  }
}

async function checkWhole(t: Test, rig: StoreRig): Promise<void> {
  t.equal(await countEndangered(rig.index, systemClock), 0);
  t.equal((await rig.shardsByDisk()).get(0), undefined, 'no shard is missing');
  t.same(await rig.differing(), []);
  for (const store of rig.pool.backend.stores.all.values()) {
    t.same([...store.rewritten], [], 'I1: no key had two contents');
  }
}

/** Runs a scrub that leaves the repairs to a later heal, and returns the number of shards that it reported. */
async function scrub(rig: StoreRig): Promise<number> {
  const repairs = new Set<string>();
  const job = new Scrub({
    ...rig.options,
    clock: hasty,
    disks: rig.disks,
    repair: async (blob, shard) => {
      repairs.add(`${blob}/${shard}`);
      await recordEndangered(rig.index, new Map([[blob, [shard]]]));
    },
    pathsOfBlobs: async () => [],
    isRepairing: () => false,
    onStranded: () => undefined,
  });
  await job.run(new TestContext()).catch((error: unknown) => {
    if (repairs.size === 0) throw error;
  });
  return repairs.size;
}

for (const [where, local] of [
  ['stores', 0],
  ['stores and directories', 2],
] as const) {
  void t.test(`a store that fails during writes is healed, on ${where}`, async (t) => {
    const rig = await rigOf(t, 4, local);
    await rig.writeMany('before', 2);
    const store = rig.pool.backend.store(1);
    store.fault = () => 'late';
    await rig.writeMany('during', 3);
    await rig.pool.syncAll();
    t.equal(rig.disks.state(1), 'offline');
    store.fault = () => undefined;
    await rig.disks.bringBack(1);
    await rig.heal().run(new TestContext());
    store.deliverLate();
    rig.disks.takeOut(2);
    rig.disks.takeOut(3);
    t.same(await rig.differing(), [], 'I7: two others may now be lost');
    await rig.disks.bringBack(2);
    await rig.disks.bringBack(3);
    await checkWhole(t, rig);
  });

  void t.test(`scrub finds changed, shortened and lost objects, on ${where}`, async (t) => {
    const rig = await rigOf(t, 4, local);
    await rig.writeMany('small', 5);
    await rig.write('large', 3 * MiB);
    await rig.pool.syncAll();
    t.equal(await scrub(rig), 0);
    const { objects } = rig.pool.backend.store(1);
    const keys = [...(await rig.locations()).values()].map((location) => keyOn(1, location));
    const object = (index: number): Buffer => must(objects.get(keys.at(index) ?? ''), 'a record');
    object(0).fill(0x55, 20 * KiB, 21 * KiB);
    object(1).fill(0x55, 100, 120);
    objects.set(keys[2] ?? '', object(2).subarray(0, 9000));
    objects.delete(keys[3] ?? '');
    object(-1).fill(0x55, 20 * KiB, 21 * KiB);
    t.equal(await scrub(rig), 5);
    await rig.heal().run(new TestContext());
    await giveBack(rig);
    t.equal(await scrub(rig), 0);
    t.equal(recordsOn(rig, 1).length, keys.length, 'the bad objects are deleted');
    t.ok((await must(rig.disks.disk(1), 'online').list('damaged')).length > 0, 'copies are kept');
    await checkWhole(t, rig);
  });

  void t.test(`drain empties a store, on ${where}`, async (t) => {
    const rig = await rigOf(t, 5, local);
    await rig.writeMany('file', 8);
    rig.setState(2, 'draining');
    const draining = { done: false };
    const run = new Drain(rig.options).run(new TestContext()).finally(() => (draining.done = true));
    while (!draining.done) await giveBack(rig).then(() => systemClock.sleep(10));
    t.match(await run, { emptyDisks: [2], leftShards: 0 });
    t.same(recordsOn(rig, 2), []);
    await checkWhole(t, rig);
  });

  void t.test(`I10: records that late writes bring back into deleted segments are freed, on ${where}`, async (t) => {
    const rig = await rigOf(t, 4, local);
    const store = rig.pool.backend.store(1);
    store.fault = ({ kind, key }) => (kind === 'create' && !/\/0+$/.test(key) ? 'repeated' : undefined);
    await rig.writeMany('gone', 9);
    store.fault = () => undefined;
    for (const name of [...rig.files.keys()]) await rig.remove(name);
    await giveBack(rig);
    t.ok(rig.storage.leavesRecords, 'the next start must search');
    await rig.restart();
    t.same(store.keys('segments/'), []);
    await rig.writeMany('kept', 2);
    await rig.restart();
    store.deliverLate();
    t.equal(recordsOn(rig, 1).length, 11);
    t.equal(await scrub(rig), 0);
    t.same(
      rig.warnings.filter((warning) => /damag|corrupt/.test(warning)),
      [],
      'a segment without a header is no damage',
    );
    const report = await freeStranded({ ...rig.options, diskSet: rig.disks, stopped: () => false });
    t.equal(report.strandedRecords, 9);
    t.equal(store.keys('segments/').length, 3, 'a header and two records are left');
    await checkWhole(t, rig);
  });
}

void t.test('a blob costs one request on each store, and a small read one in all', async (t) => {
  const rig = await rigOf(t, 4, 0);
  await rig.pool.put(rig.pool.content(10_000));
  const stores = [...rig.pool.backend.stores.all.values()];
  const requests = (): string[] => stores.flatMap(({ calls }) => calls.splice(0)).map(({ kind }) => kind);
  requests();
  const location = await rig.pool.put(rig.pool.content(100_000));
  await rig.pool.syncAll();
  t.same(requests(), ['create', 'create', 'create', 'create']);
  await rig.pool.get(location, 20_000, 100);
  t.same(requests(), ['read']);
  await rig.storage.free(location);
  t.same(requests(), ['delete', 'delete', 'delete', 'delete']);
});
