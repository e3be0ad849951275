/**
 * Kills the daemon and cuts the power several times during one run of deduplication. The run must resume by itself,
 * change no file and no snapshot, and free the space of the duplicates on the disks (I4, I10).
 */
import { mkdir, readdir, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { ControlClient } from '../../../src/admin/socket/control-client.js';
import { must } from '../../../src/base/assert.js';
import { MiB } from '../../../src/base/limits.js';
import type { JobOptions } from '../../../src/engine/durability/jobs/job.js';
import type { JobStatus } from '../../../src/engine/durability/jobs/progress.js';
import type { JobAction } from '../../../src/pool/jobs/jobs.js';
import { SEGMENT_DIRECTORY } from '../../../src/data/storage/format/segment-format.js';
import { TestPool, until } from '../../support/pool.js';
import { describeTree, differences } from '../../support/tree.js';
import { partlyCompressible } from './mixed-pool.js';

const COPIES = 8;
const CRASHES = 4;
/**
 * At this rate the job examines one blob after each start and then waits, so it cannot end while the test does
 * something else.
 */
const WAITING_RATE = 1;
const WORKING_RATE = 4 * MiB;

async function dedup({ root, name }: TestPool, action: JobAction, options: JobOptions = {}): Promise<JobStatus> {
  const client = must(await ControlClient.connect(join(root, 'run', `${name}.sock`)), 'the daemon runs');
  return (await client.request({ verb: 'job', kind: 'dedup', action, options }).finally(() => client.close())).job;
}

/** The pool is closed meanwhile, because open segments are preallocated. */
async function segmentBytes(pool: TestPool): Promise<number> {
  await pool.unmount();
  let bytes = 0;
  for (const folder of pool.disks.map((disk) => join(disk, SEGMENT_DIRECTORY))) {
    for (const name of await readdir(folder, { recursive: true })) {
      bytes += (await stat(join(folder, name))).blocks * 512;
    }
  }
  await pool.mount();
  return bytes;
}

/** Each copy has some unique data, which the job must write again. Returns the size of a copy. */
async function writeCopies(pool: TestPool): Promise<number> {
  const sizes = [9 * MiB + 1, 3 * MiB, 2 * MiB + 5, ...Array.from({ length: 60 }, (_, at) => 1000 + 700 * at)];
  const files = sizes.map(partlyCompressible);
  for (let copy = 0; copy < COPIES; copy++) {
    const folder = pool.at('tree', String(copy));
    await mkdir(folder, { recursive: true });
    for (const [at, data] of files.entries()) {
      await writeFile(join(folder, String(at)), at % 10 === 1 ? Buffer.concat([data, partlyCompressible(5000)]) : data);
    }
  }
  return sizes.reduce((sum, size) => sum + size);
}

t.test('deduplication of an encrypted, compressed pool survives kills and power cuts', async (t) => {
  const pool = await TestPool.create(t, { loopBytes: 400 * MiB, encrypt: true });
  await pool.mount();
  await pool.ostraka(['settings', pool.name, 'compression=zstd:1']);
  const copyBytes = await writeCopies(pool);
  await pool.ostraka(['snapshot', 'create', pool.name, 'first']);
  const trees = new Map([[pool.at('.ostraka/snapshots/first/tree'), await describeTree(pool.at('tree'))]]);
  await rm(pool.at('tree/1'), { recursive: true });
  trees.set(pool.at('tree'), await describeTree(pool.at('tree')));
  const before = await segmentBytes(pool);

  const { startedAt } = await dedup(pool, 'start', { rate: WAITING_RATE });
  await pool.ostraka(['sync', pool.name]);
  for (let crash = 1; crash <= CRASHES; crash++) {
    const { doneBytes: from } = await dedup(pool, 'start', { rate: WORKING_RATE });
    // The first copy has no duplicates.
    const hasAdvanced = async (): Promise<boolean> => {
      const { doneBytes } = await dedup(pool, 'status');
      return doneBytes > Math.max(from, copyBytes);
    };
    await until('the job advances', hasAdvanced, 120_000, 10);
    await dedup(pool, 'start', { rate: WAITING_RATE });
    await (crash % 2 === 0 ? pool.cutPower() : pool.kill9());
    await pool.mount();
    t.has(await dedup(pool, 'status'), { startedAt, finishedAt: null }, `crash ${crash}: the run has resumed`);
  }

  await dedup(pool, 'start', { rate: 1000 * MiB });
  await until('the job ends', async () => (await dedup(pool, 'status')).finishedAt !== null, 120_000);
  t.has(await dedup(pool, 'status'), { startedAt, state: 'done', result: { leftBytes: 0 } });
  const after = await segmentBytes(pool);
  t.ok(after < (1.3 * before) / COPIES, `the segments have shrunk from ${before} to ${after} bytes`);
  for (const [path, want] of trees) t.same(differences(want, await describeTree(path)), [], path);
  await t.resolves(pool.ostraka(['check', pool.name, '--data']), 'check finds nothing');
});
