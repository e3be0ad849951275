/**
 * Tests stale sizes. After a write-back that changed a file's size is lost, the kernel keeps that size and sends later
 * writes at offsets based on it. The result must never be a file that no program wrote, such as zeros in place of the
 * lost data or a new end on an old beginning.
 */
import { constants } from 'node:fs';
import t from 'tap';
import { systemClock } from '../../../../src/base/async/clock.js';
import {
  codeOf,
  contentOf,
  O_RDWR,
  O_TRUNC,
  openPool,
  pattern,
  root,
  ROOT,
  writeFile,
  type Pool,
  type PoolSettings,
} from '../fixture.js';

const OLD = pattern(10_000, 1);
const LOST_END = 30_000;
const LOGGER = O_RDWR | constants.O_APPEND;

/** A file of 10,000 bytes whose growth to 30,000 is lost. */
async function losing(
  test: Parameters<typeof openPool>[0] & Pick<typeof t, 'equal' | 'ok'>,
  flags = O_RDWR,
  settings: PoolSettings = {},
): Promise<Pool & { ino: number; handle: number }> {
  const pool = await openPool(test, settings);
  const { namespace, storage } = pool;
  const ino = await writeFile(namespace, ROOT, 'f', OLD);
  const handle = await namespace.open(ino, flags, root);
  storage.failStores = { count: 1, code: 'EIO' };
  const start = (flags & O_TRUNC) === 0 ? OLD.length : 0;
  await namespace.write(ino, handle, start, pattern(LOST_END - start, 2), root);
  test.equal(await codeOf(() => namespace.fsync(ino, handle, false)), 'EIO', 'it is lost, and told');
  test.ok((await contentOf(namespace, ino)).equals(OLD));
  return { ...pool, ino, handle };
}

t.test('appended by the same handle: refused as a whole, no zeros', async (test) => {
  const { namespace, ino, handle } = await losing(test);
  await namespace.write(ino, handle, LOST_END, Buffer.from('behind'), root);
  test.equal(await codeOf(() => namespace.fsync(ino, handle, false)), 'EIO');
  test.ok((await contentOf(namespace, ino)).equals(OLD));
  await namespace.write(ino, handle, LOST_END + 6, Buffer.from('behind that'), root);
  test.equal(await codeOf(() => namespace.flush(ino, handle)), 'EIO', 'and again');
  await namespace.release(ino, handle);
  test.ok((await contentOf(namespace, ino)).equals(OLD));
});

t.test('a writer that filled the pool is not told of a broken disk', async (test) => {
  const { namespace, storage } = await openPool(test);
  const { attributes, handle } = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
  const { ino } = attributes;
  storage.failStores = { count: 1, code: 'ENOSPC' };
  await namespace.write(ino, handle, 0, pattern(LOST_END, 1), root);
  test.equal(await codeOf(() => namespace.fsync(ino, handle)), 'ENOSPC');
  await namespace.write(ino, handle, LOST_END, pattern(100, 2), root);
  test.equal(
    await codeOf(() => namespace.fsync(ino, handle)),
    'ENOSPC',
    'what is written behind that is refused for the same reason',
  );
});

t.test('by another handle, a longer length, or a copied range: the same', async (test) => {
  const { namespace, ino, handle } = await losing(test);
  await namespace.release(ino, handle);
  const other = await namespace.open(ino, O_RDWR, root);
  await namespace.write(ino, other, LOST_END, Buffer.from('behind'), root);
  test.equal(await codeOf(() => namespace.flush(ino, other)), 'EIO');
  const mode = { keepSize: false, punch: false, zero: false };
  test.equal(await codeOf(() => namespace.allocate(ino, other, LOST_END, 5000, mode, root)), 'EIO');
  const from = { ino, handle: other, offset: 0 };
  test.equal(await codeOf(() => namespace.copyRange(from, { ...from, offset: LOST_END }, 100, root)), 'EIO');
  await namespace.release(ino, other);
  test.equal(await codeOf(() => namespace.setattr(ino, { size: LOST_END + 1 }, root)), 'EIO');
  test.ok((await contentOf(namespace, ino)).equals(OLD));
});

t.test('a database gets no hole, however long it continues', async (test) => {
  let laterMs = 0;
  const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + laterMs };
  const { namespace, ino, handle } = await losing(test, O_RDWR, { clock });
  laterMs = 60_000;
  test.equal(await codeOf(() => namespace.staleFile?.(ino)?.checkPadding(handle)), 'EIO');
  await namespace.write(ino, handle, LOST_END, Buffer.from('frame'), root);
  test.equal(await codeOf(() => namespace.fsync(ino, handle)), 'EIO');
  test.ok((await contentOf(namespace, ino)).equals(OLD));
});

