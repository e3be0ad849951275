/** A pool and a copy of all its disks are mounted on one machine. They have the same id, and share nothing. */
import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import t from 'tap';
import { TestPool, until } from '../support/pool.js';
import { run } from '../support/run.js';
import { longOnly } from '../support/tier.js';

async function copyDisks(pool: TestPool): Promise<string[]> {
  await mkdir(pool.scratch('mnt'), { recursive: true });
  const copies = pool.disks.map((_, index) => pool.scratch(`disk${index}`));
  for (const [index, disk] of pool.disks.entries()) {
    await run('cp', ['-a', '--sparse=always', disk, copies[index] ?? '']);
  }
  return copies;
}

t.test(
  'files closed in the original survive kill -9 after the copy was unmounted',
  { skip: process.geteuid?.() !== 0 },
  async (t) => {
    const pool = await TestPool.create(t, { disks: 3 });
    const copies = await copyDisks(pool);
    await pool.mount();
    // Nothing is flushed by time, so the files below are in the journal alone.
    await pool.ostraka(['settings', pool.name, 'commit-interval=30s']);
    await pool.ostraka(['import', '--name', 'copy', '--disk', ...copies]);
    await pool.ostraka(['mount', 'copy', pool.scratch('mnt')]);
    await writeFile(pool.scratch('mnt', 'theirs'), 'theirs');
    await pool.ostraka(['unmount', 'copy']);
    await pool.ostraka(['restart', pool.name]);
    t.notMatch(
      (await pool.daemonLog()).join('\n'),
      /cannot be taken over/,
      "the state of the original's mount is still there",
    );
    await pool.ostraka(['mount', 'copy', pool.scratch('mnt')]);
    await pool.ostraka(['unmount', 'copy']);
    const names = Array.from({ length: 10 }, (_, index) => `file${index}`);
    for (const name of names) await writeFile(pool.at(name), name);
    await pool.kill9();
    await pool.mount();
    t.same((await readdir(pool.mountpoint)).sort(), names);
    t.same(await Promise.all(names.map((name) => readFile(pool.at(name), 'utf8'))), names);
  },
);

t.test(
  'a disk of the copy is reported by status and mount, and can be replaced',
  { skip: longOnly || process.geteuid?.() !== 0 },
  async (t) => {
    const pool = await TestPool.create(t, { disks: 3 });
    const copies = await copyDisks(pool);
    await pool.ostraka(['import', '--name', 'copy', '--disk', ...copies]);
    await pool.ostraka(['mount', 'copy', pool.mountpoint]);
    await writeFile(pool.at('theirs'), Buffer.alloc(1 << 20, 'theirs'));
    await pool.ostraka(['unmount', 'copy']);
    await pool.mount();
    await writeFile(pool.at('ours'), Buffer.alloc(1 << 20, 'ours'));
    await pool.unmount();
    const [first = ''] = pool.disks;
    await rm(first, { recursive: true });
    await rename(copies[0] ?? '', first);
    const reported = /disk0(\)? is offline: its directory)? holds a disk from another history/;
    t.match(
      await pool.ostraka(['status', pool.name, '--check'], { mayFail: true }),
      { code: /[1-9]/, stdout: reported },
      'unmounted',
    );
    t.match((await pool.mount()).stderr, reported);
    t.match(
      await pool.ostraka(['status', pool.name, '--check'], { mayFail: true }),
      { code: /[1-9]/, stdout: reported },
      'mounted',
    );
    t.same(await readdir(pool.mountpoint), ['ours']);
    await mkdir(pool.scratch('new'));
    await pool.ostraka(['disk', 'replace', pool.name, first, pool.scratch('new'), '--watch']);
    t.ok((await readFile(pool.at('ours'))).equals(Buffer.alloc(1 << 20, 'ours')));
    await until(
      'it is healthy',
      async () => (await pool.ostraka(['status', pool.name, '--check'])).code === 0,
      90_000,
      500,
    );
  },
);
