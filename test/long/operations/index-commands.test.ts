/**
 * Tests `ostraka index`: exporting a pool that is in use and one that is not, importing an export, index backups, and
 * refusals.
 */
import t from 'tap';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, readdir, readFile, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { writeFileDurably } from '../../../src/pool/jobs/index-backup-job.js';
import { mainProgram, sleep, TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { pattern } from '../../engine/namespace/fixture.js';

t.test('what a killed export left goes with the next one to the same file', async (t) => {
  const folder = t.testdir({ 'photos.4194305.new': 'killed', 'photos.1.new': 'under way', 'photos.old.new': 'mine' });
  const pieces = Readable.from([Buffer.from('whole')]);
  await writeFileDurably(join(folder, 'photos'), pieces);
  t.same((await readdir(folder)).sort(), ['photos', 'photos.1.new', 'photos.old.new']);
});

t.test('an export taken while the pool is used is imported again', async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  await pool.mount();
  const big = pattern(3_000_000, 1);
  const small = 'small file';
  await writeFile(pool.at('big'), big);
  await writeFile(pool.at('small'), small);
  const path = join(pool.root, 'photos.ostraka');
  const exported = await pool.ostraka(['index', 'export', pool.name, path]);
  t.match(exported.stdout, /Exported \d+ rows, as of log position \d+, to .*photos\.ostraka/);
  t.equal((await stat(path)).mode & 0o777, 0o600, 'names stand in it: for its owner alone');

  const nowhere = await pool.ostraka(['index', 'export', pool.name, join(pool.root, 'nowhere', 'photos')], {
    mayFail: true,
  });
  t.equal(nowhere.code, 5);
  t.match(nowhere.stderr, /^ostraka: export failed: ENOENT/);
  // As a device would be, which root could replace.
  const pipe = join(pool.root, 'pipe');
  await run('mkfifo', [pipe]);
  const other = await pool.ostraka(['index', 'export', pool.name, pipe], { mayFail: true });
  t.match(other.stderr, /is not a regular file/);
  t.ok((await stat(pipe)).isFIFO(), 'it is still there');

  // Afterwards: one file goes, one changes its name, one comes.
  await rm(pool.at('small'));
  await mkdir(pool.at('new'));
  await writeFile(pool.at('new', 'later'), pattern(1_000_000, 2));
  const refused = await pool.ostraka(['index', 'import', pool.name, path, '--yes'], { mayFail: true });
  t.equal(refused.code, 4);
  t.match(refused.stderr, /is already mounted/);
  await pool.unmount();

  const countBackups = async (): Promise<number> => {
    const names = await Promise.all(pool.disks.map((disk) => readdir(join(disk, 'snapshots')).catch(() => [])));
    return names.flat().length;
  };
  const backupsBefore = await countBackups();
  const again = join(pool.root, 'again.ostraka');
  await pool.ostraka(['index', 'export', pool.name, again]);
  const asked = await pool.ostraka(['index', 'import', pool.name, path], { mayFail: true });
  t.equal(asked.code, 4);
  t.match(asked.stdout, /What may be lost:/);
  t.match(asked.stderr, /Nothing was changed/);
  const damaged = join(pool.root, 'damaged.ostraka');
  const bytes = await readFile(path);
  bytes[bytes.length - 40] = (bytes[bytes.length - 40] ?? 0) ^ 1;
  await writeFile(damaged, bytes);
  const bad = await pool.ostraka(['index', 'import', pool.name, damaged, '--yes'], { mayFail: true });
  t.equal(bad.code, 5);
  t.match(bad.stderr, /cannot be used/);

  const done = await pool.ostraka(['index', 'import', pool.name, path, '--yes']);
  t.match(done.stdout, /No file has lost data/);
  t.match(done.stdout, /belongs to no file: about (1 blob|[2-9] blobs) \(/);
  await pool.mount();
  t.same((await readdir(pool.mountpoint)).sort(), ['big', 'small']);
  t.ok(big.equals(await readFile(pool.at('big'))));
  t.equal(await readFile(pool.at('small'), 'utf8'), small, 'what was deleted since is there again');
  await pool.unmount();
  t.equal((await pool.ostraka(['check', pool.name, '--data'])).code, 0);

  // And forth: the data of the later file was kept.
  await pool.ostraka(['index', 'import', pool.name, again, '--yes']);
  await pool.mount();
  t.ok(pattern(1_000_000, 2).equals(await readFile(pool.at('new', 'later'))));
  t.equal((await countBackups()) - backupsBefore, 4, 'each import wrote an index backup first, on m + 1 disks');
});

t.test('to standard output, and only of this pool', async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  const other = await TestPool.create(t, { disks: 3, name: `other${process.pid}` });
  await pool.mount();
  await pool.unmount();
  const path = join(pool.root, 'export');
  await pool.ostraka(['index', 'export', pool.name, path]);
  const piped = await pool.ostraka(['index', 'export', pool.name]);
  t.match(piped.stdout, /^OSTRAIDX/);
  t.same(
    await readdir(join(pool.root, 'state')).then((names) => names.filter((name) => name.startsWith('export-'))),
    [],
  );
  const foreign = await other.ostraka(['index', 'import', other.name, path, '--yes'], { mayFail: true });
  t.equal(foreign.code, 2);
  t.match(foreign.stderr, /the index of another pool/);
});

t.test('to standard output: interrupted, or not read to its end', async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  await pool.mount();
  // More than a pipe holds, compressed.
  for (let i = 0; i < 100; i++) await symlink(pattern(3000, i).toString('base64url'), pool.at(`link${i}`));
  const exports = async (): Promise<string[]> =>
    (await readdir(join(pool.root, 'state'))).filter((name) => name.startsWith('export-'));
  const command = [process.execPath, mainProgram, 'index', 'export', pool.name] as const;

  const child = spawn('env', command, { env: pool.env, stdio: ['ignore', 'ignore', 'inherit'] });
  const ended = once(child, 'exit');
  while (child.exitCode === null && (await exports()).length === 0) await sleep(1);
  child.kill('SIGINT');
  await ended;
  t.same(await exports(), [], 'names and small files stand in it');

  const script = '{ "$@"; echo "code $?" >&2; } | head -c 100 >/dev/null';
  const { stderr } = await run('sh', ['-c', script, 'sh', ...command], { env: pool.env });
  t.match(stderr, /^ostraka: the export could not be written completely to standard output: .*EPIPE/m);
  t.match(stderr, /code 1\n/);
  t.same(await exports(), []);
});
