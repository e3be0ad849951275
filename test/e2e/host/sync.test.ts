/** Tests that sync(2), syncfs(2) and umount(2) wait until everything is durable, and never without end (I22). */
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { release } from 'node:os';
import t, { type Test } from 'tap';
import { waitForExit } from '../../../src/admin/client/pool-status.js';
import { must } from '../../../src/base/assert.js';
import { MiB } from '../../../src/base/limits.js';
import { listMountsAtPath, type MountEntry } from '../../../src/frontend/fuse/mount-table.js';
import { blockDevicePath } from '../../../src/frontend/fuse/block-device.js';
import { sendsSyncfs } from '../../../src/frontend/fuse/wire/kernel-features.js';
import { pidsOf } from '../../support/janitor.js';
import { detachOtherMounts } from '../../support/mount-namespace.js';
import { mainProgram, TestPool, until } from '../../support/pool.js';
import { kill, run } from '../../support/run.js';
import { ALL_WRITTEN, countWritten, WRITE_AND_SYNC } from '../../support/write-and-sync.js';

const [major = 0, minor = 0] = release().split('.').map(Number);
const lacksResend = 100 * major + minor < 609 && 'a mount survives a crash only on Linux 6.9 or later';

/** Nothing becomes durable by itself during a test. */
async function patientPool(t: Test): Promise<TestPool> {
  const pool = await TestPool.create(t, { disks: 1, loopBytes: 256 * MiB });
  await pool.ostraka(['settings', pool.name, 'commit-interval=60s']);
  return pool;
}

/** Under this personality, the kernel claims to be too old for SYNCFS. */
async function mountWithRelay(pool: TestPool): Promise<void> {
  const mount = [process.execPath, mainProgram, 'mount', pool.name, pool.mountpoint];
  await run('setarch', ['--uname-2.6', ...mount], { env: { ...pool.env, NODE_OPTIONS: '' } });
}

/** Mounts the pool in new namespaces, and returns the type of the mount. */
async function mountUnshared(pool: TestPool, namespaces: readonly string[]): Promise<string> {
  const script = [
    detachOtherMounts(pool.root),
    `${process.execPath} ${mainProgram} mount ${pool.name} ${pool.mountpoint} >/dev/null`,
    `findmnt -no FSTYPE ${pool.mountpoint}`,
  ];
  const env = { ...pool.env, NODE_OPTIONS: '' };
  const { stdout } = await run('unshare', [...namespaces, 'sh', '-ec', script.join('; ')], { env });
  return stdout.trim();
}

async function mountEntry(pool: TestPool): Promise<MountEntry> {
  return must((await listMountsAtPath(pool.mountpoint)).at(-1), 'the pool is mounted');
}

async function survivesCutAfter(t: Test, pool: TestPool, call: string): Promise<void> {
  const daemon = await pool.pid();
  await run('python3', [WRITE_AND_SYNC, pool.mountpoint, call, String(daemon)]);
  // The last thread closes the disks, and may outlive the first.
  const countThreads = async (): Promise<number> => (await readdir(`/proc/${daemon}/task`).catch(() => [])).length;
  await until('the threads have exited', async () => (await countThreads()) <= 1);
  await waitForExit(daemon);
  await pool.cutPower({ daemonRuns: false });
  await pool.mount();
  const { stdout } = await run('sh', ['-c', countWritten(pool.at(call))]);
  t.equal(stdout, ALL_WRITTEN, `a power cut after ${call} loses nothing`);
}

/** Returns a function that tells whether the kernel has detached the mount's loop device. */
async function watchDevice(pool: TestPool): Promise<() => Promise<boolean>> {
  const { device } = await mountEntry(pool);
  // The number changes with each use of a device, and another test may take it at once.
  const useNumber = (): Promise<string> => readFile(`/sys/dev/block/${device}/diskseq`, 'utf8');
  const before = await useNumber();
  return async () => (await useNumber()) !== before;
}

function allProcessesEnd(pool: TestPool): Promise<void> {
  return until('no process is left', async () => (await pidsOf([pool.root])).length === 0);
}

t.test('which kernels send SYNCFS', async (t) => {
  const releases = ['5.19.0', '6.1.0-40-amd64', '6.17.9', '6.18-rc1', '7.0.1'];
  t.same(releases.map(sendsSyncfs), [false, false, false, true, true]);
});

t.test('each call waits for closed, open and mapped files', async (t) => {
  const pool = await patientPool(t);
  await pool.mount();
  t.match(await mountEntry(pool), { type: 'fuseblk.ostraka', source: pool.name });
  for (const call of ['sync', 'syncfs', 'umount']) await survivesCutAfter(t, pool, call);

  const isDetached = await watchDevice(pool);
  await pool.unmount();
  await until('the loop device is detached', isDetached);
});

t.test('the relay serves one daemon after the other', async (t) => {
  const pool = await patientPool(t);
  await mountWithRelay(pool);
  const device = await blockDevicePath(await mountEntry(pool));
  const isDetached = await watchDevice(pool);
  await pool.ostraka(['restart', pool.name]);
  await run('sync', [device]);
  if (lacksResend === false) {
    await pool.killPid(await pool.pid());
    await run('sync', [device]);
  }
  await survivesCutAfter(t, pool, 'device');
  await until('the loop device is detached', isDetached);
});

t.test('a dead mount delays nobody, and leaves nothing behind', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  for (const killsRelay of [false, true]) {
    await mountWithRelay(pool);
    const isDetached = await watchDevice(pool);
    await writeFile(pool.at('file'), 'content');
    await pool.kill9();
    for (const pid of killsRelay ? await pidsOf([pool.root]) : []) kill(pid, 'SIGKILL');
    await run('sync', [await blockDevicePath(await mountEntry(pool))], { mayFail: killsRelay });
    await run('umount', [pool.mountpoint]);
    await until('the loop device is detached', isDetached);
    await allProcessesEnd(pool);
  }
});

t.test('an unmount during a crash waits for the next daemon, which then exits', { skip: lacksResend }, async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  await pool.mount();
  await writeFile(pool.at('file'), 'content');
  await pool.killPid(await pool.pid());
  await run('umount', ['-c', '-i', pool.mountpoint]);
  await allProcessesEnd(pool);
  await pool.mount();
  t.same(await readdir(pool.mountpoint), ['file']);
});

t.test('a killed process that ends its mount namespace does not wait for itself', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  for (const last of lacksResend === false ? ['daemon', 'keeper'] : ['daemon']) {
    t.equal(await mountUnshared(pool, ['--mount']), 'fuseblk.ostraka');
    const daemon = await pool.pid();
    const keeper = Number((await run('ps', ['-o', 'ppid=', '-p', String(daemon)])).stdout);
    const lastPid = last === 'daemon' ? daemon : keeper;
    // It must not react to the end of the others.
    kill(lastPid, 'SIGSTOP');
    for (const pid of await pidsOf([pool.root])) {
      if (pid !== lastPid) await pool.killPid(pid);
    }
    await t.resolves(pool.killPid(lastPid), `the ${last} exits`);
  }
});

t.test('a mount in a container has no device', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  t.equal(await mountUnshared(pool, ['--mount', '--pid', '--fork', '--mount-proc']), 'fuse.ostraka');
  t.match((await pool.daemonLog()).join('\n'), 'sync and umount do not wait for this mount');
});
