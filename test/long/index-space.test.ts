/** An idle pool returns the space that its index took: replicas, logs and the working replica. */
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../src/base/limits.js';
import { TestPool, until } from '../support/pool.js';
import { run } from '../support/run.js';

const FILL = `
import os, sys
for n in range(40):
    path = f'{sys.argv[1]}/{n}'
    open(path, 'w').close()
    for k in range(30):
        os.setxattr(path, f'user.stream{k}', os.urandom(60000))
`;

async function usedBytes(folder: string): Promise<number> {
  return Number.parseInt((await run('du', ['-sB1', folder], { mayFail: true })).stdout, 10);
}

t.test('the space of deleted attributes comes back', async (test) => {
  const pool = await TestPool.create(test, { disks: 3, loopBytes: 300 * MiB });
  await pool.mount();
  await mkdir(pool.at('x'));
  await run('python3', ['-c', FILL, pool.at('x')], { limitMs: 300_000 });
  const folders = [...pool.disks.map((disk) => join(disk, 'quorum')), join(pool.root, 'state', 'working')];
  const sizes = (): Promise<number[]> => Promise.all(folders.map(usedBytes));
  await until('the index has grown', async () => (await sizes()).every((bytes) => bytes > 60 * MiB), 120_000, 500);
  await rm(pool.at('x'), { recursive: true });
  await until('the index has shrunk', async () => (await sizes()).every((bytes) => bytes < 8 * MiB), 120_000, 500);
  test.match((await pool.ostraka(['check', pool.name])).stdout, /is as it should be/);
});
