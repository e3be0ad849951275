/** Tests that a pool has one owner (I9), and covers refused mounts, damaged superblocks and a clean stop. */
import t from 'tap';
import { mkdir, open, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { TestPool, until } from '../support/pool.js';
import { run } from '../support/run.js';
import { longOnly } from '../support/tier.js';

t.test('a second mount of a mounted pool is refused with the owner’s pid', async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  const pid = (await pool.status()).daemon_pid;
  const other = join(pool.root, 'other');
  await mkdir(other);
  const second = await pool.ostraka(['mount', pool.name, other], { mayFail: true });
  t.not(second.code, 0);
  t.match(second.stderr, new RegExp(String(pid)));
  // The same applies to a user with another configuration directory, which knows only the disks.
  const env = {
    ...pool.env,
    OSTRAKA_CONFIG_DIR: join(pool.root, 'c2'),
    OSTRAKA_STATE_DIR: join(pool.root, 's2'),
    OSTRAKA_RUN_DIR: join(pool.root, 'r2'),
  };
  await pool.ostraka(['import', ...pool.disks.flatMap((disk) => ['--disk', disk])], { env, mayFail: true });
  const third = await pool.ostraka(['mount', pool.name, other], { env, mayFail: true });
  t.not(third.code, 0);
  t.match(third.stderr, new RegExp(String(pid)));
  await writeFile(pool.at('still'), 'fine');
  t.equal(await readFile(pool.at('still'), 'utf8'), 'fine');
  await pool.unmount();
});

t.test(
  'the run folder goes, as it does when a user logs out: commands find the daemon again',
  { skip: longOnly },
  async (t) => {
    const pool = await TestPool.create(t);
    await pool.mount();
    const { daemon_pid: pid } = await pool.status();
    const folder = pool.env.OSTRAKA_RUN_DIR ?? '';
    await rm(folder, { recursive: true });
    await until('it is found', async () => (await pool.status()).daemon_pid === pid);
    t.same((await readdir(folder)).sort(), [`${pool.name}.pid`, `${pool.name}.sock`]);
    await writeFile(pool.at('file'), 'content');
    await pool.unmount();
    t.same(await readdir(folder), []);
  },
);

t.test(
  'commands with another run folder, as in cron, find the daemon; where they cannot, they do not say that nothing is open',
  async (t) => {
    const pool = await TestPool.create(t);
    await pool.mount();
    const state = pool.env.OSTRAKA_STATE_DIR ?? '';
    const env = { ...pool.env, OSTRAKA_RUN_DIR: join(pool.root, 'r2') };
    t.match(await pool.ostraka(['list'], { env }), { stdout: new RegExp(`${pool.name} +mounted`) });
    t.match(await pool.ostraka(['sync', pool.name], { env }), { stdout: /is durable/ });
    const stranger = { ...env, OSTRAKA_STATE_DIR: join(pool.root, 's2') };
    for (const verb of ['sync', 'unmount']) {
      const { code, stdout, stderr } = await pool.ostraka([verb, pool.name], { env: stranger, mayFail: true });
      t.not(code, 0);
      t.match(stderr, new RegExp(`is open, but process ${await pool.pid()} `));
      t.notMatch(stdout + stderr, /durable/);
    }
    await pool.ostraka(['restart', pool.name], { env });
    await pool.ostraka(['unmount', pool.name], { env });
    t.match(await pool.ostraka(['list'], { env }), { stdout: new RegExp(`${pool.name} +unmounted`) });
    t.notOk((await readdir(state)).some((name) => name.endsWith('.sock')));
    t.match(await pool.ostraka(['sync', pool.name], { mayFail: true }), { stdout: '', stderr: /nothing was synced/ });
  },
);

t.test('pools of one name in two configuration folders are not taken for each other', { skip: longOnly }, async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  const env = { ...pool.env, OSTRAKA_CONFIG_DIR: join(pool.root, 'c2'), OSTRAKA_RUN_DIR: join(pool.root, 'r2') };
  const disk = join(pool.root, 'another');
  await mkdir(disk);
  await pool.ostraka(['init', pool.name, '--disk', disk], { env });
  for (const verb of ['sync', 'unmount']) {
    t.match(await pool.ostraka([verb, pool.name], { env, mayFail: true }), { stdout: '', stderr: /is not mounted/ });
  }
  t.equal((await pool.status()).state, 'mounted');
  await pool.unmount();
});