t.test('a program that keeps writing long after the error, such as a logger, leaves a hole', async (test) => {
  let laterMs = 0;
  const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + laterMs };
  const { namespace, ino, handle } = await losing(test, LOGGER, { clock });
  const append = async (by: number): Promise<string> => {
    await namespace.write(ino, by, LOST_END, Buffer.from('line'), root);
    return codeOf(() => namespace.fsync(ino, by));
  };
  test.equal(await append(handle), 'EIO', 'what was left in buffers');
  laterMs = 60_000;
  const resumed = await namespace.open(ino, LOGGER, root);
  test.equal(await append(resumed), 'EIO', 'a writer that goes by the length alone, and got no error');
  await namespace.release(ino, resumed);
  test.ok((await contentOf(namespace, ino)).equals(OLD));
  test.equal(await codeOf(() => namespace.fsync(ino, handle)), 'EIO', 'the other one has it open as well');
  test.equal(await append(handle), 'none');
  test.ok(
    (await contentOf(namespace, ino)).equals(
      Buffer.concat([OLD, Buffer.alloc(LOST_END - OLD.length), Buffer.from('line')]),
    ),
  );
  await namespace.release(ino, handle);
});

t.test('the kernel may pad a page only for a handle that has long known of the error', async (test) => {
  let laterMs = 0;
  const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + laterMs };
  const { namespace, ino, handle } = await losing(test, LOGGER, { clock });
  const pad = (by: number): Promise<string> => codeOf(() => namespace.staleFile?.(ino)?.checkPadding(by));
  test.equal(await pad(handle), 'EIO');
  laterMs = 40_000;
  const late = await namespace.open(ino, LOGGER, root);
  test.same([await pad(handle), await pad(late)], ['none', 'EIO']);
  laterMs = 80_000;
  test.equal(await pad(late), 'none', 'the refusal has told it');
});

t.test('a program that only has a log open for writing does not block it, and gets the error', async (test) => {
  let laterMs = 0;
  const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + laterMs };
  const { namespace, storage } = await openPool(test, { clock });
  const ino = await writeFile(namespace, ROOT, 'log', OLD);
  const writer = await namespace.open(ino, LOGGER, root);
  const idle = await namespace.open(ino, LOGGER, root);
  const append = async (at: number, line: string): Promise<string> => {
    await namespace.write(ino, writer, at, Buffer.from(line), root);
    return codeOf(() => namespace.fsync(ino, writer));
  };
  storage.failStores = { count: 1, code: 'EIO' };
  test.equal(await append(OLD.length, 'x'.repeat(LOST_END - OLD.length)), 'EIO');
  laterMs = 20_000;
  test.equal(await append(LOST_END, 'too early'), 'EIO');
  laterMs = 40_000;
  const late = await namespace.open(ino, LOGGER, root);
  test.equal(await append(LOST_END, 'a writer that got no error may have written this'), 'EIO');
  laterMs = 60_000;
  test.equal(await append(LOST_END, 'he may have written it before he could be told'), 'EIO');
  laterMs = 80_000;
  test.equal(await append(LOST_END, 'line'), 'none');
  test.ok(
    (await contentOf(namespace, ino)).equals(
      Buffer.concat([OLD, Buffer.alloc(LOST_END - OLD.length), Buffer.from('line')]),
    ),
  );
  for (const handle of [idle, late]) {
    test.equal(await codeOf(() => namespace.getattr(ino, handle)), 'EIO', 'as before a write');
    test.equal(await codeOf(() => namespace.fsync(ino, handle)), 'EIO');
    await namespace.release(ino, handle);
  }
  await namespace.release(ino, writer);
});

t.test('what is lost is written again, in any order: it is the file', async (test) => {
  const { namespace, ino, handle } = await losing(test);
  const again = pattern(LOST_END - OLD.length, 3);
  await namespace.write(ino, handle, LOST_END, Buffer.from('behind'), root);
  await namespace.write(ino, handle, 20_000, again.subarray(10_000), root);
  await namespace.write(ino, handle, 10_000, again.subarray(0, 10_000), root);
  await namespace.fsync(ino, handle, false);
  const all = Buffer.concat([OLD, again, Buffer.from('behind')]);
  test.ok((await contentOf(namespace, ino)).equals(all));
  await namespace.write(ino, handle, 50_000, Buffer.from('sparse'), root);
  await namespace.fsync(ino, handle, false);
  test.ok(
    (await contentOf(namespace, ino)).equals(
      Buffer.concat([all, Buffer.alloc(50_000 - all.length), Buffer.from('sparse')]),
    ),
    'a hole that a program leaves by itself is its own matter',
  );
  await namespace.release(ino, handle);
});

