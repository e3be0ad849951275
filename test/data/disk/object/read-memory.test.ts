/** Tests what the reads from stores share: the headers of records, and pooled buffers. */
import t, { type Test } from 'tap';
import { must } from '../../../../src/base/assert.js';
import { FRAME_BYTES } from '../../../../src/base/limits.js';
import { RECORD_HEADER_BYTES } from '../../../../src/data/storage/limits.js';
import { Rig } from '../../storage/rig.js';
import { storeBackend } from './backend.js';

const BLOB_BYTES = 64 * FRAME_BYTES;

async function start(t: Test) {
  const backend = await storeBackend(3);
  const rig = await new Rig(backend, { disks: 3, k: 2, m: 1 }).start();
  t.teardown(() => rig.cleanUp());
  return { backend, rig };
}

t.test('a further read within a record is one request, and is still verified (I6)', async (t) => {
  const { backend, rig } = await start(t);
  const data = Buffer.from(rig.content(BLOB_BYTES));
  const location = await rig.put(data);
  const store = backend.store(must(location.shards[0], 'the first shard').disk);
  const offset = 31 * FRAME_BYTES;
  const read = async () => {
    const before = store.calls.length;
    t.same(await rig.get(location, offset, 100), data.subarray(offset, offset + 100));
    return store.calls.slice(before).filter(({ kind }) => kind === 'read');
  };
  t.ok((await read()).length > 1);
  const calls = await read();
  t.equal(calls.length, 1);

  const record = must(store.objects.get(calls[0]?.key ?? ''), 'the record is an object');
  const header = Buffer.from(record.subarray(0, RECORD_HEADER_BYTES));
  record.fill(0, 0, RECORD_HEADER_BYTES);
  t.equal((await rig.storage.inspect(location, 'frames')).length, 1, 'a scrub reads the header again');
  header.copy(record);
  record.fill(0, RECORD_HEADER_BYTES + offset);
  await read();
  await rig.stop();
});

t.test('reads that overlap keep their own content', async (t) => {
  const { backend, rig } = await start(t);
  const contents = Array.from({ length: 6 }, () => rig.content(BLOB_BYTES));
  const blobs = await Promise.all(contents.map(async (data) => ({ data, location: await rig.put(data) })));
  const slow = Promise.withResolvers<void>();
  backend.store(1).fault = () => slow.promise;
  const reads: Promise<boolean>[] = [];
  for (const { data, location } of blobs) {
    reads.push(rig.get(location).then((read) => read.equals(data)));
    // The other stores answer before the next read takes its buffers.
    await new Promise(setImmediate);
  }
  slow.resolve();
  t.notOk((await Promise.all(reads)).includes(false));
  await rig.stop();
});
