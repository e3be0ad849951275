/**
 * On a pool that a snapshot keeps full, the status names the cause, the schedule reports its failure, and a purge and
 * the deletion of the snapshot make room.
 */
import { readdir, rm, statfs, writeFile } from 'node:fs/promises';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { TestPool } from '../../support/pool.js';

t.test('purging a path and deleting a snapshot work on a full pool', async (t) => {
  const pool = await TestPool.create(t, { disks: 3, loopBytes: 96 * MiB });
  await pool.mount();
  const snapshot = (verb: string, ...args: string[]): ReturnType<TestPool['ostraka']> =>
    pool.ostraka(['snapshot', verb, pool.name, ...args], { mayFail: true, limitMs: 300_000 });
  for (let i = 0; i < 10; i++) await writeFile(pool.at(`old${i}`), Buffer.alloc(4 * MiB, `old${i}`));
  for (let i = 0; i < 2000; i++) await writeFile(pool.at(`old-small${i}`), Buffer.alloc(1000, `small${i}`));
  await snapshot('create', 'full');
  let files = 0;
  const fill = async (): Promise<void> => {
    for (const bytes of [4 * MiB, 256 * 1024, 40_000, 3000]) {
      const write = async (): Promise<never> => {
        for (;;) {
          const path = pool.at(`fill${files}`);
          files++;
          await writeFile(path, Buffer.alloc(bytes, 'fill'), { flush: bytes > 3000 });
        }
      };
      await t.rejects(write(), { code: 'ENOSPC' });
    }
  };
  await fill();
  for (const name of await readdir(pool.mountpoint)) {
    if (name.startsWith('old')) await rm(pool.at(name));
  }
  await fill();

  const scheduled = await snapshot('schedule', '--hourly', '2');
  t.match(scheduled, { code: 1, stderr: /schedule failed.*full/ });
  const { stdout } = await pool.ostraka(['status', pool.name]);
  t.match(stdout, /Snapshots hold 4\d(\.\d)? MiB/);
  t.match(stdout, /the snapshot schedule: .*ENOSPC/);
  t.match((await pool.daemonLog()).join('\n'), /the snapshot schedule failed/);
  t.equal((await snapshot('schedule', '--off')).code, 0);

  t.match(await snapshot('purge', 'old0', '--yes'), { code: 0, stdout: /frees 4\.0 MiB/ });
  await writeFile(pool.at('after the purge'), Buffer.alloc(MiB), { flush: true });
  t.match(await snapshot('delete', 'full'), { code: 0, stdout: /freed 3\d(\.\d)? MiB/ });
  const { bavail, bsize } = await statfs(pool.mountpoint);
  t.ok(bavail * bsize > 24 * MiB, `${bavail * bsize} bytes are free when the command returns`);
  await writeFile(pool.at('again'), Buffer.alloc(16 * MiB), { flush: true });
  t.match(await pool.status(), { snapshots: { count: 0, bytes: 0, deleting: 0 } });
});
