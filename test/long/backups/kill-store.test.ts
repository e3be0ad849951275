/** Kills the daemon and MinIO during a backup to a store. */
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { PACK_BYTES } from '../../../src/replication/limits.js';
import { describeTree, randomFile } from '../../support/tree.js';
import { COPY, Pair, reaches, skip, writeMany } from './rig.js';

/** The first checkpoint follows one pack. The rest must take long enough for the kill. */
const FILE_BYTES = 72 * MiB;

void t.test('a backup to a store survives kill -9', { skip }, async (t) => {
  const pair = await Pair.create(t, 'store');
  const { source, store } = pair;
  const lastRecord = async (): Promise<number> =>
    Math.max(...[...(await store.objects(`${COPY}/log/`)).keys()].map((key) => Number(key.slice(-10))));
  await writeMany(source.at('many'), 100, 'text');
  await pair.run();
  const victims = {
    'the daemon': { kill: () => source.kill9(), start: () => source.mount() },
    MinIO: { kill: () => store.kill(), start: () => store.start() },
  };
  let files = 0;
  for (const [name, victim] of Object.entries(victims))
    await t.test(`${name}, after the run has begun and after a checkpoint`, async (t) => {
      const old = await describeTree(source.mountpoint);
      await randomFile(source.at(`large${++files}`), FILE_BYTES);
      await pair.define('--limit', '12M');
      // A run writes one record at its beginning, and one for each checkpoint.
      for (const records of [1, 2]) {
        const wanted = (await lastRecord()) + records;
        const running = pair.attempt();
        t.ok(await reaches(running, async () => (await lastRecord()) >= wanted));
        await victim.kill();
        const { code, stderr } = await running;
        t.comment(stderr);
        t.not(code, 0);
        await victim.start();
      }
      await pair.hasCopy(t, old);
      await pair.define();
      const { resumed, sent_bytes: sent } = await pair.run();
      t.ok(resumed && sent < FILE_BYTES - 0.9 * PACK_BYTES, `the next run sends only ${sent} bytes`);
      const stored = await pair.storedBytes();
      t.ok(stored < files * FILE_BYTES + 8 * MiB, `the store holds only ${stored} bytes`);
    });
  await pair.hasCopy(t);
  await pair.leavesNothing(t);
});
