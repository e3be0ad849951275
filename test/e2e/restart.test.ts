/**
 * Tests that programs notice only a pause when a mount's daemon is replaced on request, hits a bug or is killed. The
 * keeper or a service manager holds the connection to the kernel meanwhile. Here the keeper stands in for the service
 * manager; `long/operations/systemd.test.ts` uses a real one.
 */
import t, { type Test } from 'tap';
import { resolveUserFolders } from '../../src/pool/config/folders.js';
import { readDefinition } from '../../src/pool/config/pool-definition.js';
import { sharedPath } from '../../src/pool/config/shared-files.js';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { chmod, mkdir, open, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package-root.js';
import { pattern } from '../engine/namespace/fixture.js';
import { buildAgent, cannotRun, ext4 } from '../posix/targets.js';
import { cannotResend } from '../support/place.js';
import { mainProgram, sleep, TestPool, until } from '../support/pool.js';
import { run } from '../support/run.js';
import { byTier, longOnly } from '../support/tier.js';

const program = (name: string): string => fileURLToPath(new URL(`../../../test/e2e/programs/${name}`, import.meta.url));
/** Loaded by the daemon before anything else of it. */
const crashing = new URL('./crashing.js', import.meta.url).href;

class Program {
  readonly child: ChildProcess;
  readonly #lines: AsyncIterator<string, undefined>;
  #errors = '';

  constructor(t: Test, command: string, args: readonly string[], env = process.env) {
    this.child = spawn(command, args, { stdio: ['pipe', 'pipe', 'pipe'], env });
    t.teardown(() => void this.child.kill('SIGKILL'));
    this.#lines = createInterface({ input: must(this.child.stdout, 'a pipe') })[Symbol.asyncIterator]();
    must(this.child.stderr, 'a pipe').on('data', (text) => (this.#errors += String(text)));
  }

  /** Returns the process's next line of output, or its error output if it exited instead. */
  async said(): Promise<string> {
    const next = await this.#lines.next();
    return next.done === true ? `ended: ${this.#errors}` : next.value;
  }

  goOn(): void {
    this.child.stdin?.write('\n');
  }
}

async function holding(t: Test, pool: TestPool, name: string, ...more: string[]): Promise<Program> {
  await mkdir(pool.at(name));
  const holder = new Program(t, 'python3', [program('holding.py'), pool.at(name), ...more]);
  t.equal(await holder.said(), 'ready');
  return holder;
}

async function restartKeepingMount(t: Test, pool: TestPool): Promise<void> {
  const { stdout, stderr } = await pool.ostraka(['restart', pool.name]);
  t.match(stdout, /Restarted the daemon/);
  t.notMatch(stderr, /mounted again/);
}

t.test('ostraka restart warns when the pool had to be mounted again', { skip: longOnly }, async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  const file = await open(pool.at('held'), 'w');
  const folders = resolveUserFolders(pool.env, 0);
  await rm(await sharedPath(folders, await readDefinition(folders, pool.name), 'mount'));
  const { stderr } = await pool.ostraka(['restart', pool.name]).finally(() => file.close().catch(() => undefined));
  t.match(stderr, /had to be mounted again, so programs must reopen their files/);
  await pool.unmount();
});

t.test('ostraka restart', async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  const holder = await holding(t, pool, 'held');
  const before = await pool.status();
  const large = pattern(60_000_000, 3);
  const writing = writeFile(pool.at('large'), large);
  for (let i = 0; i < byTier(1, 3); i++) await restartKeepingMount(t, pool);
  await writing;
  t.ok((await readFile(pool.at('large'))).equals(large), 'what was written meanwhile is whole');
  t.equal((await pool.status()).daemon_pid, before.daemon_pid, 'a supervisor of the process continues');
  holder.goOn();
  t.equal(await holder.said(), 'well', 'open files, locks, working directory and listing go on');
  await pool.remount();
  t.ok((await readFile(pool.at('large'))).equals(large), 'and in the next mount');
  t.same(await pool.ostraka(['check', pool.name]).then(({ code }) => code), 0);
  t.equal((await pool.ostraka(['restart', 'nothing'], { mayFail: true })).code, 3);
  await pool.unmount();
  t.match((await pool.ostraka(['restart', pool.name], { mayFail: true })).stderr, /is not mounted/);
});

/** The kernel waits for an answer to a write before it lets us answer such a program. */
t.test('while programs ask where the data of their files begins', { skip: longOnly }, async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  const asking = new Program(t, 'python3', [program('holes.py'), pool.mountpoint]);
  t.equal(await asking.said(), 'ready');
  for (let i = 0; i < 3; i++) await restartKeepingMount(t, pool);
  asking.goOn();
  t.equal(await asking.said(), 'well');
  await pool.unmount();
});

