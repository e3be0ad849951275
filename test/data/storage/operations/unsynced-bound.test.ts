/** Tests when stores start a sync by themselves, and when they wait for one. */
import t from 'tap';
import { MiB } from '../../../../src/base/limits.js';
import { UNSYNCED_BYTES_MAX } from '../../../../src/data/storage/create-storage.js';
import { simulatedRig } from '../rig.js';

const shape = { disks: 4, k: 1, m: 3, capacityBytes: 512 * MiB, segmentBytesMax: 512 * MiB };
const data = Buffer.alloc(8 * MiB, 'content');
const BLOBS_IN_BOUND = UNSYNCED_BYTES_MAX / (shape.disks * data.length);

/** Returns a rig whose syncs hang until `release` is called. */
async function withHeldSyncs(bypassesCache: boolean) {
  const rig = await simulatedRig(shape);
  const { stripeIo, machine } = rig.backend;
  const store = stripeIo.store.bind(stripeIo);
  stripeIo.store = (geometry, content, records, ...rest) => {
    for (const { file } of records) Object.assign(file, { bypassesCache });
    return store(geometry, content, records, ...rest);
  };
  const held: (() => void)[] = [];
  machine.schedule = (operation, run) => {
    if (operation.kind === 'sync') held.push(run);
    else queueMicrotask(run);
  };
  const release = (): void => {
    machine.schedule = (_operation, run) => queueMicrotask(run);
    for (const run of held) run();
  };
  const stream = async (blobs: number): Promise<void> => {
    for (let blob = 0; blob < blobs; blob++) await rig.storage.store(data, true);
  };
  return { rig, held, release, stream };
}

t.test('cached records start a sync at half of the bound, and wait for it at the bound', async (t) => {
  const { rig, held, release, stream } = await withHeldSyncs(false);
  await stream(BLOBS_IN_BOUND / 2);
  t.equal(held.length, 0);
  await stream(BLOBS_IN_BOUND / 2);
  t.equal(held.length, shape.disks, 'one sync runs beside the stores');
  let isStored = false;
  const storing = stream(1).then(() => (isStored = true));
  for (let turn = 0; turn < 20; turn++) await rig.clock.yield();
  t.notOk(isStored);
  release();
  await storing;
});

t.test('as many records that bypass the cache need no sync', async (t) => {
  const { held, stream } = await withHeldSyncs(true);
  await stream(BLOBS_IN_BOUND + 1);
  t.equal(held.length, 0);
});
