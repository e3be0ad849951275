/** Tests that a server or a mount waits for commands that have the pool open, and goes before those that come later. */
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { Output } from '../../src/cli/shared/output.js';
import { withPool } from '../../src/cli/shared/with-pool.js';
import { resolveUserFolders } from '../../src/pool/config/folders.js';
import { TestServer } from '../e2e/starting/rig.js';
import { ForegroundCommand } from '../support/foreground.js';
import { TestPool, until } from '../support/pool.js';
import { longOnly } from '../support/tier.js';

const WAITING = /in use by "ostraka heal", process \d+: waiting/;
const LIMIT_MS = 120_000;
const silent = { write: () => true };

/** Runs `work` while a command has the pool open. Its daemon finds the folders in this process's environment. */
function duringCommand<T>(env: NodeJS.ProcessEnv, name: string, work: () => Promise<T>): Promise<T> {
  for (const variable of ['OSTRAKA_CONFIG_DIR', 'OSTRAKA_STATE_DIR', 'OSTRAKA_RUN_DIR']) {
    process.env[variable] = must(env[variable], 'set by TestPool');
  }
  return withPool({ folders: resolveUserFolders(env, 0), output: new Output(silent, silent) }, name, 'heal', work);
}

for (const verb of ['mount', 'serve']) {
  t.test(`"${verb}" waits for a command, and a later command waits for it`, async (t) => {
    const pool = await TestPool.create(t, { disks: 3 });
    const place = verb === 'mount' ? [pool.mountpoint] : [];
    const { start, later } = await duringCommand(pool.env, pool.name, async () => {
      const start = new ForegroundCommand(t, [verb, pool.name, ...place, '--foreground'], pool.env);
      await start.prints(/waiting|ostraka: /);
      t.match(start.output, WAITING);
      const later = new ForegroundCommand(t, ['quota', 'list', pool.name], pool.env);
      await later.prints(/waiting|quota/);
      t.match(later.output, /is opening the pool: waiting/, 'it does not keep the first daemon open');
      return { start, later };
    });
    t.equal(await later.ended, 0);
    await until('the pool has started', async () => /^(mounted|served)$/.test((await pool.status()).state), LIMIT_MS);
    start.signal('SIGTERM');
    t.equal(await start.ended, 0);
  });
}

t.test('a mount gives up on a command that goes on', { skip: longOnly }, async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  await duringCommand(pool.env, pool.name, async () => {
    const { daemon_pid } = await pool.status();
    const mount = await pool.ostraka(['mount', pool.name, pool.mountpoint], { mayFail: true });
    t.equal(mount.code, 4);
    t.match(mount.stderr, new RegExp(`ostraka: .*in use by "ostraka heal", process ${daemon_pid}`));
  });
});

t.test('a server waits for a command', async (t) => {
  const server = await TestServer.create(t, { disks: 1 });
  await server.start();
  await server.stop();
  const waits = (): Promise<void> =>
    until('the server waits', async () => WAITING.test(server.stdout) || server.hasExited, LIMIT_MS);
  const { started } = await duringCommand(server.env, 'main', async () => {
    server.spawn();
    await waits();
    t.notOk(server.hasExited, server.stderr);
    t.equal(await server.stop(), 0, 'it can be stopped meanwhile');

    const started = server.start();
    await waits();
    return { started };
  });
  await t.resolves(started);
  t.equal(await server.stop(), 0);
});

t.test('a server outwaits a long command, and lets others run meanwhile', { skip: longOnly }, async (t) => {
  const server = await TestServer.create(t, { disks: 1 });
  await server.start();
  await server.stop();
  const { started } = await duringCommand(server.env, 'main', async () => {
    const started = server.start();
    await until('the server waits', async () => WAITING.test(server.stdout), LIMIT_MS);
    t.match(await server.ostraka(['quota', 'list', 'main']), { code: 0 });
    return { started };
  });
  await t.resolves(started);
  t.equal(await server.stop(), 0);
});
