/** Tests which read-ahead data stays cached for sequential readers, and that the disks read everything only once. */
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { MiB } from '../../../../src/base/limits.js';
import { BufferPool } from '../../../../src/base/data/buffers.js';
import { READ_AHEAD_IN_FLIGHT_MAX } from '../../../../src/engine/namespace/read/read-ahead.js';
import { READ_CACHE_BYTES_MAX, WRITE_BACK_BYTES_MAX } from '../../../../src/pool/config/limits.js';
import {
  ReadCache,
  type CachedRange,
  READ_FINISHED_UNITS_MAX,
  READ_CACHE_REST_MS,
} from '../../../../src/engine/namespace/read/read-cache.js';
import { ManualClock } from '../../../data/disk/manual-clock.js';
import { over } from '../../../simulation/world/override.js';
import {
  countScanned,
  openPool,
  O_RDONLY,
  pattern,
  readAll,
  root,
  ROOT,
  writeFile,
  type Pool,
  type Test,
} from '../fixture.js';
import { MemoryStorage } from '../memory-storage.js';

const FILE_BYTES = 40 * MiB;

/** What the storage was asked for. */
interface Read {
  readonly offset: number;
  readonly bytes: number;
}

interface Reader {
  readonly ino: number;
  readonly handle: number;
  readonly content: Buffer;
  at: number;
}

/** A pool with blobs of the usual size, whose storage notes what is read of it, and so many files. */
async function open(
  test: Test,
  files: number,
  bytes = FILE_BYTES,
): Promise<{ pool: Pool; readers: Reader[]; reads: Read[] }> {
  const reads: Read[] = [];
  const inner = new MemoryStorage(8 * MiB, 128 * 1024);
  const storage = over<MemoryStorage>(inner, {
    read: (location, offset, out) => {
      reads.push({ offset, bytes: out.length });
      return inner.read(location, offset, out);
    },
  });
  const pool = await openPool(test, {
    storage,
    settings: { writeBackBytesMax: WRITE_BACK_BYTES_MAX, readCacheBytesMax: READ_CACHE_BYTES_MAX },
  });
  const readers: Reader[] = [];
  for (let n = 0; n < files; n++) {
    const content = pattern(bytes, n + 1);
    const ino = await writeFile(pool.namespace, ROOT, `file ${n}`, content);
    readers.push({ ino, handle: await pool.namespace.open(ino, O_RDONLY, root), content, at: 0 });
  }
  return { pool, readers, reads };
}

async function step({ namespace }: Pool, reader: Reader, bytes = MiB): Promise<boolean> {
  const part = await readAll(namespace, reader.ino, reader.handle, reader.at, bytes);
  const right = part.equals(reader.content.subarray(reader.at, reader.at + bytes));
  reader.at += part.length;
  await setImmediate();
  return right;
}

function bytesOf(reads: readonly Read[]): number {
  return reads.reduce((sum, { bytes }) => sum + bytes, 0);
}

async function close({ namespace }: Pool, readers: readonly Reader[]): Promise<void> {
  for (const { ino, handle } of readers) await namespace.release(ino, handle);
}

t.test('a reader of a snapshot gets the same read-ahead, and looks up the extents once', async (t) => {
  const { pool, readers, reads } = await open(t, 1, 32 * MiB);
  const { ino, content } = must(readers[0], 'there is one');
  await close(pool, readers);
  const { snapshots } = pool.namespace;
  const tree = snapshots.tree(await snapshots.create('one'));
  await pool.namespace.unlink(ROOT, 'file 0', root);
  const isRight = async (at: number): Promise<boolean> => {
    const read = await tree.read(ino, at, MiB);
    const right = Buffer.concat(read.pieces).equals(content.subarray(at, at + MiB));
    read.release();
    await setImmediate();
    return right;
  };
  t.ok(await isRight(0));
  // Background tasks read the index too.
  await pool.namespace.tasks.stop();
  const scanned = countScanned(pool.working);
  for (let at = MiB; at < content.length; at += MiB) {
    if (at === 5 * MiB) t.equal(reads.length, 3, 'two more blobs are on their way');
    if (!(await isRight(at))) t.fail(`the bytes at ${at} are wrong`);
  }
  t.equal(bytesOf(reads), content.length, 'no byte twice');
  t.equal(scanned.rows, 0);
});

t.test('one reader: everything is read once, in whole blobs, before it is asked for', async (t) => {
  const { pool, readers, reads } = await open(t, 1);
  const [reader] = readers;
  if (reader === undefined) throw new Error('there is one');
  t.ok(await step(pool, reader));
  const blob = { offset: 0, bytes: 8 * MiB };
  t.same(reads, [blob], 'a reader of the head of a file gets the first one');
  while (reader.at < 5 * MiB) t.ok(await step(pool, reader));
  t.same(reads, [blob, blob, blob], 'a reader that continues gets two more');
  let right = true;
  // Reads of an odd length lie across the units' borders.
  while (reader.at < FILE_BYTES) right = (await step(pool, reader, 700_000)) && right;
  t.ok(right, 'every byte');
  t.equal(bytesOf(reads), FILE_BYTES, 'no byte twice');
  await close(pool, readers);
});

