/** Tests that replica files on an untrusted disk cannot make SQLite access any other path. */
import { execFileSync } from 'node:child_process';
import {
  closeSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { systemClock } from '../../../../src/base/async/clock.js';
import { emptyLogPoint } from '../../../../src/metadata/index/kv/log-point.js';
import { INDEX_PAGE_BYTES } from '../../../../src/metadata/index/sqlite/sqlite-file.js';
import { openWorkingReplica } from '../../../../src/metadata/index/sqlite/sqlite-working.js';
import { data, DIRECTORY, key, place, valueOf } from './durable-place.js';
import { silent } from '../engines.js';
import { FolderDisk } from '../folder-disk.js';
import { applyFrom } from '../runs.js';

t.test('a disk that anybody may have had names no file of the machine to be deleted or written', async (t) => {
  const { store, disk, file, folder } = await place(t);
  const replica = await store.open(disk, DIRECTORY);
  const first = data(emptyLogPoint, { key: key(1), value: valueOf(1) });
  await applyFrom(disk, replica, [first]);
  await replica.close();
  const victim = join(folder, 'victim');
  writeFileSync(victim, 'precious');
  // A hot journal without pages that names a super-journal: SQLite deletes that when it has rolled back.
  const magic = Buffer.from('d9d505f920a163d7', 'hex');
  const header = Buffer.alloc(512);
  magic.copy(header);
  for (const [at, value] of [1, statSync(file).size / INDEX_PAGE_BYTES, 512, INDEX_PAGE_BYTES].entries()) {
    header.writeUInt32BE(value, 12 + 4 * at);
  }
  const name = Buffer.from(victim);
  const end = Buffer.alloc(8);
  end.writeUInt32BE(name.length);
  end.writeUInt32BE(
    name.reduce((sum, byte) => sum + byte, 0),
    4,
  );
  const page = Buffer.alloc(4);
  page.writeUInt32BE(2 ** 30 / INDEX_PAGE_BYTES + 1);
  writeFileSync(`${file}-journal`, Buffer.concat([header, page, name, end, magic]));
  const again = await store.open(disk, DIRECTORY);
  t.same(again.point, first.point, 'the replica is what it was');
  t.equal(readFileSync(victim, 'utf8'), 'precious', 'and the file is there');
  await again.close();
  // This links to another index, such as that of another pool.
  const other = join(folder, 'other.sqlite');
  renameSync(file, other);
  symlinkSync(other, file);
  const before = readFileSync(other);
  const empty = await store.open(disk, DIRECTORY);
  t.same(empty.point, emptyLogPoint, 'a link is no replica');
  await applyFrom(disk, empty, [data(emptyLogPoint, { key: key(2), value: valueOf(2) })]);
  t.ok(readFileSync(other).equals(before), 'what it led to is as it was');
  await empty.close();
});

t.test(
  'a replica that says it is larger than the machine’s own disk is not copied there',
  { skip: process.getuid?.() !== 0 && 'mounting a small file system needs root' },
  async (t) => {
    const { store, disk, file, folder } = await place(t);
    const replica = await store.open(disk, DIRECTORY);
    await applyFrom(disk, replica, [data(emptyLogPoint, { key: key(1), value: valueOf(1) })]);
    await replica.close();
    // One small table, and nothing for a tebibyte behind it. At 28 SQLite keeps the number of pages.
    const bytes = 2 ** 40;
    const pages = Buffer.alloc(4);
    pages.writeUInt32BE(bytes / INDEX_PAGE_BYTES);
    const handle = openSync(file, 'r+');
    writeSync(handle, pages, 0, pages.length, 28);
    closeSync(handle);
    truncateSync(file, bytes);
    const prepared = await store.open(disk, DIRECTORY);
    t.ok(prepared.point, 'too large to be verified when it is opened');

    const directory = join(folder, 'state');
    mkdirSync(directory);
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=8m', 'tmpfs', directory]);
    t.teardown(() => execFileSync('umount', ['-l', directory]));
    const working = await openWorkingReplica({ directory, bootId: 'b', clock: systemClock, log: silent });
    await t.rejects(working.rebuildFrom(prepared), {
      code: 'ENOSPC',
      hint: /1048576 MiB are needed, and 8 MiB are free/,
    });
    t.same(readdirSync(directory), []);
    await Promise.all([prepared.close(), working.close()]);
  },
);

t.test(
  'a replica is copied to a full disk into what was kept free for it',
  { skip: process.getuid?.() !== 0 && 'mounting a small file system needs root' },
  async (t) => {
    const { store, disk, folder } = await place(t);
    const source = await store.open(disk, DIRECTORY);
    await applyFrom(disk, source, [data(emptyLogPoint, { key: key(1), value: Buffer.alloc(300_000) })]);
    const full = join(folder, 'full');
    mkdirSync(full);
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'tmpfs', full]);
    t.teardown(() => execFileSync('umount', ['-l', full]));
    const other = new FolderDisk(full);
    const target = await store.open(other, DIRECTORY);
    const kept = join(full, 'kept');
    writeFileSync(kept, Buffer.alloc(800_000));
    other.onFull = async () => {
      rmSync(kept);
    };
    await target.rebuildFrom(source);
    t.same(target.point, source.point);
    await Promise.all([source.close(), target.close()]);
  },
);
