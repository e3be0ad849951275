/** Tests that no call or command reports success for writes that the mount had accepted and has lost (I15). */
import { open, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { listMountsAtPath } from '../../../src/frontend/fuse/mount-table.js';
import { pattern } from '../../engine/namespace/fixture.js';
import { ignoreFailure } from '../../support/ignore-failure.js';
import { mapFile, type MappedFile } from '../../support/mapped-file.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';

const LOST = /data written through the mount was lost/;
const mayFail = { mayFail: true };

/** Returns a pool whose only disk has failed before a program changed a mapping. */
async function doomedWrite(t: Test): Promise<{ pool: TestPool; mapped: MappedFile }> {
  const pool = await TestPool.create(t, { disks: 1, loopBytes: 256 * MiB });
  await pool.mount();
  await writeFile(pool.at('file'), 'old');
  await pool.ostraka(['sync', pool.name]);
  const mapped = await mapFile(t, pool.at('file'));
  await pool.pullDisk(0);
  await until('the pool is read-only', async () => (await pool.status()).state === 'read-only');
  await mapped.change('new');
  return { pool, mapped };
}

t.test('"unmount --lazy" unmounts, and fails', async (t) => {
  const { pool } = await doomedWrite(t);
  const { code, stdout, stderr } = await pool.ostraka(['unmount', pool.name, '--lazy', '--json'], mayFail);
  t.equal(code, 1);
  t.match(stderr, LOST);
  t.match(JSON.parse(stdout), { durable: false });
  t.same(await listMountsAtPath(pool.mountpoint), []);
});

t.test('"sync" and syncfs(2) fail, although the program has ended', async (t) => {
  const { pool, mapped } = await doomedWrite(t);
  await mapped.end();
  t.equal((await run('sync', ['-f', pool.mountpoint], mayFail)).code, 1);
  const { code, stderr } = await pool.ostraka(['sync', pool.name], mayFail);
  t.not(code, 0);
  t.match(stderr, LOST);
  const unmounted = await pool.ostraka(['unmount', pool.name], mayFail);
  t.notMatch(unmounted.stderr, LOST, 'a loss is reported once');
});

t.test('"sync" reports a loss of the daemon before', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  await pool.mount();
  await writeFile(pool.at('file'), 'old');
  const mapped = await mapFile(t, pool.at('file'));
  await run('chattr', ['+i', pool.at('file')]);
  await mapped.change('new');
  await mapped.end();
  await until('the page is refused', async () => (await pool.daemonLog()).join().includes('is lost'));
  await until('an event says so', async () =>
    (await pool.ostraka(['events', pool.name, '--json'])).stdout.includes('writes-lost'),
  );
  await pool.ostraka(['restart', pool.name]);
  t.match((await pool.ostraka(['sync', pool.name], mayFail)).stderr, LOST);
  await pool.ostraka(['restart', pool.name]);
  await t.resolves(pool.ostraka(['sync', pool.name]), 'once');
});

t.test('data that waits for room keeps a command from stopping the daemon, and its loss raises an alert', async (t) => {
  const pool = await TestPool.create(t, { disks: 1, loopBytes: 256 * MiB });
  await pool.mount();
  await pool.ostraka(['settings', pool.name, 'commit-interval=60s']);
  const foreign = join(pool.disks[0] ?? '', 'foreign');
  const content = pattern(7 * MiB, 1);
  const writeOnFillingDisk = async (prefix: string): Promise<void> => {
    // A program that started later would close its copies of the descriptors, and commit the files.
    const fill = 'until [ -e "$0.go" ]; do sleep 0.1; done; cat /dev/zero >"$1"';
    const filling = run('sh', ['-c', fill, join(pool.root, prefix), foreign], mayFail);
    const files = await Promise.all([1, 2, 3, 4].map((number) => open(pool.at(prefix + number), 'w')));
    for (const file of files) await file.write(content);
    await writeFile(join(pool.root, `${prefix}.go`), '');
    await filling;
    for (const file of files) await file.close().catch(ignoreFailure);
  };

  await writeOnFillingDisk('kept');
  for (const verb of ['restart', 'unmount']) {
    t.match((await pool.ostraka([verb, pool.name], mayFail)).stderr, 'waits in memory for room', verb);
  }
  await rm(foreign);
  await until('the data is stored', () => pool.ostraka(['sync', pool.name]).then(() => true));
  await pool.remount();
  t.ok(content.equals(await readFile(pool.at('kept4'))));

  await writeOnFillingDisk('lost');
  t.not((await pool.ostraka(['unmount', pool.name, '--lazy'], mayFail)).code, 0);
  t.match((await pool.ostraka(['events', pool.name, '--json'])).stdout, 'writes-lost');
});
