/**
 * Tests writing and reading files: round trips of all sizes and orders, what close and rename make visible, and
 * write-back errors.
 */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { CHANGE_STEP_BYTES, COMMIT_INLINE_BYTES_MAX, OPEN_FILES_MAX } from '../../../../src/base/limits.js';
import {
  codeOf,
  contentOf,
  O_RDONLY,
  O_RDWR,
  O_TRUNC,
  O_WRONLY,
  openPool,
  pattern,
  until,
  readAll,
  root,
  ROOT,
  rowsByTable,
  writeFile,
} from '../fixture.js';
import { MemoryStorage } from '../memory-storage.js';

const none = { noReplace: false, exchange: false };

t.test('files of many sizes read back, before and after the commit', async (test) => {
  const { namespace, storage } = await openPool(test);
  const max = storage.blobBytesMax;
  const sizes = [0, 1, 511, 513, 4095, 4096, 4097, 40_000, max - 1, max, max + 1, 3 * max + 77, 700_000];
  for (const [seed, bytes] of sizes.entries()) {
    const data = pattern(bytes, seed);
    const { attributes, handle } = await namespace.create(ROOT, `f${bytes}`, 0o644, O_RDWR, root);
    const { ino } = attributes;
    for (let at = 0; at < bytes; at += 30_000) {
      await namespace.write(ino, handle, at, data.subarray(at, at + 30_000), root);
    }
    test.ok((await readAll(namespace, ino, handle, 0, bytes + 10)).equals(data), `${bytes} bytes while dirty`);
    await namespace.flush(ino, handle);
    test.ok((await readAll(namespace, ino, handle, 0, bytes + 10)).equals(data), `${bytes} bytes after flush`);
    await namespace.release(ino, handle);
    test.ok((await contentOf(namespace, ino)).equals(data), `${bytes} bytes, rewritten`);
    const stat = await namespace.getattr(ino);
    test.equal(stat.size, bytes);
    test.equal(stat.blocks, Math.max(1, Math.ceil(bytes / 512)), 'an empty file is told to take room, too');
  }
  test.equal(namespace.status().openHandles, 0);
  test.equal(namespace.status().dirtyBytes, 0, 'no memory is left behind');
});

t.test('writes in any order, holes, overwrites across windows', async (test) => {
  const { namespace } = await openPool(test);
  const { attributes, handle } = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
  const { ino } = attributes;
  const model = Buffer.alloc(300_000);
  const put = async (at: number, bytes: number, seed: number): Promise<void> => {
    const data = pattern(bytes, seed);
    data.copy(model, at);
    await namespace.write(ino, handle, at, data, root);
  };
  await put(200_000, 100_000, 1);
  await put(0, 10, 2);
  await put(65_530, 20, 3);
  await namespace.flush(ino, handle);
  test.ok((await readAll(namespace, ino, handle, 0, 300_000)).equals(model));
  await put(100, 150_000, 4);
  await put(199_999, 2, 5);
  test.ok((await readAll(namespace, ino, handle, 0, 300_000)).equals(model), 'over what is committed');
  await namespace.fsync(ino, handle);
  await put(64_000, 140_000, 6);
  await namespace.flush(ino, handle);
  await namespace.release(ino, handle);
  test.ok((await contentOf(namespace, ino)).equals(model));
});

t.test('memory is released while a commit is under way, and new writes go on', async (test) => {
  const { namespace, storage } = await openPool(test);
  const { attributes, handle } = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
  const { ino } = attributes;
  const first = pattern(20_000, 1);
  const second = pattern(20_000, 2);
  await namespace.write(ino, handle, 0, first, root);
  storage.hold();
  const flushed = namespace.flush(ino, handle);
  await namespace.write(ino, handle, 10_000, second, root);
  const expected = Buffer.concat([first.subarray(0, 10_000), second]);
  test.ok((await readAll(namespace, ino, handle, 0, 99_999)).equals(expected), 'the new over the one being committed');
  storage.letGo();
  await flushed;
  test.ok((await readAll(namespace, ino, handle, 0, 99_999)).equals(expected), 'the new over the committed');
  await namespace.flush(ino, handle);
  await namespace.release(ino, handle);
  test.ok((await contentOf(namespace, ino)).equals(expected));
});

