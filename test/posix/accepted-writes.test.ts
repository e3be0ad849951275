/**
 * Tests that every accepted byte is stored (I22), while many writers fill and empty a pool and a quota. None of them
 * checks close or calls fsync. test/long/kernel/ runs this file on Linux 6.1. OSTRAKA_SEED sets the seed.
 */
import { PutObjectCommand, S3ServiceException } from '@aws-sdk/client-s3';
import { mkdir, statfs, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { seededRandom } from '../../src/base/async/clock.js';
import { KiB, MiB } from '../../src/base/limits.js';
import { lacking } from '../support/place.js';
import { sleep, type TestPool } from '../support/pool.js';
import { run } from '../support/run.js';
import { S3Pool } from '../support/s3-pool.js';
import { byTier } from '../support/tier.js';
import { findDifferences, seed, writeCarelessly } from './careless-writers.js';

const DISK_BYTES = 256 * MiB;
const ROOM_BYTES = 12 * MiB;
const OBJECTS = 8;
const skip = await lacking('python3');

/** Replaces objects until it is stopped, and copies each one that was accepted to `model`. */
async function putObjects({ client }: S3Pool, model: string, stopped: AbortSignal): Promise<void> {
  const random = seededRandom(seed);
  while (!stopped.aborted) {
    const Key = `object-${random.below(OBJECTS)}`;
    const Body = Buffer.from(random.bytes(1 + random.below(400 * KiB)));
    try {
      await client.send(new PutObjectCommand({ Bucket: 'files', Key, Body }));
      await writeFile(join(model, Key), Body);
    } catch (error) {
      if (!(error instanceof S3ServiceException) || !/Full|Quota|Storage/.test(error.name)) throw error;
    }
    await sleep(50);
  }
}

async function fillAndEmpty(t: Test, limit: (pool: TestPool) => Promise<unknown>): Promise<void> {
  const prepare = async ({ disks }: TestPool): Promise<void> => {
    for (const disk of disks) await run('mount', ['-t', 'tmpfs', '-o', `size=${DISK_BYTES}`, 'disk', disk]);
  };
  const served = await S3Pool.create(t, { disks: 3, prepare });
  const { pool } = served;
  t.teardown(() => run('umount', ['-l', ...pool.disks]).then(() => undefined));
  const model = pool.scratch('model');
  await mkdir(model, { recursive: true });
  await mkdir(pool.at('files'));
  await pool.ostraka(['bucket', 'create', pool.name, 'files', '--path', pool.at('files'), '--uid', '0', '--gid', '0']);
  await limit(pool);

  const stop = new AbortController();
  const writing = writeCarelessly(t, pool.at('files'), model, byTier(3, 8)).finally(() => stop.abort());
  await Promise.all([writing, putObjects(served, model, stop.signal)]);

  t.same(await findDifferences(pool.at('files'), model), [], 'every accepted byte reads back');
  await pool.remount();
  t.same(await findDifferences(pool.at('files'), model), [], 'also from a new mount');
  const troubles = (await pool.daemonLog()).filter((line) => line.includes('data written to inode'));
  t.same(troubles, [], 'no data was lost, or had to wait for room');
  await pool.ostraka(['check', pool.name]);
  await pool.unmount();
}

t.test('a pool', { skip }, (t) =>
  fillAndEmpty(t, async (pool) => {
    const { bavail, bsize } = await statfs(pool.mountpoint);
    const count = Math.floor((bavail * bsize - ROOM_BYTES) / MiB);
    await run('dd', ['if=/dev/zero', `of=${pool.at('ballast')}`, 'bs=1M', `count=${count}`], { limitMs: 600_000 });
  }),
);

t.test('a quota', { skip }, (t) =>
  fillAndEmpty(t, (pool) => pool.ostraka(['quota', 'set', pool.at('files'), '--bytes', String(ROOM_BYTES)])),
);
