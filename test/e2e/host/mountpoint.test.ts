/** Tests that no file lands in the bare directory of a mount point, and that files which are there come to light. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, open, readdir, readFile, rm, rmdir, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import t, { type Test } from 'tap';
import { waitForExit } from '../../../src/admin/client/pool-status.js';
import type { DoctorReport } from '../../../src/admin/doctor/report.js';
import { listMountsAtPath } from '../../../src/frontend/fuse/mount-table.js';
import { findStrayFolders } from '../../../src/frontend/fuse/stray-files.js';
import { mainProgram, TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';

/** Prints the name of each file that it has synced, and retries at once after an error. */
const WRITER = `
import itertools, os, sys, time
for n in itertools.count():
    try:
        os.makedirs(sys.argv[1], exist_ok=True)
        with open(f'{sys.argv[1]}/{n}', 'w') as file:
            file.write('x')
            file.flush()
            os.fsync(file)
        print(n, flush=True)
        time.sleep(0.02)
    except OSError:
        time.sleep(0.001)
`;
const SLOW_MS = 300_000;

/** Runs `disturb` while a program writes, and checks that all its synced files are in the pool. */
async function writeThroughout(t: Test, pool: TestPool, disturb: () => Promise<void>): Promise<void> {
  const writer = spawn('python3', ['-c', WRITER, pool.at('inbox')], {
    env: pool.env,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const synced: string[] = [];
  createInterface({ input: writer.stdout }).on('line', (name) => synced.push(name));
  await until('the program writes', async () => synced.length > 0, SLOW_MS);
  await disturb();
  const before = synced.length;
  await until('the program writes again', async () => synced.length > before + 3, SLOW_MS);
  writer.kill();
  await once(writer, 'close');

  const inPool = await readdir(pool.at('inbox'));
  const missing = synced.filter((name) => !inPool.includes(name));
  t.same(missing, [], `all ${synced.length} synced files are in the pool`);
}

async function expectBareAfterUnmount(t: Test, pool: TestPool): Promise<void> {
  await pool.unmount();
  t.same(await listMountsAtPath(pool.mountpoint), []);
  t.same(await findStrayFolders(pool.mountpoint), []);
  await t.resolves(rmdir(pool.mountpoint), 'the directory is empty and not locked');
}

async function strayFilesPoint(pool: TestPool): Promise<unknown> {
  const { stdout } = await pool.ostraka(['doctor', pool.name, '--json'], { mayFail: true });
  const { points } = JSON.parse(stdout) as DoctorReport;
  return points.find(({ id }) => id === 'stray-files');
}

/** The runner gives each test file its own mount namespace. */
async function listInFstab(t: Test, pool: TestPool): Promise<void> {
  const fstab = join(pool.root, 'fstab');
  await writeFile(fstab, `${pool.name} ${pool.mountpoint} ostraka nofail 0 0\n`);
  await run('sh', ['-c', 'touch -a /etc/fstab && mount --bind "$1" /etc/fstab', 'sh', fstab]);
  t.teardown(() => run('umount', ['/etc/fstab']).then(() => undefined));
}

t.test('a daemon crashes, and its keeper starts the next', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  await pool.mount();
  await writeThroughout(t, pool, async () => pool.killPid(await pool.pid()));
  t.equal((await listMountsAtPath(pool.mountpoint)).length, 1);
  await expectBareAfterUnmount(t, pool);
});

for (const options of [[], ['--binding', 'fuse-native']]) {
  t.test(['a dead mount outlasts a check, until the next mount', ...options].join(' '), async (t) => {
    const pool = await TestPool.create(t, { disks: 1 });
    await pool.mount(...options);
    await writeThroughout(t, pool, async () => {
      await pool.kill9();
      await pool.ostraka(['check', pool.name]);
      await pool.mount(...options);
    });
    t.equal((await listMountsAtPath(pool.mountpoint)).length, 1);
    await expectBareAfterUnmount(t, pool);
  });
}

t.test('a daemon that may not lock the directory keeps one dead mount below its own', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  const command = [process.execPath, mainProgram, 'mount', pool.name, pool.mountpoint];
  const mount = (): Promise<unknown> =>
    run('setpriv', ['--bounding-set', '-linux_immutable', ...command], { env: pool.env });
  await mount();
  await writeThroughout(t, pool, async () => {
    for (let crashes = 0; crashes < 2; crashes++) await pool.kill9().then(mount);
  });
  t.equal((await listMountsAtPath(pool.mountpoint)).length, 2);
  await pool.ostraka(['restart', pool.name]);
  await expectBareAfterUnmount(t, pool);
});

