/** A read that checks an Ostraka store finds damage, although the store has just served the same bytes (I15). */
import { randomBytes } from 'node:crypto';
import { open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { KiB, MiB } from '../../../../src/base/limits.js';
import { connectS3 } from '../../../../src/data/disk/s3/connect.js';
import { mainProgram } from '../../../support/pool.js';
import { run } from '../../../support/run.js';
import { environmentIn, TestStore } from './test-store.js';

/** A worker keeps the first object itself, and the read cache holds the others as part of a pack and as a unit. */
const SIZES = [60 * KiB, 200 * KiB, 3 * MiB];

async function overwriteRecords(store: TestStore) {
  const folder = join(store.folder, 'disk', 'segments');
  for (const name of await readdir(folder)) {
    const file = await open(join(folder, name), 'r+');
    const { size } = await file.stat();
    await file.write(randomBytes(size - 4 * KiB), 0, size - 4 * KiB, 4 * KiB);
    await file.close();
  }
}

await t.test('an object that was just read is reported as damaged', async (t) => {
  const store = await TestStore.create(t);
  const client = await connectS3(store.address('tank'), 100_000);
  t.teardown(() => client.close());
  const objects = SIZES.map((bytes) => ({ key: `${bytes}`, content: randomBytes(bytes) }));
  for (const { key, content } of objects) await client.create(key, [content]);
  // A clean stop moves small objects from the index into packs.
  await run(process.execPath, [mainProgram, 'stop', 'store'], { env: environmentIn(store.folder) });
  await store.start();

  for (const { key, content } of objects) {
    t.ok(content.equals(await client.read(key)), `${key} is read from the disk`);
    const middle = await client.read(key, { offset: 5000, bytes: 9000 });
    t.ok(middle.equals(content.subarray(5000, 14_000)), 'and so is a range');
  }
  // A pack is cached when it is read for the second time.
  for (const { key, content } of [...objects, ...objects]) {
    await client.read(key, { offset: 0, bytes: content.length, allowsCache: true });
  }

  await overwriteRecords(store);
  for (const { key } of objects) await t.rejects(client.read(key), { code: 'EBADMSG' }, `${key} is damaged`);
});
