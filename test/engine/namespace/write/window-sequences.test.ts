/**
 * Tests the order and the size of the blobs of files that are written side by side, and that no held window is lost or
 * waits for ever.
 */
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { KiB } from '../../../../src/base/limits.js';
import {
  WRITE_SEQUENCE_WINDOWS,
  WRITE_HELD_WINDOWS_MAX,
} from '../../../../src/engine/namespace/write/window-sequences.js';
import { ManualClock, settle } from '../../../data/disk/manual-clock.js';
import { collect, contentOf, O_RDWR, openPool, pattern, readAll, root, ROOT, type Test } from '../fixture.js';
import { MemoryStorage } from '../memory-storage.js';

const WINDOW = 64 * KiB;
const STEP = WINDOW / 8;

async function writers(test: Test, count: number, windows: number, budgetWindows: number, clock?: ManualClock) {
  const storage = new MemoryStorage(WINDOW);
  const pool = await openPool(test, {
    storage,
    ...(clock && { clock }),
    settings: { writeBackBytesMax: budgetWindows * WINDOW },
  });
  const { namespace } = pool;
  const files: { ino: number; handle: number; content: Buffer; at: number }[] = [];
  for (let n = 0; n < count; n++) {
    const { attributes, handle } = await namespace.create(ROOT, `f${n}`, 0o644, O_RDWR, root);
    files.push({ ino: attributes.ino, handle, content: pattern(windows * WINDOW, n + 1), at: 0 });
  }
  /** The files take turns, in steps much smaller than a window. */
  const writeUpTo = async (end: number): Promise<void> => {
    while (files.some(({ at }) => at < end)) {
      for (const file of files) {
        await namespace.write(file.ino, file.handle, file.at, file.content.subarray(file.at, file.at + STEP), root);
        file.at += STEP;
        await setImmediate();
      }
    }
  };
  const flush = async (): Promise<void> => {
    for (const { ino, handle } of files) await namespace.flush(ino, handle);
  };
  const intact = async (): Promise<boolean[]> =>
    Promise.all(files.map(async ({ ino, content }) => (await contentOf(namespace, ino)).equals(content)));
  const blobs = (): Buffer[] => [...storage.blobs.values()].map(({ data }) => data);
  return { pool, namespace, storage, files, writeUpTo, flush, intact, blobs };
}

t.test('while the disks are busy, files are stored in long sequences of whole windows', async (t) => {
  const windows = 3 * WRITE_SEQUENCE_WINDOWS;
  const { storage, files, writeUpTo, flush, intact, blobs } = await writers(t, 4, windows, 128);
  storage.hold();
  await writeUpTo(windows * WINDOW);
  storage.letGo();
  await flush();
  t.same(
    blobs().map(({ length }) => length),
    Array(4 * windows).fill(WINDOW),
  );
  const owners = blobs().map((data) => files.findIndex(({ content }) => content.includes(data)));
  const changes = owners.filter((owner, at) => at > 0 && owner !== owners[at - 1]).length;
  t.ok(changes <= 4 * 4, `the file changes ${changes} times in ${owners.join('')}`);
  t.same(await intact(), Array(4).fill(true));
});

t.test('idle disks do not wait for full sequences of files that grow at the same rate', async (t) => {
  const { storage, writeUpTo } = await writers(t, 8, 2, 64);
  await writeUpTo(2 * WINDOW);
  t.ok(storage.stores >= 16 - WRITE_HELD_WINDOWS_MAX, `${storage.stores} windows have been stored`);
  t.ok(storage.stores < 16, 'a few are held');
});

t.test('disks that run out of work get the held windows, although nothing more is written', async (t) => {
  const { storage, writeUpTo } = await writers(t, 8, 2, 64);
  storage.hold();
  await writeUpTo(2 * WINDOW);
  storage.letGo();
  await settle();
  t.ok(storage.blobs.size >= 16 - WRITE_HELD_WINDOWS_MAX, `${storage.blobs.size} windows have been stored`);
});

t.test('the windows of a single writer are not held', async (t) => {
  const { storage, writeUpTo } = await writers(t, 1, 2, 64);
  await writeUpTo(2 * WINDOW);
  t.equal(storage.blobs.size, 2);
});

t.test('held windows are read back, and a commit stores them', async (t) => {
  const { namespace, storage, files, writeUpTo, flush, intact } = await writers(t, 2, 2, 64);
  await writeUpTo(2 * WINDOW);
  t.equal(storage.blobs.size, 2, 'those of the second file are held');
  for (const { ino, handle, content } of files) {
    t.ok((await readAll(namespace, ino, handle, 0, 2 * WINDOW)).equals(content));
  }
  await flush();
  t.equal(storage.blobs.size, 4);
  t.same(await intact(), [true, true]);
});

t.test('when memory is short, held windows are stored before any window is cut', async (t) => {
  const { writeUpTo, flush, intact, blobs } = await writers(t, 4, 12, 8);
  await writeUpTo(12 * WINDOW);
  await flush();
  t.same(
    blobs().map(({ length }) => length),
    Array(48).fill(WINDOW),
  );
  t.same(await intact(), Array(4).fill(true));
});

t.test('the rest of a window that a commit has cut is stored as soon as it is complete', async (t) => {
  const { namespace, files, writeUpTo, flush, intact, blobs } = await writers(t, 1, 2, 64);
  await writeUpTo(STEP);
  await flush();
  await writeUpTo(2 * WINDOW);
  t.same(
    blobs().map(({ length }) => length),
    [STEP, WINDOW - STEP, WINDOW],
  );
  for (const { ino, handle, content } of files) {
    t.ok((await readAll(namespace, ino, handle, 0, 2 * WINDOW)).equals(content), 'before the commit');
    await namespace.write(
      ino,
      handle,
      3 * STEP,
      content.fill(7, 3 * STEP, 3 * STEP + 100).subarray(3 * STEP, 3 * STEP + 100),
      root,
    );
  }
  await flush();
  t.same(await intact(), [true]);
});

t.test('a failed store of a held window fails its file alone, and strands nothing', async (t) => {
  const { pool, namespace, storage, files, writeUpTo, intact } = await writers(t, 2, 2, 64);
  await writeUpTo(2 * WINDOW);
  storage.failStores = { count: 1, code: 'EIO' };
  const flushed = [];
  for (const { ino, handle } of files) {
    flushed.push(await (async () => namespace.flush(ino, handle))().then(() => 'ok', String));
  }
  t.match(flushed, ['ok', /Error/]);
  t.same(await intact(), [true, false]);
  await collect(pool);
  t.equal(storage.blobs.size, 2);
});

t.test('the held windows of a removed file are never stored', async (t) => {
  const { namespace, storage, files, writeUpTo } = await writers(t, 2, 2, 64);
  await writeUpTo(2 * WINDOW);
  await namespace.unlink(ROOT, 'f1', root);
  for (const { ino, handle } of files) await namespace.release(ino, handle);
  await setImmediate();
  t.equal(storage.stores, 2);
});

t.test('an open file without a name, which is never committed, does not keep its windows in memory', async (t) => {
  const clock = new ManualClock();
  const { pool, namespace, storage, writeUpTo } = await writers(t, 2, 2, 64, clock);
  for (const name of ['f0', 'f1']) await namespace.unlink(ROOT, name, root);
  await writeUpTo(2 * WINDOW);
  t.equal(storage.stores, 2);
  await clock.advance(pool.settings.commitIntervalMs);
  await setImmediate();
  t.equal(storage.stores, 4);
});
