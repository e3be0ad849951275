/**
 * A write that does not fit a quota fails at once, and alone. The calls are Samba's: it opens with O_RDWR, may set the
 * size, and uses pwrite.
 */
import { randomBytes } from 'node:crypto';
import { constants, mkdir, open, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { shell } from '../../support/place.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';

const EDQUOT = { message: /(-122|EDQUOT).*write/ };
const data = randomBytes(MiB / 2);
const pool = await TestPool.create(t, { disks: 1 });
await pool.mount();
for (const name of ['directory', 'owner']) await mkdir(pool.at(name));
await shell('chgrp 7 "$1"; chmod g+s "$1"', [pool.at('owner')]);
await pool.ostraka(['quota', 'set', pool.at('directory'), '--bytes', '700K']);
await pool.ostraka(['quota', 'set', pool.name, '--gid', '7', '--bytes', '700K']);

t.test('a new file that is read while it is written holds what was written', async (t) => {
  const script = `exec 3>"$1" 4<"$1"
    seq 1 10 >&3; tail <&4 >/dev/null; seq 11 200 >&3
    seq 1 200 | cmp - "$1"; rm "$1"`;
  await t.resolves(shell(`set -e; ${script}`, [pool.at('directory/log')]));
});

t.test('a shell cannot append under a full quota, and continues once there is room', async (t) => {
  const log = pool.at('directory/log');
  const filler = pool.at('directory/filler');
  await writeFile(log, 'one\n');
  const reader = await open(log);
  await writeFile(filler, Buffer.alloc(700 * 1024 - 6));
  await t.rejects(shell('echo two >>"$1"', [log]));
  await t.resolves(writeFile(filler, 'overwritten', { flag: constants.O_WRONLY }));
  await shell(': >"$1"; rm "$1"', [filler]);
  await shell('echo three >>"$1"', [log]);
  t.equal(await reader.readFile('utf8'), 'one\nthree\n');
  await reader.close();
  await shell(': >"$1"; rm "$1"', [log]);
});

t.test('a copy within the pool that does not fit fails', async (t) => {
  await writeFile(pool.at('large'), Buffer.concat([data, data]));
  await t.rejects(run('cp', [pool.at('large'), pool.at('directory/copy')]), /quota/);
  await rm(pool.at('directory/copy'));
});

t.test('a new file can be mapped, and its writes are dated', async (t) => {
  const script = `import mmap, os, sys
f = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT); os.write(f, b'abc')
m = mmap.mmap(f, 3); m[0:1] = b'A'; os.pwrite(f, b'C', 2); print(m[:], os.pread(f, 3, 0))`;
  t.equal((await run('python3', ['-c', script, pool.at('owner/mapped')])).stdout, "b'AbC' b'AbC'\n");
  await shell('touch -d @1000 "$1"; echo a >>"$1"', [pool.at('owner/dated')]);
  await pool.remount();
  t.ok((await stat(pool.at('owner/dated'))).mtimeMs > 1e9);
});

t.test('a new file keeps what has fitted', async (t) => {
  for (const path of [pool.at('directory/new'), pool.at('owner/new')]) {
    const file = await open(path, 'wx+');
    await file.write(data);
    await t.rejects(file.write(data), EDQUOT);
    await file.close();
    t.ok(data.equals(await readFile(path)));
    await shell(': >"$1"; rm "$1"', [path]);
  }
});

t.test('a file whose size was set first', async (t) => {
  const file = await open(pool.at('owner/sized'), 'wx+');
  await file.truncate(MiB);
  await file.sync();
  await file.write(data);
  await t.rejects(file.write(data), EDQUOT);
  await file.close();
  t.ok(data.equals((await readFile(pool.at('owner/sized'))).subarray(0, data.length)), 'the write that fitted stays');
  await rm(pool.at('owner/sized'));
});

t.test('so does a write to an existing file', async (t) => {
  const path = pool.at('directory/old');
  await writeFile(path, 'old');
  await utimes(path, 1000, 1000);
  const file = await open(path, 'r+');
  await file.write('O', 0);
  t.ok((await file.stat()).mtimeMs > 1e9);
  await file.sync();
  await file.truncate(0);
  await file.write(data);
  await t.rejects(file.write(data), EDQUOT);
  await file.close();
  t.ok(data.equals(await readFile(path)), 'it has the write that fitted');
  await shell(': >"$1"; rm "$1"', [path]);
});

t.test('the cache does not keep the bytes of a refused write', async (t) => {
  const file = await open(pool.at('directory/sized'), 'wx+');
  await file.truncate(MiB);
  await file.write(data);
  await t.rejects(file.write(data), EDQUOT);
  await file.close();
  await until(
    'they read as zeros',
    async () => !(await readFile(pool.at('directory/sized'))).subarray(data.length).some(Boolean),
  );
});
