/** A pool that was mounted without a majority becomes writable by itself when its voters return. */
import { open, readdir, readFile, rename, stat, writeFile } from 'node:fs/promises';
import t from 'tap';
import { exists, TestPool, until } from '../../support/pool.js';

const skip = process.geteuid?.() !== 0 && 'needs root';

async function move(pool: TestPool, indices: readonly number[], away: boolean): Promise<void> {
  for (const disk of indices.map((index) => pool.disks[index] ?? '')) {
    await (away ? rename(disk, `${disk}.away`) : rename(`${disk}.away`, disk));
  }
}

/** Does not write through the mount point: between two mounts that would reach the directory below. */
function writable(pool: TestPool): Promise<void> {
  return until(
    'the pool is writable',
    async () => (await pool.status()).state === 'mounted' && (await exists(pool.at('old'))),
    90_000,
  );
}

/** A 2+1 pool with one file. */
async function create(t: Parameters<typeof TestPool.create>[0]): Promise<TestPool> {
  const pool = await TestPool.create(t, { disks: 3 });
  await pool.mount();
  await writeFile(pool.at('old'), 'old');
  await pool.unmount();
  return pool;
}

t.test('the mount and its open files stay', { skip }, async (t) => {
  const pool = await create(t);
  await move(pool, [0, 1], true);
  await pool.mount();
  const file = await open(pool.at('old'));
  t.teardown(() => file.close().catch(() => undefined));
  await t.rejects(writeFile(pool.at('new'), 'new'), { code: 'EROFS' });
  await t.rejects(open(pool.at('old'), 'r+'), { code: 'EROFS' });
  await move(pool, [0], false);
  await writable(pool);
  t.equal(await file.readFile('utf8'), 'old');
  await file.close();
  await writeFile(pool.at('new'), 'new');
  await pool.remount();
  t.equal(await readFile(pool.at('new'), 'utf8'), 'new');
});

t.test('changes that only the returning voters hold are not hidden by the cache of the kernel', { skip }, async (t) => {
  const pool = await create(t);
  await move(pool, [2], true);
  await pool.mount();
  await writeFile(pool.at('old'), 'changed and longer');
  await writeFile(pool.at('later'), '');
  await pool.unmount();
  await move(pool, [2], false);
  await move(pool, [0, 1], true);
  await pool.mount();
  t.same(
    [await readFile(pool.at('old'), 'utf8'), await exists(pool.at('later'))],
    ['old', false],
    'the only voter is behind',
  );
  await move(pool, [0, 1], false);
  await writable(pool);
  t.same([await readFile(pool.at('old'), 'utf8'), await exists(pool.at('later'))], ['changed and longer', true]);
});

t.test('a mount by fuse-native is made again', { skip }, async (t) => {
  const pool = await create(t);
  await move(pool, [0, 1], true);
  await pool.mount('--binding', 'fuse-native');
  await move(pool, [0, 1], false);
  await writable(pool);
  await writeFile(pool.at('new'), 'new');
  t.not((await stat(pool.at('new'))).dev, (await stat(pool.root)).dev);
  await pool.unmount();
  t.same(await readdir(pool.mountpoint), []);
});