const STOP_AFTER_MS = [100, 800, 1500];

t.test('a stop in the middle of it', { skip: longOnly }, async (t) => {
  const pool = await TestPool.create(t);
  for (const afterMs of STOP_AFTER_MS) {
    await pool.mount();
    await writeFile(pool.at(`f${afterMs}`), pattern(100_000, afterMs));
    const pid = await pool.pid();
    const restarted = pool.ostraka(['restart', pool.name], { mayFail: true });
    await sleep(afterMs);
    process.kill(pid, 'SIGTERM');
    await restarted;
    // A signal kills the next daemon before it has installed its handlers, and a further daemon then unmounts.
    await until(`unmounted, after ${afterMs} ms`, async () => (await pool.status()).state === 'unmounted');
  }
  await pool.mount();
  for (const afterMs of STOP_AFTER_MS) t.ok((await readFile(pool.at(`f${afterMs}`))).equals(pattern(100_000, afterMs)));
  await pool.unmount();
});

const skip = cannotResend();
/** Each at another place; in two mounts, since a daemon is not started again for ever. */
const BUGS = [4, 8];

t.test('killed', { skip }, async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  const holder = await holding(t, pool, 'held', 'saved');
  const pids = [];
  for (let i = 0; i < byTier(2, 3); i++) {
    const pid = await pool.pid();
    pids.push(pid);
    await pool.killPid(pid);
    // A request waits for the next daemon.
    await writeFile(pool.at(`f${i}`), `written by ${pid}'s successor`);
  }
  holder.goOn();
  t.equal(await holder.said(), 'well');
  await pool.remount();
  for (const [i, pid] of pids.entries()) {
    t.equal(await readFile(pool.at(`f${i}`), 'utf8'), `written by ${pid}'s successor`);
  }
  t.equal(await readFile(pool.at('held/log'), 'utf8'), 'one\ntwo\n');
  // That is not for ever.
  for (let i = 0; (await pool.status()).state !== 'dead'; i++) {
    if (i > 5) throw new Error('it is started again and again');
    await pool.killPid(await pool.pid());
    await readFile(pool.at('f0')).catch((error: NodeJS.ErrnoException) => t.match(error.code, /ENOTCONN|ECONNABORTED/));
  }
  t.ok((await pool.daemonLog()).some((line) => line.includes('is not started again')));
  await pool.unmount();
});

const ROUNDS_MAX = 4;

/** The kernel keeps recently written pages, but occasionally drops one early. The writer then gets an error. */
t.test('killed while a file is being written', { skip }, async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  const large = pattern(150_000_000, 5);
  const failedWithEio = (error: NodeJS.ErrnoException): boolean => {
    t.equal(error.code, 'EIO');
    return false;
  };
  let round = 0;
  for (let whole = false; !whole && round < ROUNDS_MAX; round++) {
    const writing = writeFile(pool.at('large'), large).then(() => true, failedWithEio);
    await until('it is being written', async () => (await stat(pool.at('large'))).size > 20_000_000, 30_000, 2);
    await pool.killPid(await pool.pid());
    whole = await writing;
    // The kernel keeps the size of lost writes for a moment, and a read of those bytes fails.
    const isIntact = await readFile(pool.at('large')).then((content) => content.equals(large), failedWithEio);
    t.equal(isIntact, whole, 'it is intact, or its writer got an error');
  }
  t.comment(`whole in round ${round}`);
  await pool.remount();
  t.ok((await readFile(pool.at('large'))).equals(large), 'also on the disks');
  await pool.unmount();
});

