/**
 * A write that does not fit a quota fails itself. The calls are Samba's: it opens with O_RDWR, may set the size, and
 * uses pwrite.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, open, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises';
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
const skip = !JSON.stringify(await pool.status()).includes('DIRECT_IO_ALLOW_MMAP') && 'needs Linux 6.6';

t.test('a new file keeps what has fitted', { skip }, async (t) => {
  for (const path of [pool.at('directory/new'), pool.at('owner/new')]) {
    const file = await open(path, 'wx+');
    await file.write(data);
    await t.rejects(file.write(data), EDQUOT);
    await file.close();
    t.ok(data.equals(await readFile(path)));
    await shell(': >"$1"; rm "$1"', [path]);
  }
});

t.test('a file whose size was set first', { skip }, async (t) => {
  const file = await open(pool.at('owner/sized'), 'wx+');
  await file.truncate(MiB);
  await file.sync();
  await file.write(data);
  await t.rejects(file.write(data), EDQUOT);
  await file.close().catch(String);
  t.ok(data.equals((await readFile(pool.at('owner/sized'))).subarray(0, data.length)), 'the write that fitted stays');
  await rm(pool.at('owner/sized'));
});

t.test('a copy within the pool that does not fit leaves the old file', async (t) => {
  await writeFile(pool.at('large'), Buffer.concat([data, data]));
  await writeFile(pool.at('directory/copy'), 'old');
  await t.rejects(run('cp', [pool.at('large'), pool.at('directory/copy')]), /quota/);
  await pool.unmount().then(() => pool.mount());
  t.equal(await readFile(pool.at('directory/copy'), 'utf8'), 'old');
});

t.test('a new file can be mapped, and its writes are dated', async (t) => {
  const script = `import mmap, os, sys
f = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT); os.write(f, b'abc')
m = mmap.mmap(f, 3); m[0:1] = b'A'; os.pwrite(f, b'C', 2); print(m[:], os.pread(f, 3, 0))`;
  t.equal((await run('python3', ['-c', script, pool.at('owner/mapped')])).stdout, "b'AbC' b'AbC'\n");
  await shell('touch -d @1000 "$1"; echo a >>"$1"', [pool.at('owner/dated')]);
  await pool.unmount();
  await pool.mount('-o', 'writethrough');
  t.ok((await stat(pool.at('owner/dated'))).mtimeMs > 1e9);
});

t.test('with writethrough, so does a write to an existing file', async (t) => {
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
  await file.close().catch(String);
  t.equal(await readFile(path, 'utf8'), 'Old', 'a file that could not be replaced keeps its content');
});

t.test('with writethrough, the cache does not keep the bytes of a refused write', async (t) => {
  const file = await open(pool.at('directory/sized'), 'wx+');
  await file.truncate(MiB);
  await file.write(data);
  await t.rejects(file.write(data), EDQUOT);
  await file.close().catch(String);
  await until(
    'they read as zeros',
    async () => !(await readFile(pool.at('directory/sized'))).subarray(data.length).some(Boolean),
  );
});
