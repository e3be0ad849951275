/** Tests `umount -f`, which aborts the connection of all mounts of a pool. */
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { waitForExit } from '../../../src/admin/client/pool-status.js';
import { listMountsAtPath } from '../../../src/frontend/fuse/mount-table.js';
import { pidsOf } from '../../support/janitor.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';

const pool = await TestPool.create(t, { disks: 1 });
await pool.mount();
await pool.ostraka(['s3', 'enable', pool.name, '--listen', '127.0.0.1:0']);

async function endpoint(): Promise<string | null> {
  const { s3 } = (await pool.json(['status', pool.name])) as { s3: { endpoint: string | null } };
  return s3.endpoint;
}

t.test('after that of a bind mount, the pool is mounted again', async (t) => {
  const bind = join(pool.root, 'bind');
  await mkdir(bind);
  await mkdir(pool.at('share'));
  await writeFile(pool.at('share/file'), 'content');
  // The daemon has then inherited a connection, which the next one must not look for.
  await pool.ostraka(['restart', pool.name]);
  await run('mount', ['--bind', pool.at('share'), bind]);
  await run('umount', ['-i', '-f', bind]);

  await until('the mount works again', () => writeFile(pool.at('new'), '').then(() => true));
  t.equal(await readFile(pool.at('share/file'), 'utf8'), 'content');
  t.equal((await listMountsAtPath(pool.mountpoint)).length, 1);
  await until('S3 is served', async () => (await endpoint()) !== null);
  t.equal((await fetch(String(await endpoint()))).status, 403, 'S3 answers');
  const { stdout } = await pool.ostraka(['events', pool.name, '--json']);
  t.match(stdout, 'mount-aborted');
  t.notMatch(stdout, 'unclean-stop');
});

t.test('that of the mount itself ends the pool', async (t) => {
  const pid = await pool.pid();
  await run('umount', ['-i', '-f', pool.mountpoint]);
  await waitForExit(pid);
  await until('no process is left', async () => (await pidsOf([pool.root])).length === 0);
  t.same(await listMountsAtPath(pool.mountpoint), []);
});