/**
 * The daemon has asked the kernel to write back and waits for its own replies, which could make it impossible to kill.
 */
t.test('killed while the kernel writes back for it', { skip: longOnly || skip }, async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  await writeFile(pool.at('f'), 'content');
  const seeking = new Program(t, 'python3', [program('holes.py'), pool.mountpoint, 'lossy']);
  t.equal(await seeking.said(), 'ready');
  for (let i = 0; i < 2; i++) {
    const pid = await pool.pid();
    await pool.killPid(pid);
    await until(
      'another one serves',
      async () => (await pool.pid()) !== pid && (await pool.status()).state === 'mounted',
    );
  }
  seeking.goOn();
  t.equal(await seeking.said(), 'well');
  t.equal(await readFile(pool.at('f'), 'utf8'), 'content');
  await pool.unmount();
});

/**
 * The daemon as a service: `mount --foreground` becomes the daemon, and the keeper is its service manager
 * (sd_notify(3)).
 */
async function service(t: Test, pool: TestPool): Promise<ChildProcess> {
  const keeper = join(packageRoot, 'native/fuse/build/Release/ostraka-keeper');
  const command = [process.execPath, mainProgram, 'mount', pool.name, pool.mountpoint, '--foreground'];
  const { child } = new Program(t, keeper, ['5', '600', ...command], pool.env);
  await until('it serves', async () => (await pool.status()).state === 'mounted');
  return child;
}

t.test('killed under a service manager', { skip: longOnly || skip }, async (t) => {
  const pool = await TestPool.create(t);
  const manager = await service(t, pool);
  const holder = await holding(t, pool, 'held', 'saved');
  const source = join(pool.root, 'busy');
  await writeFile(source, pattern(3_000_000, 1));
  for (let i = 0; i < 3; i++) {
    // Pending requests keep waiting. The copy runs in a child: a process with a file open on the mount cannot start a
    // program until the mount is served again, because doing so closes the file.
    const busy = run('cp', [source, pool.at(`busy${i}`)], { mayFail: true });
    const pid = await pool.pid();
    manager.kill('SIGSTOP');
    await pool.killPid(pid);
    if (i === 0) {
      const asked = [
        ['recover', pool.name],
        ['index', 'import', pool.name, source],
        ['import', '--disk', ...pool.disks],
      ];
      // No other command can take the pool meanwhile.
      for (const refused of await Promise.all(asked.map((args) => pool.ostraka(args, { mayFail: true })))) {
        t.match(refused, { code: 4, stderr: /its daemon is being replaced/ });
      }
    }
    const check = i > 0 ? undefined : pool.ostraka(['check', pool.name]);
    manager.kill('SIGCONT');
    await until('started again', async () => (await pool.pid()) !== pid && (await pool.status()).state === 'mounted');
    await check;
    const { code, stderr } = await busy;
    if (code !== 0) {
      t.match(stderr, /Input\/output error/, 'of a file that is just being written, something may be lost');
    } else {
      t.ok((await readFile(pool.at(`busy${i}`))).equals(pattern(3_000_000, 1)));
    }
  }
  holder.goOn();
  t.equal(await holder.said(), 'well');
  manager.kill('SIGTERM');
  await once(manager, 'close');
  t.equal(manager.exitCode, 0, 'a stop unmounts it');
  await pool.mount();
  t.equal(await readFile(pool.at('held/log'), 'utf8'), 'one\ntwo\n');
  await pool.unmount();
});

