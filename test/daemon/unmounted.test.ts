/**
 * Tests a daemon without a mount. It starts for a command, is identified by name and pid when others are refused, and
 * exits when the last command disconnects.
 */
import t from 'tap';
import { readFile } from 'node:fs/promises';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { must } from '../../src/base/assert.js';
import { withPool } from '../../src/cli/shared/with-pool.js';
import { Output } from '../../src/cli/shared/output.js';
import { ControlClient } from '../../src/admin/socket/control-client.js';
import { resolveUserFolders, poolPaths, type Folders } from '../../src/pool/config/folders.js';
import { openNativeDirectory } from '../../src/data/disk/device/native-disk.js';
import { exists, mainProgram, TestPool, until, type Teardown } from '../support/pool.js';
import { longOnly } from '../support/tier.js';

const silent = { write: () => true };

/** The pool's folders stand in this process's environment, where the daemons that it starts find them. */
async function prepare(t: Teardown): Promise<{ pool: TestPool; context: { folders: Folders; output: Output } }> {
  const pool = await TestPool.create(t, { disks: 3 });
  for (const name of ['OSTRAKA_CONFIG_DIR', 'OSTRAKA_STATE_DIR', 'OSTRAKA_RUN_DIR']) {
    process.env[name] = must(pool.env[name], 'set by TestPool');
  }
  return { pool, context: { folders: resolveUserFolders(pool.env, 0), output: new Output(silent, silent) } };
}

t.test('a command opens a pool that is not mounted, others are told, and nothing is left', async (t) => {
  const { pool, context } = await prepare(t);
  const pid = await withPool(context, pool.name, 'check', async (client, { unmounted }) => {
    t.ok(unmounted);
    const status = await client.request({ verb: 'status' });
    t.match(status, { state: 'unmounted', work: 'check', mountpoint: null });
    t.match((await pool.ostraka(['status', pool.name])).stdout, /unmounted \(check running\)/);
    t.match((await pool.ostraka(['list'])).stdout, /unmounted \(check running\)/);
    const unmount = await pool.ostraka(['unmount', pool.name], { mayFail: true });
    t.equal(unmount.code, 3);
    t.match(unmount.stderr, /is not mounted: it is open for "ostraka check"/);
    return must(status.daemon_pid, 'a daemon has a pid');
  });
  t.notOk(await exists(`/proc/${pid}`), 'the daemon has ended');
  t.notOk(await exists(poolPaths(context.folders, pool.name).pid));
  await pool.mount();
  await withPool(context, pool.name, 'check', async (client, { unmounted }) => {
    t.notOk(unmounted, 'a mounted pool is used as it is');
    t.match(await client.request({ verb: 'status' }), { state: 'mounted', work: null });
  });
  t.match(await pool.status(), { state: 'mounted' });
});

t.test('it stays for another command that is connected, and ends with the last one', { skip: longOnly }, async (t) => {
  const { pool, context } = await prepare(t);
  let other: ControlClient | undefined;
  const pid = await withPool(context, pool.name, 'heal', async (client) => {
    other = await ControlClient.connect(poolPaths(context.folders, pool.name).socket);
    return (await client.request({ verb: 'status' })).daemon_pid;
  });
  const connected = must(other, 'it was connected');
  t.match(await connected.request({ verb: 'status' }), { work: 'heal', daemon_pid: pid });
  connected.close();
  await until('the daemon ends', async () => !(await exists(`/proc/${pid ?? 0}`)));
});

t.test('it ends when its command fails, and when it is killed', { skip: longOnly }, async (t) => {
  const { pool, context } = await prepare(t);
  await t.rejects(
    withPool(context, pool.name, 'check', () => Promise.reject(new Error('the work failed'))),
    /the work failed/,
  );
  t.match(await pool.status(), { state: 'unmounted', work: null, daemon_pid: null });

  const program = `
    import { withPool } from ${JSON.stringify(new URL('../../src/cli/shared/with-pool.js', import.meta.url).href)};
    import { Output } from ${JSON.stringify(new URL('../../src/cli/shared/output.js', import.meta.url).href)};
    import { ownFolders } from ${JSON.stringify(new URL('../../src/pool/config/folders.js', import.meta.url).href)};
    await withPool({ folders: ownFolders(), output: new Output() }, ${JSON.stringify(pool.name)}, 'scrub', () => new Promise(() => setInterval(() => 0, 1000)));`;
  const command = spawn(process.execPath, ['--input-type=module', '-e', program], { env: pool.env, stdio: 'ignore' });
  t.teardown(() => command.kill('SIGKILL'));
  const { pid: pidPath, socket } = poolPaths(context.folders, pool.name);
  await until('the daemon is there', async () => exists(socket));
  const pid = Number(await readFile(pidPath, 'utf8'));
  command.kill('SIGKILL');
  await until('the daemon ends', async () => !(await exists(`/proc/${pid}`)));
  t.match(await pool.status(), { state: 'unmounted', work: null });
});

