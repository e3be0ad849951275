/** Kills the daemon, or the command if the pool is not mounted, while it writes new key slots to the disks. */
import { randomBytes } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { watch } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { exitCodes } from '../../../src/cli/shared/exit-codes.js';
import { SUPERBLOCK_FILE } from '../../../src/data/disk/identity/superblock.js';
import { mainProgram } from '../../support/pool.js';
import { kill } from '../../support/run.js';
import { MixedPool } from './mixed-pool.js';

await t.test('after kill -9 during a change of keys, either the old or the new keys are in force', async (t) => {
  const mixed = await MixedPool.create(t);
  const { pool } = mixed;
  const other = join(pool.root, 'other-key');
  await writeFile(other, randomBytes(256), { mode: 0o600 });
  const superblock = (disk: string): Promise<string> => readFile(join(disk, SUPERBLOCK_FILE), 'latin1');
  const slots = async (): Promise<number> =>
    ((await pool.json(['encryption', 'status', pool.name])) as { slots: unknown[] }).slots.length;

  /** Runs a command, and stops the process that writes the superblocks at its first write. */
  const interrupt = async (args: readonly string[], isMounted: boolean): Promise<void> => {
    const daemon = isMounted ? await pool.pid() : undefined;
    const command = spawn(process.execPath, [mainProgram, 'encryption', ...args], {
      env: { ...pool.env, NODE_OPTIONS: '' },
      stdio: 'ignore',
    });
    const ended = once(command, 'exit');
    const watchers = pool.disks.map((disk) => watch(join(disk, SUPERBLOCK_FILE)));
    await Promise.race([ended, ...watchers.map((watcher) => once(watcher, 'change'))]);
    if (daemon !== undefined) kill(daemon, 'SIGSTOP');
    command.kill('SIGKILL');
    for (const watcher of watchers) watcher.close();
    if (daemon !== undefined) await pool.kill9();
    await ended;
  };

  for (let round = 0, hasOther = false; round < 6; round++) {
    const isMounted = round % 3 < 2;
    if (isMounted) await mixed.convert();
    else await pool.unmount();
    const change = hasOther
      ? ['remove-key', pool.name, '--key-file', other]
      : ['add-key', pool.name, '--new-key-file', other];
    const before = await Promise.all(pool.disks.map(superblock));
    await interrupt(change, isMounted);
    const changed = (await Promise.all(pool.disks.map(superblock))).filter((now, i) => now !== before[i]).length;
    t.ok(changed > 0, `round ${round}: ${change[0]} was killed after it had written to ${changed} disks`);
    await pool.mount();
    hasOther = (await slots()) === 3;
    await pool.unmount();
    const { code } = await pool.ostraka(['mount', pool.name, pool.mountpoint, '--key-file', other], { mayFail: true });
    t.equal(
      code,
      hasOther ? 0 : exitCodes.permission.code,
      `round ${round}: the other key works exactly if it is listed`,
    );
    if (code !== 0) await pool.mount();
    t.same(await mixed.verify(), []);
  }
  t.same(await mixed.check(), []);
  await pool.unmount();
});