t.test('what the last daemon left says nothing to the next one', { skip: longOnly || skip }, async (t) => {
  const pool = await TestPool.create(t);
  const manager = await service(t, pool);
  await writeFile(pool.at('f'), 'content');
  const file = await open(pool.at('f'));
  const folders = resolveUserFolders(pool.env, 0);
  const state = await sharedPath(folders, await readDefinition(folders, pool.name), 'mount');
  // As of a version to come.
  await writeFile(state, Buffer.from(Float64Array.of(2).buffer), { flag: 'r+' });
  const pid = await pool.pid();
  await pool.killPid(pid);
  await until(
    'it is mounted again',
    async () => (await pool.pid()) !== pid && (await readFile(pool.at('f'), 'utf8')) === 'content',
  );
  await t.rejects(
    file.stat(),
    { code: /ENOTCONN|ECONNABORTED/ },
    'a program with an open file gets an error, and does not wait',
  );
  await file.close().catch(() => undefined);
  manager.kill('SIGTERM');
  await once(manager, 'close');
  t.equal(manager.exitCode, 0);
});

/**
 * A daemon that ends between its work and its answer: what the kernel sends again must not be done twice, or refused
 * because it was done.
 */
t.test('a bug in the daemon', { skip: longOnly || skip || (await cannotRun()) }, async (t) => {
  const stress = await buildAgent(t, 'stress');
  const pool = await TestPool.create(t);
  await chmod(pool.root, 0o755);
  const local = await ext4(t, 256 * 1024 ** 2);
  const bugs = async (): Promise<number> =>
    (await pool.daemonLog()).filter((line) => line.includes('a bug of the test')).length;
  let lost = 0;
  let seed = 1;
  for (const wanted of BUGS) {
    await pool.ostraka(['mount', pool.name, pool.mountpoint], {
      env: { ...pool.env, NODE_OPTIONS: `--import=${crashing}` },
    });
    for (; (await bugs()) < wanted; seed++) {
      const results: string[][] = [];
      for (const parent of [local, pool.mountpoint]) {
        const folder = join(parent, String(seed));
        await mkdir(folder);
        await chmod(folder, 0o777);
        results.push((await run(stress, [folder, String(seed), '300', 'l'], { mayFail: true })).stdout.split('\n'));
        await rm(folder, { recursive: true });
      }
      const [want = [], got = []] = results;
      const at = want.findIndex((line, i) => got[i] !== line);
      if (at < 0) continue;
      // Data that was written but not closed is lost with the daemon, and close reports that.
      t.match(got[at], /close EIO$/, `seed ${seed}: "${want[at]}"`);
      lost++;
    }
    await pool.unmount();
  }
  t.comment(`${await bugs()} bugs, ${lost} files lost`);
  t.equal((await pool.ostraka(['check', pool.name, '--data'], { mayFail: true })).code, 0);
});

t.test('the working index is damaged while it is in use', { skip }, async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  const names = Array.from({ length: 400 }, (_, i) => `f${i}`);
  const write = (name: string): Promise<void> => writeFile(pool.at(name), name);
  for (const name of names.slice(0, 200)) await write(name);
  await sleep(1000);
  const found = await run('find', [join(pool.root, 'state'), '-name', 'working-*.sqlite']);
  for (const suffix of ['', '-wal']) {
    const path = found.stdout.trim() + suffix;
    await writeFile(path, Buffer.alloc((await stat(path)).size, 'x'), { flag: 'r+' });
  }
  // It reads all of it: what is kept in memory may be enough for others for a long time.
  await pool.ostraka(['check', pool.name], { mayFail: true });
  // Each waits at most until there is a new one.
  for (const name of names.slice(200)) {
    await write(name);
    await sleep(5);
  }
  for (const name of names) t.equal(await readFile(pool.at(name), 'utf8'), name);
  t.ok((await pool.daemonLog()).some((line) => line.includes('the working replica of the index has failed')));
  t.equal((await pool.ostraka(['check', pool.name])).code, 0);
  await pool.unmount();
});