/** Resolves with the command's standard error once it matches `pattern`. */
async function said(command: ChildProcess, pattern: RegExp): Promise<string> {
  let text = '';
  for await (const piece of must(command.stderr, 'a pipe')) {
    text += String(piece);
    if (pattern.test(text)) return text;
  }
  return text;
}

t.test(
  'commands that open the pool at one moment work together, and the next mount finds it free',
  { skip: longOnly },
  async (t) => {
    const { pool } = await prepare(t);
    const asked = [
      ['heal', pool.name],
      ['scrub', pool.name],
      ['disk', 'drain', pool.name, '1', '--cancel'],
    ];
    const all = await Promise.all(asked.map((args) => pool.ostraka(args, { mayFail: true })));
    for (const [i, { code, stderr }] of all.entries()) t.equal(code, 0, `${asked[i]?.join(' ')}: ${stderr}`);
    t.match(all[0], { stdout: /All 0 blobs are intact/ }, 'a command that joined stayed until it was done');
    await pool.mount();
  },
);

t.test('of commands that find the pool closed at one moment, one starts its daemon', { skip: longOnly }, async (t) => {
  const { pool, context } = await prepare(t);
  let there = 0;
  const work = async (): Promise<void> => {
    there++;
    await until('all are let in', () => Promise.resolve(there === 4));
  };
  await Promise.all(Array.from({ length: 4 }, () => withPool(context, pool.name, 'heal', work)));
  t.notMatch(
    await readFile(poolPaths(context.folders, pool.name).log, 'utf8'),
    /not opened/,
    'no other one was started in vain',
  );
});

t.test(
  'a command that joins another one knows that nobody else goes on with its work',
  { skip: longOnly },
  async (t) => {
    const { pool, context } = await prepare(t);
    await withPool(context, pool.name, 'heal', () =>
      withPool(context, pool.name, 'scrub', async (client, { unmounted }) => {
        t.ok(unmounted);
        t.match(await client.request({ verb: 'status' }), { work: 'heal' });
      }),
    );
  },
);

t.test('what changes the pool waits for a check, and says so; others may read meanwhile', async (t) => {
  const { pool, context } = await prepare(t);
  const heal = await withPool(
    context,
    pool.name,
    'check',
    async () => {
      const command = spawn(process.execPath, [mainProgram, 'heal', pool.name], {
        env: pool.env,
        stdio: ['ignore', 'ignore', 'pipe'],
      });
      t.match(await said(command, /waiting/), /in use by "ostraka check", process \d+: waiting/);
      t.match(await pool.ostraka(['quota', 'list', pool.name]), { code: 0 });
      return command;
    },
    { quiet: true },
  );
  if (heal.exitCode === null) await once(heal, 'exit');
  t.equal(heal.exitCode, 0);
});

t.test('a command that is killed while it waits for the disks leaves no daemon', { skip: longOnly }, async (t) => {
  const { pool, context } = await prepare(t);
  const disk = await openNativeDirectory(must(pool.disks[0], 'it has disks'));
  await disk.lock();
  const command = spawn(process.execPath, [mainProgram, 'heal', pool.name], {
    env: pool.env,
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  await said(command, /Looking for the disks/);
  command.kill('SIGKILL');
  await disk.close();
  const { log, pid } = poolPaths(context.folders, pool.name);
  await until('its daemon has opened the pool', async () =>
    (await readFile(log, 'utf8')).includes('open without a mount'),
  );
  await until('and ended', async () => !(await exists(pid)));
});