t.test('truncation down and up, with and without writers', async (test) => {
  const { namespace } = await openPool(test);
  const data = pattern(200_000, 7);
  const ino = await writeFile(namespace, ROOT, 'f', data);
  await namespace.setattr(ino, { size: 150_001 }, root);
  await namespace.setattr(ino, { size: 180_000 }, root);
  const cut = Buffer.alloc(180_000);
  data.copy(cut, 0, 0, 150_001);
  test.ok((await contentOf(namespace, ino)).equals(cut), 'what was cut off is zeros');
  const handle = await namespace.open(ino, O_RDWR, root);
  await namespace.write(ino, handle, 170_000, Buffer.from('hello'), root);
  await namespace.setattr(ino, { size: 3 }, root, handle);
  await namespace.setattr(ino, { size: 170_010 }, root, handle);
  const zeros = Buffer.alloc(170_010);
  data.copy(zeros, 0, 0, 3);
  test.ok((await readAll(namespace, ino, handle, 0, 200_000)).equals(zeros), 'before the commit');
  await namespace.flush(ino, handle);
  await namespace.release(ino, handle);
  test.ok((await contentOf(namespace, ino)).equals(zeros), 'after it');
});

t.test('O_TRUNC keeps the whole old file until the new one is closed', async (test) => {
  const { namespace, index } = await openPool(test);
  const old = pattern(100_000, 1);
  const ino = await writeFile(namespace, ROOT, 'f', old);
  const before = (await rowsByTable(index)).get('e')?.length;
  const handle = await namespace.open(ino, O_WRONLY | O_TRUNC, root);
  test.equal((await namespace.getattr(ino)).size, 0, 'everybody sees it empty');
  await namespace.write(ino, handle, 0, Buffer.from('new'), root);
  test.equal((await rowsByTable(index)).get('e')?.length, before, 'the index has the old one');
  await namespace.flush(ino, handle);
  await namespace.release(ino, handle);
  test.equal((await contentOf(namespace, ino)).toString(), 'new');
});

t.test('a failed store poisons: told to each handle, the last version stands', async (test) => {
  const { namespace, storage, invalidated } = await openPool(test);
  const old = pattern(50_000, 1);
  const ino = await writeFile(namespace, ROOT, 'f', old);
  const one = await namespace.open(ino, O_RDWR, root);
  const two = await namespace.open(ino, O_RDONLY, root);
  const { mtime } = await namespace.getattr(ino);
  storage.failStores = { count: 1, code: 'EIO' };
  await namespace.write(ino, one, 0, pattern(200_000, 2), root);
  const calls = {
    close: () => namespace.flush(ino, one),
    fsync: () => namespace.fsync(ino, one, false),
    write: () => namespace.write(ino, one, 200_000, Buffer.from('behind a gap'), root),
    read: () => namespace.read(ino, one, 0, 10),
    truncate: () => namespace.setattr(ino, { size: 200_000 }, root, one),
    "a reader's fsync": () => namespace.fsync(ino, two, false),
  };
  for (const round of [1, 2]) {
    for (const [name, call] of Object.entries(calls)) test.equal(await codeOf(call), 'EIO', `${name}, ${round}`);
  }
  test.equal(await codeOf(() => namespace.flush(ino, two)), 'none', "a reader's close");
  test.ok((await readAll(namespace, ino, two, 0, 300_000)).equals(old));
  const stat = await namespace.getattr(ino);
  test.equal(stat.size, 50_000);
  test.same(stat.mtime, mtime);
  test.same(invalidated, [ino]);
  const reopened = await namespace.open(ino, O_RDWR, root);
  await namespace.write(ino, reopened, 0, Buffer.from('again'), root);
  await namespace.flush(ino, reopened);
  await namespace.release(ino, reopened);
  test.equal((await readAll(namespace, ino, two, 0, 5)).toString(), 'again');
  await namespace.release(ino, one);
  await namespace.release(ino, two);
  test.equal(namespace.status().dirtyBytes, 0);
});

t.test('a poisoned write-back leaves nothing in the index but what the collector takes', async (test) => {
  const { namespace, storage, index } = await openPool(test);
  const { attributes, handle } = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
  const { ino } = attributes;
  for (let window = 0; window < 4; window++) {
    await namespace.write(ino, handle, window * 65_536, pattern(65_536, window), root);
  }
  await new Promise((resolve) => setTimeout(resolve, 20));
  storage.failStores = { count: 1, code: 'EIO' };
  await namespace.write(ino, handle, 4 * 65_536, pattern(65_536, 4), root);
  test.equal(await codeOf(() => namespace.flush(ino, handle)), 'EIO');
  await namespace.release(ino, handle);
  await namespace.close();
  const rows = await rowsByTable(index);
  for (const letter of ['u', 'p', 'b', 'r', 'e']) test.equal(rows.get(letter), undefined, `table ${letter} is empty`);
  test.equal(rows.get('f')?.length, 4, 'the stored parts wait to be freed');
});

