/** Checks that unfinished uploads expire and free their data, on a namespace in memory. */
import t from 'tap';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { UPLOAD_IDLE_MS, Uploads } from '../../../../src/frontend/console/files/uploads.js';
import { ManualClock } from '../../../data/disk/manual-clock.js';
import { openPool } from '../../../engine/namespace/fixture.js';

async function* zeros(bytes: number): AsyncGenerator<Uint8Array> {
  yield new Uint8Array(bytes);
}

await t.test('an upload belongs to its session, and is freed when it is idle or the console stops', async (t) => {
  const { namespace, storage } = await openPool(t);
  const clock = new ManualClock();
  const uploads = new Uploads(namespace.paths, clock, seededRandom(1));
  const part = 2 * storage.blobBytesMax;
  const begin = async (): Promise<string> => {
    const id = await uploads.begin(1, { path: ['file'], bytes: 3 * part, overwrite: false });
    await uploads.write(uploads.get(1, id), 0, zeros(part));
    return id;
  };
  const id = await begin();
  t.throws(() => uploads.get(2, id), { code: 'ENOENT' });
  await clock.advance(UPLOAD_IDLE_MS - 1);
  await uploads.write(uploads.get(1, id), part, zeros(part));
  await clock.advance(UPLOAD_IDLE_MS - 1);
  t.ok(namespace.status().usedBytes > 0, 'a part renews the upload');
  await clock.advance(1);
  t.throws(() => uploads.get(1, id), { code: 'ENOENT' });
  await begin();
  await uploads.close();
  t.match(namespace.status(), { inodes: 1, usedBytes: 0, activeInodes: 0 });
});
