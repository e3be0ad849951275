/**
 * Tests that all descriptors and mappings of one file agree, wherever the file system might treat them differently, and
 * that a new mount has what was synced. test/long/kernel/ runs this file on older kernels. OSTRAKA_SEED sets the first
 * seed, and OSTRAKA_FILES the number of files in each case.
 */
import { GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { randomInt } from 'node:crypto';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import t, { type Test } from 'tap';
import { seededRandom } from '../../src/base/async/clock.js';
import { MiB } from '../../src/base/limits.js';
import { TestPool } from '../support/pool.js';
import { run } from '../support/run.js';
import { S3Pool } from '../support/s3-pool.js';
import { byTier } from '../support/tier.js';
import { SHARED_FILE_BYTES_MAX, SharedFile, type SharedFileTarget } from './shared-file.js';
import { buildAgent, cannotRun } from './targets.js';

const STEPS = 400;
const DISK_BYTES = 48 * MiB;
const files = Number(process.env.OSTRAKA_FILES ?? byTier(3, 10));
const firstSeed = Number(process.env.OSTRAKA_SEED ?? randomInt(1_000_000));
const seeds = Array.from({ length: files }, (_, index) => firstSeed + index);
const skip = await cannotRun();
const agent = skip === false ? await buildAgent(t) : '';

/** No byte is zero, so that a hole cannot pass for data. */
const random = seededRandom(1);
const content = Buffer.from(Array.from({ length: SHARED_FILE_BYTES_MAX }, () => 1 + random.below(255)));

/** Prepares for one file, which is the only one in `folder`. */
type Preparation = (folder: string) => Promise<Partial<SharedFileTarget>>;

/** Returns the number of failures. */
async function exercise(t: Test, pool: TestPool, prepare: Preparation): Promise<number> {
  const original = { path: pool.at('original'), content };
  await writeFile(original.path, content);
  const pathOf = (seed: number): string => pool.at(`files/${seed}/file`);
  for (const seed of seeds) {
    await mkdir(pool.at(`files/${seed}`), { recursive: true });
    await writeFile(pathOf(seed), '');
  }

  const synced = new Map<number, Buffer>();
  let failures = 0;
  for (const seed of seeds) {
    const target = { agent, original, ...(await prepare(`files/${seed}`)) };
    const file = new SharedFile(target, pathOf(seed), seededRandom(seed));
    try {
      synced.set(seed, await file.run(STEPS));
    } catch (error) {
      t.comment(String(error));
      t.fail(`OSTRAKA_SEED=${seed}`);
    }
    failures += file.failures;
  }

  // On such small disks the index can use up the reserve for mappings. The first command after that reports the loss.
  if (failures > 0) await pool.ostraka(['sync', pool.name], { mayFail: true });
  await pool.remount();
  for (const [seed, wanted] of synced) {
    t.ok(wanted.equals(await readFile(pathOf(seed))), `OSTRAKA_SEED=${seed}: a new mount has what was synced`);
  }
  await pool.unmount();
  return failures;
}

t.test('with room', { skip }, async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  await pool.mount();
  await exercise(t, pool, async () => ({}));
});

t.test('with S3 reading and replacing the file', { skip }, async (t) => {
  const { pool, client } = await S3Pool.create(t, { disks: 3 });
  await mkdir(pool.at('files'));
  await pool.ostraka(['bucket', 'create', pool.name, 'files', '--path', pool.at('files'), '--uid', '0', '--gid', '0']);
  await exercise(t, pool, async (folder) => {
    const key = { Bucket: 'files', Key: `${folder.slice('files/'.length)}/file` };
    const get = async (): Promise<Buffer> => {
      const { Body } = await client.send(new GetObjectCommand(key));
      return Buffer.from((await Body?.transformToByteArray()) ?? []);
    };
    const put = async (Body: Buffer): Promise<void> => void (await client.send(new PutObjectCommand({ ...key, Body })));
    return { object: { get, put } };
  });
});

t.test('near a quota', { skip }, async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  await pool.mount();
  const failures = await exercise(t, pool, async (folder) => {
    await pool.ostraka(['quota', 'set', pool.at(folder), '--bytes', String(SHARED_FILE_BYTES_MAX / 3)]);
    return { mayRefuse: true };
  });
  t.ok(failures > 0, `the quota has refused ${failures} times`);
});

t.test('on a pool that fills and empties', { skip }, async (t) => {
  const prepare = async ({ disks }: TestPool): Promise<void> => {
    for (const disk of disks) await run('mount', ['-t', 'tmpfs', '-o', `size=${DISK_BYTES}`, 'disk', disk]);
  };
  const pool = await TestPool.create(t, { disks: 3, prepare });
  t.teardown(() => run('umount', ['-l', ...pool.disks]).then(() => undefined));
  await pool.mount();

  // Each run of dd keeps what it has synced, and the smaller blocks take what the larger ones have left.
  const fill = async (path: string, blockSizes: readonly string[]): Promise<void> => {
    for (const size of blockSizes) {
      const words = ['if=/dev/urandom', `of=${path}`, `bs=${size}`, 'oflag=append,sync', 'conv=notrunc'];
      await run('dd', words, { mayFail: true });
    }
  };
  await run('dd', ['if=/dev/urandom', `of=${pool.at('spare')}`, 'bs=1M', 'count=2']);
  await fill(pool.at('ballast'), ['4M']);
  let isFull = false;
  const disturb = async (): Promise<void> => {
    isFull = !isFull;
    if (isFull) await fill(pool.at('spare'), ['1M', '64K', '4K']);
    else await rm(pool.at('spare'), { force: true });
  };
  await rm(pool.at('spare'));
  const failures = await exercise(t, pool, async () => {
    if (!isFull) await disturb();
    return { mayRefuse: true, disturb };
  });
  t.ok(failures > 0, `the pool has refused ${failures} times`);
});
