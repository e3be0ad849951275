/** Kills the daemon and MinIO during a backup to a store. */
import { basename } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { PACK_BYTES } from '../../../src/copies/backup/limits.js';
import { describeTree, randomFile } from '../../support/tree.js';
import { copiesOf, COPY, Pair, reaches, skip, writeMany } from './rig.js';

/** The first checkpoint follows one pack. The rest must take long enough for the kill. */
const FILE_BYTES = 72 * MiB;

void t.test('a backup to a store survives kill -9', { skip }, async (t) => {
  const pair = await Pair.create(t, 'store');
  const { source, store } = pair;
  const lastRecord = async (): Promise<number> =>
    Math.max(...[...(await store.objects(`${COPY}/log/`)).keys()].map((key) => parseInt(basename(key), 10)));
  await writeMany(source.at('many'), 100, 'text');
  await pair.run();
  await t.test('the daemon, after the run has begun and after a checkpoint', async (t) => {
    const old = await describeTree(source.mountpoint);
    await randomFile(source.at('large'), FILE_BYTES);
    await pair.define('--limit', '12M');
    // A run writes one record at its beginning, and one for each checkpoint.
    for (const records of [1, 2]) {
      const wanted = (await lastRecord()) + records;
      const running = pair.attempt();
      t.ok(await reaches(running, async () => (await lastRecord()) >= wanted));
      await source.kill9();
      const { code, stderr } = await running;
      t.comment(stderr);
      t.not(code, 0);
      await source.mount();
    }
    await pair.hasCopy(t, old);
    await pair.define();
    const { resumed, sent_bytes: sent } = await pair.run();
    t.ok(resumed && sent < 1.05 * FILE_BYTES - 0.9 * PACK_BYTES, `the next run sends only ${sent} bytes`);
    const stored = await pair.storedBytes();
    t.ok(stored < 1.05 * FILE_BYTES + 8 * MiB, `the store holds only ${stored} bytes`);
  });
  await t.test('MinIO, whose restart the run outlasts', async (t) => {
    await randomFile(source.at('later'), FILE_BYTES);
    await pair.define('--limit', '12M');
    const wanted = (await lastRecord()) + 2;
    const running = pair.attempt();
    t.ok(await reaches(running, async () => (await lastRecord()) >= wanted));
    await store.kill();
    t.ok(await reaches(running, async () => (await copiesOf(source)).backups[0]?.running?.retrying !== undefined));
    await store.start();
    t.match(await running, { code: 0 });
    await pair.define();
  });
  await pair.hasCopy(t);
  await pair.leavesNothing(t);
});
