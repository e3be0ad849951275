/** A pool and a copy of all its disks are mounted on one machine. They have the same id, and share nothing. */
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import t from 'tap';
import { TestPool } from '../support/pool.js';
import { run } from '../support/run.js';

t.test('files closed in the original survive kill -9 after the copy was unmounted', { skip: process.geteuid?.() !== 0 }, async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  await mkdir(pool.scratch('mnt'), { recursive: true });
  const copies = pool.disks.map((_, index) => pool.scratch(`disk${index}`));
  for (const [index, disk] of pool.disks.entries()) await run('cp', ['-a', '--sparse=always', disk, copies[index] ?? '']);
  await pool.mount();
  // Nothing is flushed by time, so the files below are in the journal alone.
  await pool.ostraka(['settings', pool.name, 'commit-interval=30s']);
  await pool.ostraka(['import', '--name', 'copy', '--disk', ...copies]);
  await pool.ostraka(['mount', 'copy', pool.scratch('mnt')]);
  await writeFile(pool.scratch('mnt', 'theirs'), 'theirs');
  await pool.ostraka(['unmount', 'copy']);
  await pool.ostraka(['restart', pool.name]);
  t.notMatch((await pool.daemonLog()).join('\n'), /cannot be continued/, "the state of the original's mount is still there");
  await pool.ostraka(['mount', 'copy', pool.scratch('mnt')]);
  await pool.ostraka(['unmount', 'copy']);
  const names = Array.from({ length: 10 }, (_, index) => `file${index}`);
  for (const name of names) await writeFile(pool.at(name), name);
  await pool.kill9();
  await pool.mount();
  t.same((await readdir(pool.mountpoint)).sort(), names);
  t.same(await Promise.all(names.map((name) => readFile(pool.at(name), 'utf8'))), names);
});
