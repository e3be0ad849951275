/**
 * Tests disks whose file systems are mounted read-only: all of them, as on a rescue system, or enough that no quorum
 * remains. The pool serves reads and writes nothing. A read-only disk among enough writable ones stays offline.
 */
import { randomBytes } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { exists, sleep, TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { differences, digests, smallTree } from '../../support/tree.js';

const MiB = 1024 ** 2;
const all = [0, 1, 2, 3, 4, 5];

t.test('read-only disks', async (t) => {
  const pool = await TestPool.create(t, { loopBytes: 256 * MiB });
  const remount = async (mode: 'ro' | 'rw', disks: readonly number[]): Promise<void> => {
    for (const disk of disks) await run('mount', ['-o', `remount,${mode}`, must(pool.disks[disk], 'a disk')]);
  };
  const out = async (): Promise<number> =>
    (await pool.status()).disks.filter(({ state }) => state === 'offline').length;
  await pool.mount();
  await run('cp', ['-a', smallTree, pool.at('tree')]);
  const want = await digests(pool.at('tree'));
  await pool.unmount();

  for (const disks of [all, [0, 2, 4]]) {
    await remount('ro', disks);
    const { stdout } = await pool.mount();
    t.match(stdout, /read-only/);
    t.equal(await out(), 0, 'all of them are in');
    await TestPool.dropCaches();
    t.same(differences(want, await digests(pool.at('tree'))), []);
    await t.rejects(writeFile(pool.at('new'), ''), { code: 'EROFS' });
    await pool.unmount();
    await remount('rw', disks);
  }

  await remount('ro', [1]);
  await pool.mount();
  t.equal(await out(), 1, 'one that cannot be written is offline');
  await writeFile(pool.at('new'), 'written');
  await pool.unmount();
  await remount('rw', [1]);
  await pool.mount();
  t.equal(await out(), 0);
  t.equal(await readFile(pool.at('new'), 'utf8'), 'written');
  t.same(differences(want, await digests(pool.at('tree'))), []);
});

/** Makes ext4 refuse writes until it is remounted, as after a device error. */
async function failWrites(pool: TestPool, disks: readonly number[]): Promise<void> {
  for (const disk of disks) {
    await run('mount', ['-o', 'remount,errors=remount-ro', must(pool.disks[disk], 'a disk')]);
    await writeFile(`/sys/fs/ext4/${basename(must(pool.loops[disk], 'a loop device'))}/trigger_fs_error`, '1');
  }
}

t.test('disks that turn read-only while the pool is in use', async (t) => {
  const pool = await TestPool.create(t, { loopBytes: 256 * MiB });
  const offline = async (): Promise<string[]> =>
    (await pool.status()).disks.filter(({ state }) => state === 'offline').map(({ path }) => path);
  await pool.mount();
  // Too little for a pack, which would be written some time after the sync: with unsynced records lost it is
  // `pool/lost-unsynced.test.ts`.
  await writeFile(pool.at('small'), randomBytes(1000));
  for (let number = 0; number < 20; number++) await writeFile(pool.at(`medium${number}`), randomBytes(MiB / 4));
  await writeFile(pool.at('big'), randomBytes(9 * MiB));
  await pool.ostraka(['sync', pool.name]);
  const want = await digests(pool.mountpoint);

  await failWrites(pool, all);
  await t.rejects(writeFile(pool.at('new'), randomBytes(9 * MiB), { flush: true }), { code: 'EROFS' });
  await t.rejects(writeFile(pool.at('newer'), ''), { code: 'EROFS' });
  for (let round = 0; round < 3; round++) {
    await TestPool.dropCaches();
    t.same(
      differences(want, await digests(pool.mountpoint)).filter((path) => !path.includes('new')),
      [],
      'all can be read',
    );
    await sleep(1000);
  }
  t.same(await offline(), []);

  for (const disk of all) await run('umount', ['-l', must(pool.disks[disk], 'a disk')]);
  await until('the disks are let go', async () => (await offline()).length === all.length);
  // Until then a mount gets the file system that failed.
  for (const loop of pool.loops) {
    await until('its file system has ended', async () => !(await exists(`/sys/fs/ext4/${basename(loop)}`)));
  }
  for (const disk of all) await pool.mountDisk(disk);
  await until('it can be written', () => writeFile(pool.at('new'), 'written', { flush: true }).then(() => true));
  await until('all disks are in', async () => (await offline()).length === 0);
  await pool.remount();
  t.equal(await readFile(pool.at('new'), 'utf8'), 'written');
  t.same(
    differences(want, await digests(pool.mountpoint)).filter((path) => !path.includes('new')),
    [],
  );
});

t.test('a configuration folder that cannot be written', async (t) => {
  const pool = await TestPool.create(t);
  const folder = join(pool.root, 'config');
  await run('mount', ['--bind', folder, folder]);
  t.teardown(() => run('umount', [folder]).then(() => undefined));
  await run('mount', ['-o', 'remount,bind,ro', folder]);
  await pool.mount();
  await writeFile(pool.at('file'), 'content');
  await pool.remount();
  t.equal(await readFile(pool.at('file'), 'utf8'), 'content');
  await pool.unmount();
});