t.test('files of little more than a request are one read each', async (t) => {
  const bytes = 1.5 * MiB;
  const { pool, readers, reads } = await open(t, 6, bytes);
  for (const reader of readers) {
    while (reader.at < bytes) t.ok(await step(pool, reader, MiB / 2));
  }
  t.same(reads, Array(6).fill({ offset: 0, bytes }));
  await close(pool, readers);
});

// As on a mount that is not root's, where the kernel reads 128 KiB ahead.
for (const bytes of [128 * 1024, 64 * 1024]) {
  t.test(`what was fetched ahead stays for a reader that reaches it in steps of ${bytes} bytes`, async (t) => {
    const { pool, readers, reads } = await open(t, 1);
    let right = true;
    for (const reader of readers) {
      while (reader.at < FILE_BYTES) right = (await step(pool, reader, bytes)) && right;
    }
    t.ok(right, 'every byte');
    t.equal(bytesOf(reads), FILE_BYTES, 'no byte twice');
    await close(pool, readers);
  });
}

t.test('pages that the kernel asks for late neither end the reading ahead nor are read again', async (t) => {
  const { pool, readers, reads } = await open(t, 1);
  const reader = must(readers[0], 'there is one');
  while (reader.at < 8 * MiB) t.ok(await step(pool, reader));
  while (reader.at < FILE_BYTES) {
    t.ok(await step(pool, { ...reader, at: reader.at - 5 * MiB }, 4096));
    t.ok(await step(pool, reader));
  }
  t.same(reads, Array(5).fill({ offset: 0, bytes: 8 * MiB }));
  await close(pool, readers);
});

t.test('a reader that goes back for good is followed', async (t) => {
  const { pool, readers, reads } = await open(t, 1, 2 * FILE_BYTES);
  const reader = must(readers[0], 'there is one');
  while (reader.at < 2 * FILE_BYTES) t.ok(await step(pool, reader));
  reader.at = 0;
  while (reader.at < 8 * MiB) t.ok(await step(pool, reader));
  reads.length = 0;
  while (reader.at < 12 * MiB) t.ok(await step(pool, reader));
  t.same(reads, Array(3).fill({ offset: 0, bytes: 8 * MiB }));
  await close(pool, readers);
});

t.test('two alternating readers do not make the disks read more', async (t) => {
  const { pool, readers, reads } = await open(t, 2);
  let right = true;
  while (readers.some(({ at }) => at < FILE_BYTES)) {
    for (const reader of readers) right = (await step(pool, reader)) && right;
  }
  t.ok(right, 'every byte');
  t.equal(bytesOf(reads), 2 * FILE_BYTES, 'no byte twice');
  await close(pool, readers);
});

t.test('a reader that gave up does not keep others from reading ahead for ever', async (t) => {
  const { pool, readers, reads } = await open(t, 4);
  const last = readers.pop();
  if (last === undefined) throw new Error('there are four');
  for (const reader of readers) {
    while (reader.at < 5 * MiB) t.ok(await step(pool, reader));
  }
  let right = true;
  while (last.at < FILE_BYTES) right = (await step(pool, last, 128 * 1024)) && right;
  t.ok(right, 'every byte');
  t.equal(reads.at(-1)?.bytes, 8 * MiB, 'by units in the end');
  await close(pool, [...readers, last]);
});

t.test('eight readers of busy disks get runs of blobs, and the disks only a few reads at a time', async (t) => {
  const blobBytes = MiB / 2;
  const blobs = 32;
  const inner = new MemoryStorage(blobBytes);
  const asked: number[] = [];
  const waiting: (() => void)[] = [];
  const storage = over<MemoryStorage>(inner, {
    read: async (location, offset, out) => {
      asked.push(location.blob);
      await new Promise<void>((go) => waiting.push(go));
      return inner.read(location, offset, out);
    },
  });
  const pool = await openPool(t, {
    storage,
    settings: { writeBackBytesMax: 8 * MiB, readCacheBytesMax: 96 * blobBytes },
  });
  const readers: Reader[] = [];
  for (let n = 0; n < 8; n++) {
    const content = pattern(blobs * blobBytes, n + 1);
    const ino = await writeFile(pool.namespace, ROOT, `file ${n}`, content);
    readers.push({ ino, handle: await pool.namespace.open(ino, O_RDONLY, root), content, at: 0 });
  }
  const reading = { right: true, left: readers.length };
  for (const reader of readers) {
    void (async () => {
      while (reader.at < reader.content.length) {
        if (!(await step(pool, reader, blobBytes / 8))) reading.right = false;
      }
      reading.left--;
    })();
  }
  let mostInFlight = 0;
  // The disks end one read in the time in which a reader could use two blobs.
  while (reading.left > 0) {
    for (let turn = 0; turn < 16; turn++) await setImmediate();
    if (asked.length > 4 * readers.length) mostInFlight = Math.max(mostInFlight, waiting.length);
    waiting.shift()?.();
  }
  t.ok(reading.right, 'every byte');
  t.same([asked.length, new Set(asked).size], [8 * blobs, 8 * blobs], 'each blob once');
  t.equal(mostInFlight, READ_AHEAD_IN_FLIGHT_MAX);
  const jumps = asked.filter((blob, at) => blob - 1 !== asked[at - 1]).length;
  t.ok(jumps <= asked.length / 4, `${jumps} jumps in ${asked.length} reads`);
  await close(pool, readers);
});