t.test('a part of it is written again: the rest is still missed', async (test) => {
  const { namespace, ino, handle } = await losing(test);
  await namespace.write(ino, handle, 10_000, pattern(5000, 3), root);
  await namespace.fsync(ino, handle, false);
  await namespace.write(ino, handle, LOST_END, Buffer.from('behind'), root);
  test.equal(await codeOf(() => namespace.fsync(ino, handle, false)), 'EIO');
  test.ok((await contentOf(namespace, ino)).equals(Buffer.concat([OLD, pattern(5000, 3)])));
  await namespace.release(ino, handle);
});

t.test('cut to what is there, or forgotten by the kernel: as any other file', async (test) => {
  for (const way of ['cut', 'emptied', 'forgotten']) {
    const { namespace, ino, handle } = await losing(test);
    let size = OLD.length;
    if (way === 'cut') {
      size = 7000;
      await namespace.setattr(ino, { size }, root, handle);
    }
    await namespace.release(ino, handle);
    if (way === 'forgotten') namespace.forget(ino, 1_000_000);
    const next = await namespace.open(ino, way === 'emptied' ? O_RDWR | O_TRUNC : O_RDWR, root);
    if (way === 'emptied') size = 0;
    await namespace.write(ino, next, 40_000, Buffer.from('far'), root);
    await namespace.flush(ino, next);
    await namespace.release(ino, next);
    test.ok(
      (await contentOf(namespace, ino)).equals(
        Buffer.concat([OLD.subarray(0, size), Buffer.alloc(40_000 - size), Buffer.from('far')]),
      ),
      way,
    );
  }
});

t.test('a replaced content is lost: no new end on an old beginning', async (test) => {
  const { namespace, ino, handle } = await losing(test, O_RDWR | O_TRUNC);
  await namespace.write(ino, handle, 5000, Buffer.from('goes on'), root);
  test.equal(await codeOf(() => namespace.fsync(ino, handle, false)), 'EIO');
  await namespace.write(ino, handle, 0, pattern(8000, 3), root);
  test.equal(await codeOf(() => namespace.fsync(ino, handle)), 'EIO', 'nor a new beginning on an old end');
  test.ok((await contentOf(namespace, ino)).equals(OLD));
  await namespace.setattr(ino, { size: 0 }, root, handle);
  await namespace.write(ino, handle, 0, pattern(8000, 3), root);
  await namespace.flush(ino, handle);
  await namespace.release(ino, handle);
  test.ok((await contentOf(namespace, ino)).equals(pattern(8000, 3)));
});

/** A write that comes while the pool is full. */
async function writeToFull(
  test: Pick<typeof t, 'equal'>,
  { namespace, storage }: Pool,
  ino: number,
  handle: number,
  offset: number,
  data: Buffer,
): Promise<void> {
  const { capacityBytes } = storage;
  storage.capacityBytes = 0;
  // Looked at every so often.
  await namespace.statfs();
  test.equal(await codeOf(() => namespace.write(ino, handle, offset, data, root)), 'ENOSPC');
  storage.capacityBytes = capacityBytes;
  await namespace.statfs();
}

t.test('a full pool: pages behind the one that was refused make no file with a hole', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const { attributes, handle } = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
  const { ino } = attributes;
  await writeToFull(test, pool, ino, handle, 0, pattern(60_000, 1));
  await namespace.write(ino, handle, 60_000, pattern(4000, 2), root);
  test.equal(await codeOf(() => namespace.flush(ino, handle)), 'ENOSPC');
  await namespace.release(ino, handle);
  test.equal((await contentOf(namespace, ino)).length, 0);
});

t.test('lost while an older write is being committed: that one is intact, and the rest is missed', async (test) => {
  const first = pattern(10_000, 2);
  for (const way of ['appended', 'cut', 'cut within what was appended']) {
    const pool = await openPool(test);
    const { namespace, storage } = pool;
    const ino = await writeFile(namespace, ROOT, 'f', pattern(30_000, 1));
    const handle = await namespace.open(ino, O_RDWR | O_TRUNC, root);
    await namespace.write(ino, handle, 0, first, root);
    storage.hold();
    const committed = codeOf(() => namespace.fsync(ino, handle));
    if (way === 'cut') await namespace.setattr(ino, { size: 0 }, root, handle);
    await writeToFull(test, pool, ino, handle, way === 'cut' ? 0 : 10_000, pattern(5000, 3));
    if (way === 'cut within what was appended') await namespace.setattr(ino, { size: 12_000 }, root, handle);
    storage.letGo();
    test.equal(await committed, 'ENOSPC', 'it is told');
    await namespace.write(ino, handle, way === 'cut' ? 5000 : 15_000, Buffer.from('behind'), root);
    test.equal(await codeOf(() => namespace.fsync(ino, handle)), 'ENOSPC', way);
    test.ok((await contentOf(namespace, ino)).equals(first), `${way}: neither zeros nor an old end`);
    await namespace.release(ino, handle);
  }
});