t.test('a program that has entered the bare directory cannot write there after a crash', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  const bare = await open(pool.mountpoint);
  t.teardown(() => bare.close());
  const below = `/proc/self/fd/${bare.fd}/file`;
  await pool.mount();
  await writeFile(below, '');
  t.match(await strayFilesPoint(pool), { state: 'open', message: 'The mount hides files' });
  await rm(below);

  await pool.kill9();
  await pool.mount();
  await t.rejects(writeFile(below, ''), { code: 'EPERM' });
  await pool.ostraka(['restart', pool.name]);
  await t.rejects(writeFile(below, ''), { code: 'EPERM' });
  const pid = await pool.pid();
  await run('umount', [pool.mountpoint]);
  await waitForExit(pid);
  await t.resolves(writeFile(below, ''), 'the lock ends with the mount');
});

t.test('a writer that never syncs learns that its mount is dead', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  await pool.mount();
  await writeFile(pool.at('old'), 'x');
  await stat(pool.at('old'));
  const logs = await Promise.all(['old', 'new'].map((name) => open(pool.at(name), 'a')));
  t.teardown(() => Promise.allSettled(logs.map((log) => log.close())).then(() => undefined));
  for (const log of logs) await log.write('before\n');
  await pool.kill9();
  for (const log of logs) {
    const isRefused = (): Promise<boolean> =>
      log.write('after\n').then(
        () => false,
        () => true,
      );
    await t.resolves(until('the write fails', isRefused, 20_000));
  }
});

t.test("an administrator's own lock stays", async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  await run('chattr', ['+i', pool.mountpoint]);
  await pool.mount();
  await pool.kill9();
  await pool.mount();
  await pool.unmount();
  await pool.ostraka(['destroy', pool.name, '--confirm', pool.name]);
  await t.rejects(writeFile(pool.at('file'), ''), { code: 'EPERM' });
});

t.test('files below a dead mount are moved aside and reported', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  await mkdir(pool.at('inbox'));
  await writeFile(pool.at('inbox/mail'), 'hidden');
  await t.rejects(pool.mount(), /not empty/);
  await pool.mount('-o', 'nonempty');
  t.same(await findStrayFolders(pool.mountpoint), [], 'the operator has asked to hide them');
  await pool.kill9();

  const { stderr } = await pool.mount();
  const [folder = ''] = await findStrayFolders(pool.mountpoint);
  t.equal(await readFile(join(folder, 'inbox/mail'), 'utf8'), 'hidden');
  t.match(stderr, folder);
  t.match((await pool.ostraka(['events', pool.name, '--json'])).stdout, 'files-hidden');
  t.match(await strayFilesPoint(pool), { state: 'open', message: folder });
  await pool.unmount();
  t.same(await readdir(pool.mountpoint), []);
});

t.test('a line in fstab keeps the directory locked while the pool is not mounted', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  await listInFstab(t, pool);
  await mkdir(pool.at('volume/of/a/container'), { recursive: true });

  await pool.mount();
  await writeThroughout(t, pool, async () => {
    await pool.ostraka(['unmount', pool.name, '--lazy']);
    t.same(await readdir(pool.mountpoint), []);
    await pool.mount();
  });
  await pool.unmount();
  await t.rejects(writeFile(pool.at('file'), ''), { code: 'EPERM' });
  const { stderr } = await pool.ostraka(['destroy', pool.name, '--confirm', pool.name]);
  t.match(stderr, `chattr -i ${pool.mountpoint}`);
  await t.rejects(writeFile(pool.at('file'), ''), { code: 'EPERM' }, 'the line may be meant for a new pool');
});

