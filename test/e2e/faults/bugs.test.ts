/** A real daemon ends with exit code 70 after a programmer error, and not after bad input. */
import { readFile, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import t from 'tap';
import { pidsOf } from '../../support/janitor.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';

t.test('a TypeError during write-back ends the daemon, and the next one has what was committed', async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  pool.env.NODE_OPTIONS = `--import=${new URL('./bug-target.js', import.meta.url).href}`;
  await pool.mount();
  await writeFile(pool.at('before'), 'committed');
  await writeFile(pool.at('fails'), 'bug!'.repeat(100_000)).catch(() => undefined);
  await until('the daemon ends', async () =>
    (await pool.daemonLog()).some((line) => line.includes('exited with status 70')),
  );
  t.match((await pool.daemonLog()).join('\n'), /TypeError: injected by the test.*internal error/);
  // The pid file may still name the daemon that ended, while the keeper starts the next one.
  await until('the keeper and its daemons are gone', async () => {
    const pids = await pidsOf([pool.root]);
    for (const pid of pids) await pool.killPid(pid);
    return pids.length === 0;
  });
  await run('umount', ['-l', pool.mountpoint], { mayFail: true });
  await pool.mount();
  t.equal(await readFile(pool.at('before'), 'utf8'), 'committed');
});

t.test('a daemon that dies as soon as it has told the command that it is ready is replaced', async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  pool.env.NODE_OPTIONS = `--import=${new URL('./ready-target.js', import.meta.url).href}`;
  await pool.mount();
  await until('the keeper reacts', async () =>
    (await pool.daemonLog()).some((line) => line.includes('killed by signal 9; starting')),
  );
  await until('the pool is mounted', async () => (await pool.status().catch(() => undefined))?.state === 'mounted');
  t.pass('the next daemon serves the mount');
});

t.test('bad requests on the control socket are refused, and the daemon continues', async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  await pool.mount();
  const pid = await pool.pid();
  const socket = connect(join(pool.root, 'run', `${pool.name}.sock`));
  t.teardown(() => void socket.destroy());
  const answers = createInterface({ input: socket })[Symbol.asyncIterator]();
  const requests = [
    { verb: 'disk-add', directory: '/a\0b', zone: null },
    { verb: 'disk-remove', disk: '/a\0b', force: false },
    { verb: 'disk-add', directory: `/${'a'.repeat(5000)}`, zone: null },
    { verb: 'restart', command: ['/a\0b', ''] },
    { verb: 'job', kind: 'export', action: 'start', options: { path: '/a\0b' } },
    { verb: 'job', kind: 'export', action: 'start', options: { path: 7 } },
    { verb: 'job', kind: 'constructor', action: 'start' },
    { verb: 'job', kind: '__proto__', action: 'status' },
    { verb: 'where', ino: Number.MAX_SAFE_INTEGER, from: Number.MAX_SAFE_INTEGER },
    { verb: 'quota-show', ino: 2 ** 60 },
    null,
  ];
  for (const line of ['{', ...requests.map((request) => JSON.stringify(request))]) {
    socket.write(`${line}\n`);
    t.match((await answers.next()).value, /^\{"error":/, line.slice(0, 80));
  }
  t.equal((await pool.status()).daemon_pid, pid);
});