t.test('a full pool takes nothing new, so that there is room to delete', async (test) => {
  const storage = new MemoryStorage();
  const { namespace } = await openPool(test, { storage });
  const ino = await writeFile(namespace, ROOT, 'f', pattern(60_000, 1));
  await namespace.setxattr(ino, 'user.a', Buffer.from('a'), 0);
  await namespace.mkdir(ROOT, 'd', 0o755, root);
  storage.capacityBytes = 0;
  await namespace.space.refresh(true);
  const grows: Record<string, () => unknown> = {
    mkdir: () => namespace.mkdir(ROOT, 'e', 0o755, root),
    mknod: () => namespace.mknod(ROOT, 'e', 0o644, 0, root),
    symlink: () => namespace.symlink(ROOT, 'e', Buffer.from('f'), root),
    link: () => namespace.link(ino, ROOT, 'e'),
    setxattr: () => namespace.setxattr(ino, 'user.b', Buffer.from('b'), 0),
  };
  for (const [name, grow] of Object.entries(grows)) test.equal(await codeOf(async () => grow()), 'ENOSPC', name);
  await namespace.removexattr(ino, 'user.a');
  await namespace.rename(ROOT, 'f', ROOT, 'g', { noReplace: false, exchange: false });
  await namespace.unlink(ROOT, 'g');
  await namespace.rmdir(ROOT, 'd');
});

t.test('so many files may be open, and no more', async (test) => {
  const { namespace } = await openPool(test);
  const first = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
  const { ino } = first.attributes;
  for (let open = 1; open < OPEN_FILES_MAX; open++) await namespace.open(ino, O_RDONLY, root);
  test.equal(await codeOf(async () => namespace.open(ino, O_RDONLY, root)), 'ENFILE');
  test.equal(await codeOf(async () => namespace.create(ROOT, 'g', 0o644, O_RDWR, root)), 'ENFILE');
  test.equal(await codeOf(async () => namespace.createUnnamed(ROOT, 0o644, O_RDWR, root)), 'ENFILE');
  test.equal(await namespace.lookup(ROOT, 'g'), undefined, 'nothing was made');
  await namespace.release(ino, first.handle);
  const { attributes } = await namespace.create(ROOT, 'g', 0o644, O_RDWR, root);
  test.ok(attributes.ino > ino, 'there is room for one again');
});

t.test('memory for dirty data is bounded: writers wait, everything arrives', async (test) => {
  const { namespace, storage } = await openPool(test, { settings: { writeBackBytesMax: 512 * 1024 } });
  const files = 6;
  let mostBytes = 0;
  const write = async (number: number): Promise<void> => {
    const { attributes, handle } = await namespace.create(ROOT, `f${number}`, 0o644, O_RDWR, root);
    const data = pattern(400_000, number);
    for (let at = 0; at < data.length; at += 7_000) {
      await namespace.write(attributes.ino, handle, at, data.subarray(at, at + 7_000), root);
      mostBytes = Math.max(mostBytes, namespace.status().dirtyBytes);
    }
    await namespace.flush(attributes.ino, handle);
    await namespace.release(attributes.ino, handle);
  };
  await Promise.all(Array.from({ length: files }, (_, number) => write(number)));
  for (let number = 0; number < files; number++) {
    const { ino } = must(await namespace.lookup(ROOT, `f${number}`, root), 'the name is there');
    test.ok((await contentOf(namespace, ino)).equals(pattern(400_000, number)), `file ${number}`);
  }
  // Small requests may overdraw it, and each writer may bring one more, which may need one window, before it waits.
  test.ok(mostBytes <= 1.25 * 512 * 1024 + files * storage.blobBytesMax, `${mostBytes} bytes`);
  test.ok(storage.inFlightMax <= 4, `${storage.inFlightMax} stores at one time`);
  test.equal(namespace.status().dirtyBytes, 0);
});

t.test('a time that is set between a write and the close stays, and a later write replaces it', async (test) => {
  const { namespace, storage } = await openPool(test);
  const { attributes, handle } = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
  const { ino } = attributes;
  const mtime = { seconds: 1_000_000_000, nanoseconds: 5 };
  storage.hold();
  await namespace.write(ino, handle, 0, pattern(10_000, 1), root);
  const committed = namespace.flush(ino, handle);
  await until(() => storage.heldStores > 0);
  test.same((await namespace.setattr(ino, { mtime }, root)).mtime, mtime);
  storage.letGo();
  await committed;
  await namespace.flush(ino, handle);
  test.same((await namespace.getattr(ino)).mtime, mtime);
  await namespace.write(ino, handle, 1, Buffer.from('late'), root);
  await namespace.release(ino, handle);
  test.ok((await namespace.getattr(ino)).mtime.seconds > mtime.seconds);
});