t.test('the directory stays locked when its former pool is destroyed', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  await pool.ostraka(['init', 'former', '--disk', await mkdtemp(join(pool.root, 'disk'))]);
  await pool.ostraka(['mount', 'former', pool.mountpoint]);
  await pool.ostraka(['unmount', 'former']);
  await listInFstab(t, pool);
  await pool.mount();
  await pool.unmount();
  await pool.ostraka(['destroy', 'former', '--confirm', 'former']);
  await t.rejects(writeFile(pool.at('file'), ''), { code: 'EPERM' });
});

t.test('the source of a bind mount is not removed from below a dead mount', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  const bound = await mkdtemp(join(pool.root, 'bound'));
  await mkdir(pool.at('volume'));
  await run('mount', ['--bind', pool.at('volume'), bound]);
  await pool.mount('-o', 'nonempty');
  await pool.kill9();
  await listInFstab(t, pool);
  const { stderr } = await pool.mount();
  t.match(stderr, 'cannot be locked');
  await t.resolves(writeFile(join(bound, 'file'), ''));
  await run('umount', [bound]);
});

const AS_USER = ['--reuid=65534', '--regid=65534', '--clear-groups'];
const probe = await run('setpriv', [...AS_USER, 'test', '-w', '/dev/fuse', '-a', '-r', mainProgram], { mayFail: true });
const skip = probe.code !== 0 && 'other users cannot mount this checkout';

t.test("a user's mount point loses its search permission, and its stray files are moved aside", { skip }, async (t) => {
  const pool = await TestPool.create(t, { disks: 1, raw: true });
  const asUser = (...words: string[]): Promise<unknown> => run('setpriv', [...AS_USER, ...words], { env: pool.env });
  const ostraka = (...words: string[]): Promise<unknown> => asUser(process.execPath, mainProgram, ...words);
  await run('chown', ['-R', '65534', pool.root]);
  await run('chmod', ['775', pool.mountpoint]);
  await ostraka('init', pool.name, '--disk', ...pool.disks);
  await writeFile(pool.at('early'), 'hidden');
  await ostraka('mount', pool.name, pool.mountpoint, '-o', 'nonempty');
  await pool.kill9();

  await ostraka('mount', pool.name, pool.mountpoint);
  const [folder = ''] = await findStrayFolders(pool.mountpoint);
  t.equal(await readFile(join(folder, 'early'), 'utf8'), 'hidden');
  await ostraka('unmount', pool.name);
  t.equal((await stat(pool.mountpoint)).mode & 0o7777, 0o775, 'the lock has ended');
  await asUser('touch', pool.at('early'));
  await ostraka('mount', pool.name, pool.mountpoint, '-o', 'nonempty');
  await pool.kill9();
  await asUser('chmod', 'u-w', pool.root);
  await ostraka('mount', pool.name, pool.mountpoint);
  const doctor = await run('setpriv', [...AS_USER, process.execPath, mainProgram, 'doctor', pool.name], {
    env: pool.env,
    mayFail: true,
  });
  t.match(doctor.stdout, 'The mount hides files', 'files that cannot be moved are reported');
  await asUser('chmod', 'u+w', pool.root);
  await ostraka('unmount', pool.name);
  await asUser('rm', pool.at('early'));

  for (const round of ['first', 'second']) {
    await ostraka('mount', pool.name, pool.mountpoint);
    if (round === 'first') await listInFstab(t, pool);
    await asUser('touch', pool.at(round));
    await ostraka('unmount', pool.name);
    await t.rejects(asUser('touch', pool.at('late')), /Permission denied/);
    await t.rejects(asUser('rsync', '-a', `${folder}/`, pool.mountpoint), /Permission denied/);
  }
});