t.test('a stream reuses its memory, however large the cache is', async (t) => {
  const cache = new ReadCache(() => 1000, new ManualClock());
  const pool = new BufferPool(1, { keepMax: 1 });
  const acquire = (key: string): CachedRange =>
    must(cache.acquire(key, { pool, bytes: 1, wanted: true, load: () => Promise.resolve() }), 'there is room');
  const held = acquire('held');
  cache.finish(held);
  for (let n = 0; n < 100; n++) {
    const entry = acquire(String(n));
    await entry.ready;
    cache.finish(entry);
    cache.release(entry);
  }
  t.equal(pool.taken, READ_FINISHED_UNITS_MAX + 1, 'a unit that is being sent keeps its buffer');
  cache.release(held);
  t.same([pool.taken, cache.usedBytes, cache.roomBytes], [READ_FINISHED_UNITS_MAX, READ_FINISHED_UNITS_MAX, 1000]);
});

t.test('the cache lets go of what nobody will come to, the longest unused first', async (t) => {
  const cache = new ReadCache(() => 3, new ManualClock());
  const pool = new BufferPool(1, { keepMax: 3 });
  const loaded: string[] = [];
  const take = async (key: string, wanted: boolean): Promise<string> => {
    const entry = cache.acquire(key, {
      pool,
      bytes: 1,
      wanted,
      load: () => {
        loaded.push(key);
        return Promise.resolve(undefined);
      },
    });
    if (entry === undefined) return 'no room';
    await entry.ready;
    cache.release(entry);
    return key;
  };
  t.same([await take('a', true), await take('b', false), await take('c', false)], ['a', 'b', 'c']);
  t.equal(await take('b', false), 'b');
  t.equal(await take('d', true), 'd');
  t.same(
    ['a', 'b', 'c', 'd'].map((key) => cache.has(key)),
    [true, true, false, true],
  );
  t.equal(await take('e', true), 'e');
  t.equal(await take('f', true), 'no room', 'all that is there is wanted');
  const d = cache.acquire('d', { pool, bytes: 1, wanted: true, load: () => Promise.reject(new Error('it is there')) });
  if (d === undefined) throw new Error('it is there');
  cache.finish(d);
  t.equal(await take('f', true), 'no room', 'somebody reads from it');
  cache.release(d);
  t.equal(await take('f', true), 'f');
  t.same(loaded, ['a', 'b', 'c', 'd', 'e', 'f']);
  for (let n = 0; n < 128; n++) await take('f', true);
  t.equal(await take('g', true), 'g', 'given up');
  t.notOk(cache.has('a'));
  t.ok(cache.has('f'));
});

t.test('what nobody asks for goes by the clock', async (t) => {
  const clock = new ManualClock();
  const cache = new ReadCache(() => 4, clock);
  const pool = new BufferPool(1, { keepMax: 0 });
  const acquire = (key: string): CachedRange =>
    must(cache.acquire(key, { pool, bytes: 1, wanted: true, load: () => Promise.resolve() }), 'there is room');
  const held = acquire('held');
  for (const key of ['a', 'b']) cache.release(acquire(key));
  const there = (): string[] => ['held', 'a', 'b'].filter((key) => cache.has(key));
  await clock.advance(READ_CACHE_REST_MS - 1);
  t.same(there(), ['held', 'a', 'b']);
  await clock.advance(1);
  t.same(there(), ['held', 'a', 'b'], 'they came after the last look');
  cache.release(acquire('a'));
  await clock.advance(READ_CACHE_REST_MS);
  t.same(there(), ['held', 'a']);
  t.equal(pool.taken, 2);
  cache.release(held);
  await clock.advance(READ_CACHE_REST_MS);
  t.same(there(), []);
  t.equal(pool.taken, 0, 'their memory is back');
});