t.test('what is lost is being written again when more is lost: only that is missed', async (test) => {
  for (const fails of [false, true]) {
    const pool = await losing(test, O_RDWR | O_TRUNC);
    const { namespace, storage, ino, handle } = pool;
    const again = pattern(LOST_END, 3);
    await namespace.setattr(ino, { size: 0 }, root, handle);
    await namespace.write(ino, handle, 0, again, root);
    storage.hold();
    const committed = codeOf(() => namespace.fsync(ino, handle));
    await writeToFull(test, pool, ino, handle, LOST_END, pattern(5000, 4));
    if (fails) storage.failStores = { count: 1, code: 'EIO' };
    storage.letGo();
    test.equal(await committed, 'ENOSPC');
    await namespace.write(ino, handle, LOST_END, pattern(5000, 5), root);
    test.equal(await codeOf(() => namespace.fsync(ino, handle)), fails ? 'EIO' : 'none');
    test.ok((await contentOf(namespace, ino)).equals(fails ? OLD : Buffer.concat([again, pattern(5000, 5)])));
    await namespace.release(ino, handle);
  }
});

t.test('no majority for a moment, while a content is replaced: the old one stands', async (test) => {
  const { namespace, log } = await openPool(test);
  const ino = await writeFile(namespace, ROOT, 'f', OLD);
  const handle = await namespace.open(ino, O_RDWR | O_TRUNC, root);
  const write = (at: number): Promise<string> =>
    codeOf(() => namespace.write(ino, handle, at, pattern(2000, at), root));
  test.equal(await write(0), 'none');
  log.writable = false;
  test.equal(await write(2000), 'EROFS');
  log.writable = true;
  test.equal(await write(4000), 'none');
  test.equal(await codeOf(() => namespace.fsync(ino, handle)), 'EROFS', 'it is told');
  test.ok((await contentOf(namespace, ino)).equals(OLD), 'no new one with a hole in it');
  await namespace.setattr(ino, { size: 0 }, root, handle);
  test.equal(await write(0), 'none');
  test.equal(await codeOf(() => namespace.fsync(ino, handle)), 'none');
  await namespace.release(ino, handle);
  test.ok((await contentOf(namespace, ino)).equals(pattern(2000, 0)), 'once rewritten, it is another');
});

t.test('a length that is refused while it is committed: the kernel keeps the one that it had', async (test) => {
  for (const way of ['cut', 'longer', 'fallocate', 'fallocate behind what is not committed yet']) {
    const { namespace, log } = await openPool(test);
    const ino = await writeFile(namespace, ROOT, 'f', OLD);
    const mode = { keepSize: false, punch: false, zero: false };
    const handle = way.startsWith('fallocate') ? await namespace.open(ino, O_RDWR, root) : undefined;
    const written = way.includes('behind') ? pattern(100, 2) : Buffer.alloc(0);
    if (handle !== undefined) await namespace.write(ino, handle, OLD.length, written, root);
    // The majority goes in the moment in which the new length is committed.
    const append = log.append.bind(log);
    let commits = written.length > 0 ? 1 : 0;
    log.append = (payload) => {
      if (commits === 0) log.writable = false;
      commits--;
      return append(payload);
    };
    const asked = (): unknown =>
      handle === undefined
        ? namespace.setattr(ino, { size: way === 'cut' ? 100 : 20_000 }, root)
        : namespace.allocate(ino, handle, 0, 20_000, mode, root);
    test.equal(await codeOf(asked), 'EROFS', way);
    log.writable = true;
    const next = await namespace.open(ino, O_RDWR, root);
    await namespace.write(ino, next, 30_000, Buffer.from('behind'), root);
    test.equal(await codeOf(() => namespace.fsync(ino, next)), 'none', 'a hole that a program leaves by itself');
    const kept = Buffer.concat([OLD, written]);
    const expected = Buffer.concat([kept, Buffer.alloc(30_000 - kept.length), Buffer.from('behind')]);
    test.ok((await contentOf(namespace, ino)).equals(expected));
    for (const open of [handle, next]) {
      if (open !== undefined) await namespace.release(ino, open);
    }
  }
});