t.test(
  'a daemon that does not answer hides no other pool, and does later nothing that was given up',
  { skip: longOnly },
  async (t) => {
    const pool = await TestPool.create(t);
    const other = join(pool.root, 'other');
    await mkdir(other);
    await pool.ostraka(['init', 'other', '--disk', other]);
    await pool.mount();
    const pid = await pool.pid();
    const silent = new RegExp(`process ${pid}, does not answer[^]*what to do: `);
    process.kill(pid, 'SIGSTOP');
    const asked = [['list'], ['status'], ['disk', 'list', pool.name], ['unmount', pool.name], ['sync', pool.name]];
    const [list, status, ...others] = await Promise.all(asked.map((args) => pool.ostraka(args, { mayFail: true })));
    process.kill(pid, 'SIGCONT');
    t.match(list, { code: 0, stdout: /other +unmounted/, stderr: silent });
    t.match(status, { code: 1, stdout: /pool +other/, stderr: silent });
    for (const result of others) t.match(result, { code: 1, stderr: silent });
    t.match(await pool.status(), { state: 'mounted', daemon_pid: pid });
  },
);

t.test('mount refuses what cannot work, and nothing is lost', { skip: longOnly }, async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  await writeFile(pool.at('file'), 'content');
  await pool.unmount();
  const refused = async (args: string[], pattern: RegExp): Promise<void> => {
    const result = await pool.ostraka(args, { mayFail: true });
    t.not(result.code, 0, args.join(' '));
    t.match(result.stderr, pattern, args.join(' '));
  };
  await refused(['mount', 'nobody-knows', pool.mountpoint], /nobody-knows/);
  await refused(['mount', pool.name, join(pool.root, 'missing')], /missing/);
  await writeFile(join(pool.root, 'plain'), '');
  await refused(['mount', pool.name, join(pool.root, 'plain')], /director/);
  await refused(['mount', pool.name, '/proc'], /proc/);
  await refused(['unmount', pool.name], /not mounted/);
  await refused(['status', 'nobody-knows'], /nobody-knows/);
  await pool.mount();
  t.equal(await readFile(pool.at('file'), 'utf8'), 'content');
  await pool.unmount();
});

t.test('damaged superblocks', async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  await writeFile(pool.at('file'), 'content');
  await pool.unmount();
  for (const i of [0, 5]) {
    const file = await open(join(pool.disks[i] ?? '', 'ostraka.superblock'), 'r+');
    const size = (await file.stat()).size;
    await file.write(Buffer.alloc(size, 0x5a), 0, size, 0);
    await file.close();
  }
  await pool.mount();
  t.equal(await readFile(pool.at('file'), 'utf8'), 'content', 'two damaged superblocks: two disks offline');
  const status = await pool.status();
  t.equal(status.disks.filter((disk) => disk.state !== 'online').length, 2);
  await pool.unmount();
  const damaged = await readFile(join(pool.disks[0] ?? '', 'ostraka.superblock'));
  t.ok(
    damaged.every((byte) => byte === 0x5a),
    'a damaged superblock is not overwritten',
  );
});

t.test('the daemon stops cleanly on SIGTERM', async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  await writeFile(pool.at('file'), 'content');
  const pid = (await pool.status()).daemon_pid ?? 0;
  process.kill(pid, 'SIGTERM');
  await until('unmounted', async () => !(await readFile('/proc/mounts', 'utf8')).includes(pool.mountpoint));
  await until('gone', async () => (await pool.status()).daemon_pid === null);
  await pool.mount();
  t.equal(await readFile(pool.at('file'), 'utf8'), 'content');
  await pool.unmount();
  t.notMatch((await run('cat', ['/proc/mounts'])).stdout, new RegExp(pool.mountpoint));
});