t.test('what was written before a rename is behind the new name', async (test) => {
  const { namespace, log } = await openPool(test);
  await writeFile(namespace, ROOT, 'target', Buffer.from('old'));
  const { attributes, handle } = await namespace.create(ROOT, 'tmp', 0o644, O_RDWR, root);
  await namespace.write(attributes.ino, handle, 0, Buffer.from('new'), root);
  await namespace.rename(ROOT, 'tmp', ROOT, 'target', none, root);
  const crashed = await openPool(test, { entries: log.entries, epoch: 2 });
  const { ino } = must(await crashed.namespace.lookup(ROOT, 'target', root), 'the name is there');
  test.equal((await contentOf(crashed.namespace, ino)).toString(), 'new');
  await namespace.release(attributes.ino, handle);
});

t.test('a commit with more pieces than one transaction takes', async (test) => {
  const { namespace, log } = await openPool(test);
  const { attributes, handle } = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
  const { ino } = attributes;
  const model = Buffer.alloc(3000 * 100);
  for (let piece = 0; piece < 3000; piece++) {
    const data = pattern(60, piece);
    data.copy(model, piece * 100);
    await namespace.write(ino, handle, piece * 100, data, root);
  }
  await namespace.flush(ino, handle);
  test.ok((await readAll(namespace, ino, handle, 0, model.length)).equals(model.subarray(0, 2999 * 100 + 60)));
  const whole = pattern(model.length, 99);
  await namespace.write(ino, handle, 0, whole, root);
  await namespace.fsync(ino, handle, false);
  await namespace.release(ino, handle);
  test.ok((await contentOf(namespace, ino)).equals(whole), 'and overwriting them all');
  await namespace.setattr(ino, { size: 1 }, root);
  test.ok((await contentOf(namespace, ino)).equals(whole.subarray(0, 1)));
  test.ok(log.entries.every(({ payload }) => payload.length < 1 << 20));
});

t.test(
  'a write across two pieces as long as they get fits into a transaction, with what is left of them',
  async (test) => {
    const storage = new MemoryStorage(8 << 20, COMMIT_INLINE_BYTES_MAX);
    const { namespace } = await openPool(test, { storage, settings: { writeBackBytesMax: 64 << 20 } });
    const { attributes, handle } = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
    const { ino } = attributes;
    const bytes = COMMIT_INLINE_BYTES_MAX - 1;
    const far = 1 << 20;
    const model = Buffer.alloc(far + 2 * bytes);
    const put = async (at: number, data: Buffer): Promise<void> => {
      data.copy(model, at);
      await namespace.write(ino, handle, at, data, root);
    };
    for (const at of [far, far + bytes]) {
      await put(at, pattern(bytes, at));
      test.equal(await codeOf(() => namespace.fsync(ino, handle)), 'none');
    }
    await put(0, pattern(Math.min(bytes, CHANGE_STEP_BYTES) - 4000, 1));
    await put(far + bytes - 1000, pattern(2000, 2));
    test.equal(await codeOf(() => namespace.fsync(ino, handle)), 'none');
    await namespace.release(ino, handle);
    test.equal(storage.blobs.size, 0, 'all of it rides along');
    test.ok((await contentOf(namespace, ino)).equals(model));
  },
);

t.test('a writer that waits for room gets it from a scratch file that is closed meanwhile', async (test) => {
  const storage = new MemoryStorage(1 << 20);
  const { namespace } = await openPool(test, { storage, settings: { writeBackBytesMax: 8 << 20 } });
  const scratch = await namespace.create(ROOT, 'scratch', 0o644, O_RDWR, root);
  const file = await namespace.create(ROOT, 'file', 0o644, O_RDWR, root);
  await namespace.unlink(ROOT, 'scratch');
  storage.capacityBytes = 100_000;
  await namespace.space.refresh(true);
  const pending = pattern(9_000, 1);
  for (let at = 0; at < 80_000; at += 9_000) {
    await namespace.write(scratch.attributes.ino, scratch.handle, at, pending, root);
  }
  namespace.space.reclaimer = async () => {
    namespace.space.reclaimer = async () => false;
    await namespace.release(scratch.attributes.ino, scratch.handle);
    return false;
  };
  test.equal(
    await codeOf(() => namespace.write(file.attributes.ino, file.handle, 0, pattern(50_000, 2), root)),
    'none',
  );
});
