/** A store that cannot read many of its objects stays online, and one scrub rebuilds them from the others (I16). */
import { randomBytes } from 'node:crypto';
import { open, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { KiB, MiB } from '../../../src/base/limits.js';
import { BUCKET, environmentIn, TestStore } from '../../data/disk/s3/test-store.js';
import { StorePool } from '../../e2e/stores/store-pool.js';
import { mainProgram } from '../../support/pool.js';
import { run } from '../../support/run.js';

/** Returns a function that overwrites a few bytes after each such distance. */
const rotEvery = (distance: number) => async (path: string) => {
  const file = await open(path, 'r+');
  const { size } = await file.stat();
  for (let at = distance; at < size; at += distance) await file.write(randomBytes(64), 0, 64, at);
  await file.close();
};

const DAMAGES = {
  'the damage lies within large objects': rotEvery(3 * MiB),
  'all records are damaged': rotEvery(4 * KiB),
  'the segment files are deleted': (path: string) => rm(path),
};

const sound = await TestStore.create(t);
const weak = await TestStore.create(t);
const rig = await StorePool.prepare(t, sound, 'tank');
await rig.run('init', '--fewer-index-copies', '--disk', sound.address('tank'), weak.address('tank'));
await rig.pool.mount();
await rig.write('large', 12 * MiB);
for (let count = 0; count < 70; count++) await rig.write(`small-${count}`, 80 * KiB);
await rig.run('index backup');

/** Returns requests that write them again. They hold the superblock, without which a store must be replaced. */
async function readCatalogs(): Promise<PutObjectCommand[]> {
  const keys = [...(await weak.objects('tank/')).keys()].filter((key) => key.includes('catalog'));
  const read = (Key: string) =>
    weak.withClient(async (client) => {
      const { Body } = await client.send(new GetObjectCommand({ Bucket: BUCKET, Key }));
      return new PutObjectCommand({ Bucket: BUCKET, Key, Body: (await Body?.transformToByteArray()) ?? '' });
    });
  return Promise.all(keys.map(read));
}

for (const [name, damage] of Object.entries(DAMAGES)) {
  await t.test(name, { bail: true }, async (t) => {
    await rig.pool.unmount();
    const catalogs = await readCatalogs();
    await run(process.execPath, [mainProgram, 'stop', 'store'], { env: environmentIn(weak.folder) });
    const folder = join(weak.folder, 'disk', 'segments');
    for (const segment of await readdir(folder)) await damage(join(folder, segment));
    await weak.start();
    for (const catalog of catalogs) await weak.withClient((client) => client.send(catalog));
    await rig.pool.mount();

    const { stdout, stderr } = await rig.pool.ostraka(['scrub', 'tank', '--watch'], { mayFail: true });
    t.notMatch(stdout + stderr, /skipped|offline|No record is damaged/);
    await rig.healthy();
    t.match(await rig.run('scrub', '--watch'), /No record is damaged/);
    t.same(await rig.damagedFiles(), []);
  });
}
