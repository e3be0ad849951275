/** A daemon that another machine's backup has started gives way to the pool's own. */
import t from 'tap';
import { spawn } from 'node:child_process';
import { refuseMountedPool } from '../../../src/admin/client/pool-status.js';
import { resolveUserFolders } from '../../../src/pool/config/folders.js';
import { readDefinition } from '../../../src/pool/config/pool-definition.js';
import { TestPool, until, mainProgram } from '../../support/pool.js';

void t.test('it is stopped through its socket, because its pid may be of another PID namespace', async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  const session = spawn(process.execPath, [mainProgram, 'backup', 'serve', pool.name], {
    env: pool.env,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  t.teardown(() => void session.kill('SIGKILL'));
  await until('the session has opened the pool', async () => (await pool.status()).work === 'backup serve', 100_000);
  const folders = resolveUserFolders(pool.env, process.getuid?.() ?? 0);
  const definition = await readDefinition(folders, pool.name);
  await t.rejects(refuseMountedPool(folders, definition), { code: 'EBUSY' }, 'it does not give way to a command');
  const signals = t.capture(process, 'kill', process.kill.bind(process));
  await refuseMountedPool(folders, definition, { staysOpen: true });
  t.same(signals.args(), []);
  await until('the pool is closed', async () => (await pool.status()).daemon_pid === null);
});
