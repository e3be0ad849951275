/**
 * Tests a system disk that is full or has become read-only after an error. The pool stays readable, refuses writes in
 * time, shows the reason in `status` and recovers automatically (I8).
 */
import { mkdir, readdir, rm, statfs, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { TestPool, until, type Teardown } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { differences, digests, smallTree } from '../../support/tree.js';

const MiB = 1024 ** 2;
/** A new daemon has searched for stranded records by then, and so wants to leave the mark of a clean stop. */
const SEARCHED_MS = 5000;

interface OwnDisk {
  readonly pool: TestPool;
  readonly folder: string;
  /** As the kernel calls it. */
  readonly device: string;
}

/** A mounted pool whose state lies on a small disk of its own. */
async function mounted(t: Teardown): Promise<OwnDisk> {
  const pool = await TestPool.create(t);
  const folder = join(pool.root, 'state');
  const image = join(pool.root, 'own.img');
  await mkdir(folder, { recursive: true });
  await run('truncate', ['-s', String(64 * MiB), image]);
  await run('mkfs.ext4', ['-qF', image]);
  await run('mount', ['-o', 'loop,errors=remount-ro', image, folder]);
  t.teardown(async () => {
    await pool.unmount().catch(() => undefined);
    await run('umount', ['-l', folder], { mayFail: true });
  });
  await pool.mount();
  await run('cp', ['-a', smallTree, pool.at('tree')]);
  const { stdout } = await run('findmnt', ['-no', 'SOURCE', folder]);
  return { pool, folder, device: basename(stdout.trim()) };
}

/** Writes small files until one is refused. Returns how many there are. */
async function writeAll({ pool }: OwnDisk, code: string): Promise<number> {
  await mkdir(pool.at(code));
  for (let count = 0; ; count++) {
    try {
      await writeFile(pool.at(code, String(count)), 'x'.repeat(3000));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== code) throw error;
      return count;
    }
  }
}

async function says({ pool }: OwnDisk): Promise<string> {
  return (await pool.ostraka(['status', pool.name])).stdout;
}

t.test('it is full', async (t) => {
  const own = await mounted(t);
  const { pool, folder } = own;
  const want = await digests(pool.at('tree'));
  const { bavail, bsize } = await statfs(folder);
  await run(
    'dd',
    ['if=/dev/zero', `of=${join(folder, 'filler')}`, 'bs=4k', `count=${Math.ceil((bavail * bsize) / 4096) + 1000}`],
    {
      mayFail: true,
    },
  );
  const count = await writeAll(own, 'ENOSPC');
  t.ok(count > 0, `${count} more files were written`);
  t.match(await says(own), /the system disk is full/);
  await TestPool.dropCaches();
  t.same(differences(want, await digests(pool.at('tree'))), [], 'it can be read');
  await rm(join(folder, 'filler'));
  await until('it goes on by itself', async () => !/the system disk/.test(await says(own)));
  await run('cp', ['-a', smallTree, pool.at('again')]);
  await pool.remount();
  t.same(differences(want, await digests(pool.at('again'))), []);
  t.equal((await readdir(pool.at('ENOSPC'))).length >= count, true, 'and nothing is missing');
});

t.test('it turns read-only', async (t) => {
  const own = await mounted(t);
  const { pool, folder, device } = own;
  const want = await digests(pool.at('tree'));
  await sleep(SEARCHED_MS);
  await writeFile(`/sys/fs/ext4/${device}/trigger_fs_error`, 'test');
  const count = await writeAll(own, 'EROFS');
  t.match(await says(own), /the system disk rejects writes/);
  await TestPool.dropCaches();
  t.same(differences(want, await digests(pool.at('tree'))), [], 'it can be read');
  // Another disk is there for the daemon's state.
  await pool.unmount();
  // The keeper has the log file open, and may exit a moment after "unmount" has returned.
  await until('the state disk is unmounted', async () => (await run('umount', [folder])).code === 0);
  await pool.mount();
  t.same(differences(want, await digests(pool.at('tree'))), []);
  t.equal((await readdir(pool.at('EROFS'))).length >= count, true, 'nothing is missing');
});
