/**
 * Tests a disk that loses files: they are deleted while the pool is mounted, moved by a file-system repair, or the disk
 * is an older copy of itself. New data must be stored safely and lost shards rebuilt automatically, so that the pool
 * again survives the loss of any two disks (I4, I8).
 */
import { cp, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { longOnly } from '../../support/tier.js';
import { differences, digests, randomFile, smallTree } from '../../support/tree.js';

/** The daemon starts to count all blobs some seconds after a mount. */
async function whole(pool: TestPool, since: number): Promise<void> {
  await until('all blobs are counted, and whole', async () => {
    const { last_count: count } = await pool.status();
    return count !== null && count.whole && count.counted_at >= since;
  });
}

const seconds = (): number => Math.floor(Date.now() / 1000);

t.test('segments deleted, lost, and as they were', { skip: longOnly }, async (t) => {
  const pool = await TestPool.create(t);
  const segments = (disk: number): string => join(must(pool.disks[disk], 'a disk'), 'segments');
  const write = async (name: string): Promise<void> => {
    await run('cp', ['-a', smallTree, pool.at(name)]);
    await randomFile(pool.at(`${name}.large`), 32 * 1024 ** 2);
    await pool.ostraka(['sync', pool.name]);
  };
  await pool.mount();
  await write('before');
  const deleted = seconds();
  await rm(segments(1), { recursive: true });
  await write('after');
  await whole(pool, deleted);
  await pool.unmount();

  const old = join(pool.root, 'old');
  await cp(segments(4), old, { recursive: true });
  await pool.mount();
  await write('later');
  const want = await digests(pool.mountpoint);
  await pool.unmount();
  await rm(segments(2), { recursive: true });
  await rm(segments(4), { recursive: true });
  await rename(old, segments(4));
  const mounted = seconds();
  await pool.mount();
  await whole(pool, mounted);
  await pool.unmount();

  for (const disk of [0, 3]) await rename(must(pool.disks[disk], 'a disk'), join(pool.root, `away${disk}`));
  await pool.mount();
  await TestPool.dropCaches();
  t.same(differences(want, await digests(pool.mountpoint)), [], 'two other disks may be lost');
});
