/** Tests the dedup job on real disks, and when the setting starts it. */
import { randomBytes } from 'node:crypto';
import { readdir, readFile as readFromDisk, rename } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { tableRange, TABLES } from '../../../src/metadata/index/schema/tables.js';
import { DedupStarter, DEDUP_IDLE_MS, DEDUP_OVERDUE_MS } from '../../../src/pool/jobs/dedup-starter.js';
import { JobRunner } from '../../../src/pool/jobs/jobs.js';
import type { Pool } from '../../../src/pool/pool.js';
import { ManualClock, settle } from '../../data/disk/manual-clock.js';
import { dedup, savedBytes } from '../../engine/rewriting/dedup/fixture.js';
import * as memory from '../../engine/namespace/fixture.js';
import { until } from '../../support/pool.js';
import { PoolRig, readFile, writeFile } from '../pool-rig.js';

const data = randomBytes(2 * MiB);

async function outcome({ jobs }: Pool): Promise<unknown> {
  await until('the job ends', async () => !jobs.isActive('dedup'));
  return jobs.status('dedup');
}

const run = (pool: Pool): Promise<unknown> => pool.jobs.start('dedup').then(() => outcome(pool));

async function withCopies(rig: PoolRig): Promise<Pool> {
  const pool = await rig.open();
  for (const name of 'abc') await writeFile(pool, name, data);
  return pool;
}

for (const encrypt of [false, true]) {
  t.test(
    `the hashes are on the disks, and ${encrypt ? 'unreadable in an encrypted' : 'readable in a plain'} pool`,
    async (t) => {
      const rig = await PoolRig.create(t, 6, { encrypt });
      const pool = await withCopies(rig);
      t.match(await run(pool), { state: 'done', result: { readBytes: 6 * MiB, leftBytes: 0 } });
      const hashes = (await pool.index.scan(tableRange(TABLES.chunkHash, 10))).map(({ key }) => key.subarray(-7));
      await rig.close(pool);
      let isReadable = false;
      for (const entry of await readdir(rig.root, { recursive: true, withFileTypes: true })) {
        const bytes = entry.isFile() ? await readFromDisk(join(entry.parentPath, entry.name)) : undefined;
        isReadable ||= hashes.some((hash) => bytes?.includes(hash) === true);
      }
      t.same([hashes.length, isReadable], [2, !encrypt]);
    },
  );
}

t.test('a throttled run resumes after a restart, and waits for two missing disks', async (t) => {
  const rig = await PoolRig.create(t);
  let pool = await withCopies(rig);
  await pool.jobs.start('dedup', { rate: 1 });
  await until('one blob is done', async () => pool.jobs.status('dedup').doneBytes > 0);
  await t.rejects(pool.jobs.start('dedup', { dryRun: true }), { code: 'EBUSY' });
  await rig.close(pool);
  const missing = rig.disks(2);
  for (const disk of missing) await rename(disk, `${disk}.away`);
  pool = await rig.open();
  t.match(await outcome(pool), {
    message: /missing disks/,
    result: { readBytes: 2 * MiB, freedBytes: 0, leftBytes: 4 * MiB },
  });
  await rig.close(pool);
  for (const disk of missing) await rename(`${disk}.away`, disk);
  pool = await rig.open();
  t.match(await run(pool), { state: 'done', result: { readBytes: 4 * MiB, freedBytes: 4 * MiB, savedBytes: 4 * MiB } });
  t.ok(data.equals(await readFile(pool, 'c')));
});

t.test('a compressed copy replaces an older one that is not compressed', async (t) => {
  const pool = await (await PoolRig.create(t)).open();
  const text = Buffer.from(data.toString('hex'));
  await writeFile(pool, 'plain', text);
  await pool.changeSettings({ compressionLevel: 3 });
  await writeFile(pool, 'compressed', text);
  for (const dryRun of [true, false]) {
    await pool.jobs.start('dedup', { dryRun });
    t.match(await outcome(pool), { state: 'done', result: { freedBytes: text.length, leftBytes: 0 } });
  }
  t.match(await run(pool), { result: { readBytes: 0 } });
  t.ok(text.equals(await readFile(pool, 'plain')));
});

t.test('the setting starts a run for new data, in idle time or after an hour', async (t) => {
  const pool = await memory.openPool(t);
  const { index, namespace } = pool;
  const clock = new ManualClock();
  const settings = { dedup: false };
  const log = (): void => undefined;
  const jobs = new JobRunner({ index, clock, log, readOnly: false });
  let runs = 0;
  jobs.register({
    kind: 'dedup',
    priority: 0,
    run: async () => ({ ...(await dedup(pool)), savedBytes: await savedBytes(pool), leftBytes: 0, runs: ++runs }),
  });
  const starter = new DedupStarter({
    ...pool,
    jobs,
    settings: () => settings,
    clock,
    tasks: namespace.tasks.group({ clock, log }),
  });
  t.teardown(() => starter.task.stop());
  starter.task.start();
  const runsAfter = async (rounds: number, work?: () => Promise<unknown>): Promise<number> => {
    for (let round = 0; round < rounds; round++) {
      await work?.();
      await clock.advance(DEDUP_IDLE_MS);
      do await settle();
      while (jobs.isActive('dedup'));
      // The count has measured real time, which must not lengthen the pauses on a slow machine.
      namespace.dedup.countMs = 0;
    }
    return runs;
  };
  const write = (name: string): Promise<unknown> =>
    memory.writeFile(namespace, memory.ROOT, name, data.subarray(0, 10_000));
  const change = async (): Promise<unknown> => namespace.setattr(memory.ROOT, { uid: index.headPosition }, memory.root);

  for (const name of 'ab') await write(name);
  t.equal(await runsAfter(10), 0, 'it is off');
  settings.dedup = true;
  t.equal(await runsAfter(10, change), 0, 'the pool is busy');
  t.equal(await runsAfter(20), 1, 'one run suffices');
  await write('c');
  t.equal(await runsAfter(DEDUP_OVERDUE_MS / DEDUP_IDLE_MS + 1, change), 2);
  t.match(await namespace.dedup.saving(), { savedBytes: 20_000 });
  settings.dedup = false;
  await namespace.unlink(memory.ROOT, 'a');
  await memory.collect(pool);
  t.same(
    [await runsAfter(20), (await namespace.dedup.saving())?.savedBytes],
    [2, 10_000],
    'the saving follows deletions',
  );
});
