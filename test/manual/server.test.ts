/** Runs the guide to `ostraka server`. */
import { readFile } from 'node:fs/promises';
import t from 'tap';
import { Guide } from '../support/manual/guide.js';
import { Machine } from '../support/manual/machine.js';
import { until } from '../support/pool.js';

t.test('a server starts, and an emptied disk is replaced', async (t) => {
  const machine = await Machine.withDisks(t, 'main', ['a', 'b', 'c']);
  const { pool } = machine;
  Object.assign(pool.env, { OSTRAKA_STATE_DIR: '', OSTRAKA_LISTEN: '127.0.0.1:0', OSTRAKA_CONSOLE: '127.0.0.1:0' });
  const guide = await Guide.open(t, 'docs/start/server.md', machine);

  const start = await guide.skip('ostraka server');
  await machine.shell(`${start.command} >server.log 2>&1 &`);
  const readLog = (): Promise<string> => readFile(machine.real('/root/server.log'), 'utf8');
  await until('the server has started', async () => /could still lose your files/.test(await readLog()), 180_000);
  const log = await readLog();
  // The daemon's lines, which are JSON, may come between any two of the command's.
  await guide.check(start, machine.shown(log.replace(/^\{.*\n?/gm, '')));

  await guide.runUntil('disk replace');
  await machine.shell('rm -rf /mnt/b/*');
  await guide.finish();
  // The new disk's copy of the index may still be catching up.
  const isHealthy = async (): Promise<boolean> => (await pool.status()).health === 'good';
  await t.resolves(until('the pool is healthy', isHealthy, 60_000));
});
