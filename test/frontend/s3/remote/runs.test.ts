/** Parallel uploads are stored in runs, and a run that fails or is abandoned leaves nothing. */
import t, { type Test } from 'tap';
import { systemClock } from '../../../../src/base/async/clock.js';
import { OperatingError } from '../../../../src/base/errors.js';
import { KiB, MiB } from '../../../../src/base/limits.js';
import { collect } from '../../../engine/namespace/fixture.js';
import { BucketRig, owner } from '../../../engine/objects/fixture.js';
import { LinkedStore } from '../../../support/simulated/linked-store.js';

const BLOB_BYTES = 64 * KiB;
const OPTIONS = { owner, etag: 'tag', metadata: new Map<string, string>() };

/** Sends the objects "a" and "b" side by side, without their lengths. */
async function upload(t: Test, blobs: number, failingStore = -1) {
  const rig = await BucketRig.open(t, { settings: { writeBackBytesMax: 16 * MiB } });
  const link = new LinkedStore(rig.store, systemClock);
  t.teardown(() => link.kill());
  await link.remote.refresh();
  const { storage } = rig.pool;
  const store = storage.store.bind(storage);
  const order: string[] = [];
  storage.store = async (data, ...rest) => {
    order.push(String.fromCharCode(data[0] ?? 0));
    if (order.length === failingStore) throw new OperatingError('EIO', 'it has failed');
    return store(data, ...rest);
  };
  const a = await link.remote.draft(rig.bucket, 'a', undefined);
  const b = await link.remote.draft(rig.bucket, 'b', undefined);
  for (let half = 0; half < 2 * blobs; half++) {
    await a.write(Buffer.alloc(BLOB_BYTES / 2, 'a'));
    await b.write(Buffer.alloc(BLOB_BYTES / 2, 'b'));
  }
  return { rig, link, order, a, b };
}

t.test('each upload has its blobs side by side', async (t) => {
  const { rig, link, order, a, b } = await upload(t, 6);
  for (const [key, draft] of Object.entries({ a, b })) {
    await link.remote.put(rig.bucket, key, draft, OPTIONS).finally(() => draft.close());
    t.ok((await rig.get(key))?.equals(Buffer.alloc(6 * BLOB_BYTES, key)));
  }
  t.equal(order.join(''), 'aaaabbbbaabb');
});

t.test('one upload fails within its run, and the other is abandoned (I10)', async (t) => {
  const { rig, link, a, b } = await upload(t, 6, 2);
  await t.rejects(link.remote.put(rig.bucket, 'a', a, OPTIONS), { code: 'EIO' });
  await Promise.all([a.close(), b.close()]);
  await collect(rig.pool);
  t.same([rig.pool.storage.blobs.size, link.counts.uploadBytes.get('')], [0, 0]);
});
