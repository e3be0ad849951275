/**
 * Tests the product's main job on a pool that is too small at first: a copy fills it, and is finished after a deletion.
 * All files then survive a power cut just after sync(2), together with the loss of two disks (I7, I18, I22).
 */
import { mkdir, rm, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { lacking } from '../../support/place.js';
import { TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { randomFile } from '../../support/tree.js';

const TREE = '/usr/include';
const LARGE_BYTES = 100 * MiB;
const LIMITS = { limitMs: 600_000 };
const skip = await lacking('rsync');

t.test('rsync into a pool that fills', { skip }, async (t) => {
  const pool = await TestPool.create(t, { loopBytes: 320 * MiB });
  await pool.mount();
  const videos = pool.scratch('videos');
  for (const name of ['a', 'b', 'c']) await randomFile(join(videos, name), LARGE_BYTES);
  const sources = [TREE, videos];
  const copy = pool.at('copy');
  await mkdir(copy);
  const differences = async (...options: string[]): Promise<string> => {
    const args = ['-a', '--checksum', '--dry-run', '--itemize-changes', ...options, ...sources, copy];
    return (await run('rsync', args, LIMITS)).stdout;
  };

  // The first attempt ends among the small files, and the second within a large one.
  const { bavail, bsize } = await statfs(pool.mountpoint);
  await randomFile(pool.at('old-1'), 2 * LARGE_BYTES);
  await randomFile(pool.at('old-2'), bavail * bsize - 2 * LARGE_BYTES - 30 * MiB);
  for (const old of ['old-1', 'old-2']) {
    const { code, stderr } = await run('rsync', ['-a', ...sources, copy], { ...LIMITS, mayFail: true });
    t.not(code, 0);
    t.match(stderr, 'No space left on device');
    t.notMatch(await differences('--existing'), /^>f/m, 'each file that has its name is whole');
    await rm(pool.at(old));
  }
  await run('rsync', ['-a', ...sources, copy], LIMITS);
  const daemon = await pool.pid();
  await run('sh', ['-c', `sync && kill -STOP ${daemon}`], LIMITS);
  await pool.cutPower();

  for (const disk of [1, 4]) await pool.unmountDisk(disk);
  await pool.mount();
  t.match(await pool.status(), { disks_may_fail: 0 });
  t.equal(await differences('--delete'), '', 'every file has its content, mode, owner and time');
  await pool.unmount();
});
