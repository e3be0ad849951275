/** An idle pool returns the space that its index took: replicas, logs and the working replica. */
import { mkdir, rm, stat, statfs, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { systemClock } from '../../../src/base/async/clock.js';
import { KiB, MiB } from '../../../src/base/limits.js';
import { SqliteReplicaStore } from '../../../src/metadata/index/sqlite/sqlite-durable.js';
import { data, DIRECTORY, key } from '../../metadata/index/sqlite/durable-place.js';
import { silent } from '../../metadata/index/engines.js';
import { FolderDisk } from '../../metadata/index/folder-disk.js';
import { applyFrom } from '../../metadata/index/runs.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';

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

t.test('a replica shrinks on a disk that has no room for the journal of a full step', async (test) => {
  const pool = await TestPool.create(test, { disks: 2, loopBytes: [200 * MiB], raw: true });
  const [full = '', other = ''] = pool.disks;
  const replica = await new SqliteReplicaStore({ clock: systemClock, log: silent }).open(
    new FolderDisk(full),
    DIRECTORY,
  );
  test.teardown(() => replica.close());
  const apply = (rows: readonly number[], value: Buffer | undefined): Promise<void> =>
    applyFrom(new FolderDisk(other), replica, [
      data(must(replica.point, 'it stands'), ...rows.map((row) => ({ key: key(row), value }))),
    ]);
  const range = (from: number, count: number): number[] => Array.from({ length: count }, (_, at) => from + at);
  for (let row = 0; row < 1500; row += 15) await apply(range(row, 15), Buffer.alloc(60_000, row));
  // The rows at the end of the file stay, so each page that is freed has to be moved.
  await apply(range(0, 1100), undefined);
  const { bfree, bsize } = await statfs(full);
  await writeFile(join(full, 'spare'), Buffer.alloc(200 * KiB));
  await writeFile(join(full, 'filler'), Buffer.alloc(bfree * bsize)).catch(String);
  await rm(join(full, 'spare'));
  const bytes = async (): Promise<number> => (await stat(join(full, DIRECTORY, 'replica.sqlite'))).size;
  test.ok((await bytes()) > 60 * MiB);
  while (await replica.shrink());
  test.ok((await bytes()) < 30 * MiB);
  test.equal(await replica.verify(() => Promise.resolve()), undefined);
});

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
  test.match((await pool.ostraka(['check', pool.name])).stdout, /has no faults/);
});
