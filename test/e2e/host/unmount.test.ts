/** A refused unmount leaves the pool at its mount point, and `status` shows the pool only where it is. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, open, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { exitCodes } from '../../../src/cli/shared/exit-codes.js';
import { listMountsAtPath, parseMountTable } from '../../../src/frontend/fuse/mount-table.js';
import { outlasting } from '../../../src/frontend/fuse/mountpoint.js';
import { detachOtherMounts } from '../../support/mount-namespace.js';
import { TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { longOnly } from '../../support/tier.js';

t.test('which copies an unmount takes with it', async (t) => {
  const own = parseMountTable('1 0 8:1 / / rw shared:1 - ext4 a\n2 1 0:9 / /srv/p rw shared:2 - fuse.ostraka p');
  const stays = (parent: string, path: string): boolean =>
    outlasting(
      must(own[1], 'listed'),
      own,
      parseMountTable(`3 0 ${parent} - ext4 a\n4 3 0:9 / ${path} rw - fuse.ostraka p`),
    ).length > 0;
  t.notOk(stays('8:1 / / rw shared:7 master:1', '/srv/p'), 'a service of systemd');
  t.notOk(stays('8:1 /srv /host rw shared:1', '/host/p'), 'a shared bind mount of the parent');
  t.ok(stays('8:1 / / rw', '/srv/p'), 'a private namespace');
  t.ok(stays('8:1 / / rw master:1', '/export'), "a service's own bind mount");
  t.ok(stays('0:5 / / rw master:4', '/srv/p'), "a container's volume");
});

t.test('a pool that is in use elsewhere', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  const other = join(pool.root, 'other');
  await mkdir(other);
  // Docker leaves such directories in a bare mount point.
  await mkdir(pool.at('apps/media'), { recursive: true });
  await run('mount', ['--bind', pool.at('apps'), other]);
  await t.rejects(pool.mount(), /is a bind mount of a directory that the pool would cover/);
  await run('umount', [other]);
  await pool.mount('-o', 'noexec');
  await writeFile(pool.at('file'), 'content');
  const flags = async (): Promise<string[]> => (await listMountsAtPath(pool.mountpoint)).map((mount) => mount.flags);
  const before = await flags();
  const refused = async (stderr: RegExp): Promise<void> => {
    t.match(await pool.ostraka(['unmount', pool.name], { mayFail: true }), { code: exitCodes.refused.code, stderr });
    t.same(await flags(), before);
    t.equal(await readFile(pool.at('file'), 'utf8'), 'content');
  };

  await run('mount', ['--bind', pool.mountpoint, other]);
  await refused(/too: at \S+other/);
  const file = await open(join(other, 'file'));
  await run('umount', ['-l', other]);
  await refused(/detached with files still open/);
  t.equal((await pool.status()).mountpoint, pool.mountpoint);

  if (longOnly === false) {
    const script = `${detachOtherMounts(pool.root)}; echo; exec sleep 60`;
    const container = spawn('unshare', ['--mount', '--propagation', 'private', 'sh', '-c', script]);
    await once(container.stdout, 'data');
    await refused(new RegExp(`mount namespace of .*${container.pid ?? 0}`)).finally(() => container.kill());
    await once(container, 'exit');
  }

  await run('umount', [pool.mountpoint]);
  t.match(await pool.status(), {
    state: 'served',
    mountpoint: null,
    health: 'failing',
    problems: [{ code: 'detached' }],
  });
  await file.close();
});
