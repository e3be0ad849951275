/** Tests that no call or command reports success for writes that the mount had accepted and has lost (I15). */
import { writeFile } from 'node:fs/promises';
import t, { type Test } from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { listMountsAtPath } from '../../../src/frontend/fuse/mount-table.js';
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
  await pool.ostraka(['restart', pool.name]);
  t.match((await pool.ostraka(['sync', pool.name], mayFail)).stderr, LOST);
  await pool.ostraka(['restart', pool.name]);
  await t.resolves(pool.ostraka(['sync', pool.name]), 'once');
});
