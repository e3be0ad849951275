/** Concurrent small objects share a blob only on stores, and a failure of that blob fails none of them (I16). */
import t from 'tap';
import { KiB, MiB } from '../../../src/base/limits.js';
import { collect, pattern } from '../namespace/fixture.js';
import { MemoryStorage } from '../namespace/memory-storage.js';
import { OperatingError } from '../../../src/base/errors.js';
import { BucketRig } from './fixture.js';

const OBJECT_BYTES = 20 * KiB;
const contents = Array.from({ length: 10 }, (_, at) => pattern(OBJECT_BYTES, at + 1));

for (const { name, hasStores, fails, shares } of [
  { name: 'on stores', hasStores: true, fails: false, shares: true },
  { name: 'on local disks', hasStores: false, fails: false, shares: false },
  { name: 'if the shared blob fails', hasStores: true, fails: true, shares: false },
]) {
  t.test(name, async (t) => {
    const storage = Object.assign(new MemoryStorage(MiB), { hasStores });
    const store = storage.store.bind(storage);
    storage.store = async (data, ...rest) => {
      await new Promise(setImmediate);
      if (fails && data.length > OBJECT_BYTES) throw new OperatingError('EIO', 'it has failed');
      return store(data, ...rest);
    };
    const rig = await BucketRig.open(t, { storage });
    await Promise.all(contents.map((content, at) => rig.put(`${at}`, content)));
    t.equal(storage.blobs.size < contents.length, shares);
    for (const [at, content] of contents.entries()) {
      t.ok((await rig.get(`${at}`))?.equals(content), 'it outlives its neighbours');
      await rig.store.delete(rig.bucket, `${at}`);
      await collect(rig.pool);
    }
    t.equal(storage.blobs.size, 0);
  });
}
