/** No command gives an all-clear for a pool that has a problem (I8). */
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { exitCodes } from '../../src/cli/shared/exit-codes.js';
import type { StatusReport } from '../../src/admin/monitoring/api/status-report.js';
import { TestPool, until } from '../support/pool.js';
import { run, type RunResult } from '../support/run.js';
import { randomFile } from '../support/tree.js';
import { longOnly } from '../support/tier.js';

const MiB = 1024 ** 2;
const FOUND = exitCodes.found.code;
const asRoot = { skip: process.geteuid?.() !== 0 && 'needs root' };

const verb = (pool: TestPool, name: string, ...more: string[]): Promise<RunResult> =>
  pool.ostraka([name, pool.name, ...more], { mayFail: true });
const report = async (pool: TestPool): Promise<StatusReport> =>
  (await pool.json(['status', pool.name])) as StatusReport;
const healthFile = (pool: TestPool): Promise<string> => readFile(pool.at('.ostraka', 'health'), 'utf8');

t.test('a disk is moved away from a mounted pool', async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  const disk = must(pool.disks[2], 'the third disk');
  await pool.mount();
  await randomFile(pool.at('file'), 2 * MiB);
  await verb(pool, 'sync');
  t.match(await verb(pool, 'heal', '--watch'), {
    code: 0,
    stdout: /1 blob is intact.*\n.*survives the loss of any 1 disk.*\nPool health: good\.\n$/,
  });
  t.match(
    await verb(pool, 'status', '--check'),
    { code: 0, stdout: /health {2}good[^]*warning: these disks are on one file system/ },
    'folders of one file system cause a warning, not ill health',
  );

  await rename(disk, `${disk}.gone`);
  t.match(await healthFile(pool), /^degraded\n[^]*Disk 3 .* is offline/, 'the very next read shows it');
  const status = await verb(pool, 'status', '--check');
  t.match(status, { code: FOUND, stdout: /health {2}degraded[^]*Disk 3 .* is offline: / });
  t.notMatch(status.stdout, /are intact|endangered {2}nothing/);
  t.equal((await verb(pool, 'status')).code, 0, 'without --check the exit code only says that the command worked');
  t.match((await pool.ostraka(['list'])).stdout, / degraded\n$/);
  for (const args of [['heal'], ['check', '--data'], ['scrub', '--watch']] as const) {
    const { code, stdout } = await verb(pool, args[0], ...args.slice(1));
    t.match(stdout, /Disk 3 .* is offline[^]*Pool health: degraded\.\n$/, args[0]);
    t.notMatch(stdout, /are intact|has no faults|No record is damaged/, args[0]);
    if (args[0] === 'check') t.equal(code, FOUND);
  }

  await rename(`${disk}.gone`, disk);
  await until('the pool is healthy again', async () => (await healthFile(pool)) === 'good\n', 60_000);
});

t.test('a pool that is not mounted', async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  t.match(
    await verb(pool, 'status', '--check'),
    { code: FOUND, stdout: /health {2}unknown/ },
    'what was not checked is not healthy',
  );
  t.match(await report(pool), { warnings: [/on one file system/] });
  await rm(must(pool.disks[0], 'a disk'), { recursive: true });
  t.match(await report(pool), { health: 'degraded', problems: [{ code: 'disks-missing' }, { code: 'disk-offline' }] });
  await rm(must(pool.disks[1], 'a disk'), { recursive: true });
  t.match(await report(pool), { health: 'failing', problems: [{ code: 'disks-missing' }, { code: 'no-quorum' }] });
  t.match(await verb(pool, 'check'), { code: FOUND, stdout: /The pool is read-only[^]*Pool health: failing/ });
  const none = await pool.ostraka(['status', '--check'], {
    mayFail: true,
    env: { ...pool.env, OSTRAKA_CONFIG_DIR: pool.scratch() },
  });
  t.equal(none.code, FOUND, 'a machine that has lost its pool definitions is not healthy either');
});

t.test('another program uses up the inodes of a disk', { skip: longOnly || asRoot.skip }, async (t) => {
  const pool = await TestPool.create(t, { disks: 3, raw: true });
  const small = pool.scratch('small');
  await mkdir(small, { recursive: true });
  await run('mount', ['-t', 'tmpfs', '-o', 'size=200M,nr_inodes=100', 'none', small]);
  t.teardown(async () => void (await run('umount', ['-l', small])));
  for (const name of ['pool', 'other']) await mkdir(join(small, name));
  pool.disks[0] = join(small, 'pool');
  await pool.init();
  await pool.mount();
  t.equal(await healthFile(pool), 'good\n');
  await Promise.allSettled(Array.from({ length: 100 }, (_, n) => writeFile(join(small, 'other', String(n)), '')));
  t.match(await healthFile(pool), /^failing\nWrites fail with ENOSPC[^]*Disk 1 .* is out of inodes/);
  await pool.unmount();
  t.match(await report(pool), { health: 'failing', problems: [{ code: 'pool-full' }, { code: 'no-inodes' }] });
  await rm(join(small, 'other'), { recursive: true });
  t.same((await report(pool)).problems, []);
  await run('mount', ['-o', 'remount,ro', small]);
  t.match(await report(pool), { health: 'degraded', problems: [{ code: 'disk-read-only' }] });
});

t.test('btrfs subvolumes share one device and its space', { skip: longOnly || asRoot.skip }, async (t) => {
  const pool = await TestPool.create(t, { disks: 1, raw: true, loopBytes: 600 * MiB, fileSystem: 'btrfs' });
  const device = must(pool.disks[0], 'the file system');
  const subvolumes = ['a', 'b', 'c', 'd'].map((name) => join(device, name));
  for (const path of subvolumes) await run('btrfs', ['subvolume', 'create', path]);
  t.match(
    (await verb(pool, 'init', '--disk', ...subvolumes.slice(0, 3))).stderr,
    /on one file system and fail together: .*a, .*b, .*c\./,
  );
  await pool.mount();
  const available = async (path: string): Promise<number> =>
    Number((await run('df', ['--output=avail', path])).stdout.trim().split('\n').at(-1));
  const offered = await available(pool.mountpoint);
  const real = await available(device);
  t.ok(offered > 0 && offered < real, `df offers ${offered} KiB of ${real} KiB`);
  t.match(
    (await pool.ostraka(['disk', 'add', pool.name, must(subvolumes[3], 'the fourth')])).stderr,
    /fail together: .*c, .*d\./,
  );
  t.match(await report(pool), { warnings: [/fail together/] });
  await pool.unmount();
});
