/**
 * Tests background defragmentation. A file's content must not change under any concurrent operation (I3, I5), and the
 * old space must be freed.
 */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom, systemClock } from '../../../../src/base/async/clock.js';
import { CHANGE_STEP_ROWS } from '../../../../src/base/limits.js';
import type { IndexStore } from '../../../../src/metadata/index/api/index-store.js';
import { encodeExtent, type Extent } from '../../../../src/metadata/index/schema/extent-row.js';
import {
  extentKey,
  extentRange,
  packableKey,
  tableRange,
  TABLES,
} from '../../../../src/metadata/index/schema/tables.js';
import { encodeNumber } from '../../../../src/metadata/index/schema/work-rows.js';
import { extentOfRow } from '../../../../src/engine/namespace/content/content.js';
import { FRAGMENTS_MIN, PACK_EXTENTS_MAX } from '../../../../src/engine/namespace/limits.js';
import { SmallExtents, SMALL_EXTENTS_PER_FILE_MAX } from '../../../../src/engine/namespace/packing/small-extents.js';
import { over } from '../../../simulation/world/override.js';
import { checkRows } from '../check.js';
import {
  collect,
  contentOf,
  countScanned,
  damageRow,
  O_RDWR,
  openPool,
  pattern,
  root,
  ROOT,
  rowsByTable,
  writeFile,
  type Pool,
  type Test,
} from '../fixture.js';
import { MemoryStorage } from '../memory-storage.js';

const WINDOW = 64 * 1024;
const WINDOWS = 4;
/**
 * A page is so small that it stays inline when written alone, and two steps of a transaction see only part of a window.
 */
const PAGE = 128;
const NOTHING = { sparsePacks: 0, windows: 0, windowBytes: 0 };

interface File {
  readonly ino: number;
  readonly shadow: Buffer;
}

/** Writes a part of a file and commits it. */
async function overwrite(
  { namespace }: Pool,
  { ino, shadow }: File,
  parts: readonly { at: number; data: Buffer }[],
): Promise<void> {
  const handle = await namespace.open(ino, O_RDWR, root);
  for (const { at, data } of parts) {
    data.copy(shadow, at);
    await namespace.write(ino, handle, at, data, root);
  }
  await namespace.fsync(ino, handle, false);
  await namespace.release(ino, handle);
}

/** Creates a file of several windows in which many pages were overwritten in random order. */
async function fragmented(
  test: Test,
  settings: Parameters<typeof openPool>[1] = {},
  rounds = 30,
): Promise<{ pool: Pool; file: File }> {
  const pool = await openPool(test, settings);
  const shadow = pattern(WINDOWS * WINDOW, 1);
  const file = { ino: await writeFile(pool.namespace, ROOT, 'f', shadow), shadow };
  const random = seededRandom(5);
  for (let round = 0; round < rounds; round++) {
    const parts = Array.from({ length: 60 }, (_, n) => ({
      at: random.below((WINDOWS * WINDOW) / PAGE) * PAGE,
      data: pattern(PAGE, 1000 * round + n),
    }));
    await overwrite(pool, file, parts);
  }
  await collect(pool);
  return { pool, file };
}

/** A file of so many small pieces with holes between them, as an earlier session left it. */
async function scattered({ namespace, index }: Pool, name: string, pieces: number, bytes = 100): Promise<number> {
  const ino = await writeFile(namespace, ROOT, name, Buffer.alloc(0));
  await namespace.setattr(ino, { size: pieces * 1024 }, root);
  const { generation } = (await namespace.metadataStore.inode(ino)) ?? { generation: 0 };
  for (let from = 0; from < pieces; from += 1024) {
    await index.transact((tx) => {
      for (let piece = from; piece < Math.min(pieces, from + 1024); piece++) {
        const extent: Extent = { kind: 'inline', offset: piece * 1024, bytes, data: Buffer.alloc(bytes, piece + 1) };
        tx.put(extentKey(ino, generation, extent.offset), encodeExtent(extent));
      }
      tx.put(packableKey(ino), encodeNumber(0));
    });
  }
  return ino;
}

/** Lengths of a file's extents, in order. */
async function extentsOf({ index, namespace }: Pool, ino: number): Promise<number[]> {
  const { generation } = (await namespace.metadataStore.inode(ino)) ?? { generation: 0 };
  return (await index.scan(extentRange(ino, generation, 0, undefined, 10_000))).map((row) => extentOfRow(row).bytes);
}

t.test('a window with a blob whose reference count is damaged is left alone, and the others are not', async (test) => {
  const { pool, file } = await fragmented(test);
  const { index, namespace, logged } = pool;
  const { mend } = await damageRow(index, tableRange(TABLES.references, 1));
  test.match(await namespace.packer.repackAll(), { windows: WINDOWS - 1 });
  test.match(logged.join(), new RegExp(`skipped inode ${file.ino} because`));
  test.ok((await contentOf(namespace, file.ino)).equals(file.shadow));
  await mend();
  test.match(await namespace.packer.repackAll(), { windows: 1 }, 'once the row is repaired it is processed');
  test.ok((await contentOf(namespace, file.ino)).equals(file.shadow));
});

t.test('a file whose pages were rewritten is defragmented, and takes only its own space', async (test) => {
  const { pool, file } = await fragmented(test);
  test.ok((await extentsOf(pool, file.ino)).length > 1000);
  const repacked = await pool.namespace.packer.repackAll();
  test.same(
    { windows: repacked.windows, windowBytes: repacked.windowBytes },
    { windows: WINDOWS, windowBytes: WINDOWS * WINDOW },
  );
  test.same(await extentsOf(pool, file.ino), new Array<number>(WINDOWS).fill(WINDOW), 'one extent for each window');
  await collect(pool);
  test.equal(pool.storage.usedBytes, WINDOWS * WINDOW);
  test.ok((await contentOf(pool.namespace, file.ino)).equals(file.shadow));
  await checkRows(pool.index);
  const { stores } = pool.storage;
  test.same(await pool.namespace.packer.repackAll(), NOTHING, 'nothing is left to do');
  test.equal(pool.storage.stores, stores);
});

t.test('what is appended in small pieces is one piece in each pack', async (test) => {
  const pool = await openPool(test);
  const file = { ino: await writeFile(pool.namespace, ROOT, 'log', Buffer.alloc(0)), shadow: Buffer.alloc(200 * 1024) };
  for (let n = 0; n < 200; n++) await overwrite(pool, file, [{ at: n * 1024, data: pattern(1024, n) }]);
  test.equal((await extentsOf(pool, file.ino)).length, 200);
  await pool.namespace.packer.packAll();
  test.same(
    await extentsOf(pool, file.ino),
    [WINDOW, WINDOW, WINDOW, 200 * 1024 - 3 * WINDOW],
    'as many as fit into a blob, and the rest',
  );
  test.ok((await contentOf(pool.namespace, file.ino)).equals(file.shadow));
  await checkRows(pool.index);
  await collect(pool);
  test.equal(pool.storage.usedBytes, 200 * 1024);
});

t.test('lines that are too small for packs, very many of them', async (test) => {
  const pool = await openPool(test);
  const file = { ino: await writeFile(pool.namespace, ROOT, 'log', Buffer.alloc(0)), shadow: Buffer.alloc(3000 * 20) };
  for (let n = 0; n < 3000; n++) await overwrite(pool, file, [{ at: n * 20, data: pattern(20, n) }]);
  test.equal((await extentsOf(pool, file.ino)).length, 3000);
  test.equal((await pool.namespace.packer.repackAll()).windows, 2);
  test.same(await extentsOf(pool, file.ino), [PACK_EXTENTS_MAX * 20, (3000 - PACK_EXTENTS_MAX) * 20]);
  test.ok((await contentOf(pool.namespace, file.ino)).equals(file.shadow));
  await checkRows(pool.index);
});

t.test('small pieces of a large file are packed, however many, and those that come later, too', async (test) => {
  const pool = await openPool(test);
  const { namespace } = pool;
  const shadow = pattern(3000 * 2048, 1);
  const file = { ino: await writeFile(namespace, ROOT, 'f', shadow), shadow };
  const inline = async (): Promise<number> => {
    const { generation } = (await namespace.metadataStore.inode(file.ino)) ?? { generation: 0 };
    const rows = await pool.index.scan(extentRange(file.ino, generation, 0, undefined, 10_000));
    return rows.filter((row) => extentOfRow(row).kind === 'inline').length;
  };
  const write = async (from: number, count: number): Promise<void> => {
    for (let n = from; n < from + count; n += 5) {
      await overwrite(
        pool,
        file,
        [0, 1, 2, 3, 4].map((m) => ({ at: (((n + m) * 7) % 3000) * 2048 + 512, data: pattern(700, n + m) })),
      );
    }
  };
  await write(0, 1000);
  test.equal(await inline(), 1000);
  await namespace.packer.packAll();
  test.equal(await inline(), 0);
  // Now the packer knows the file, and is told.
  await write(1000, 1200);
  const handle = await namespace.open(file.ino, O_RDWR, root);
  await namespace.write(file.ino, handle, 1_000_000, pattern(10, 1), root);
  pattern(10, 1).copy(shadow, 1_000_000);
  await namespace.packer.packAll();
  test.equal(await inline(), 0, 'although something else is on the way');
  await namespace.flush(file.ino, handle);
  await namespace.release(file.ino, handle);
  test.ok((await contentOf(namespace, file.ino)).equals(shadow));
  await checkRows(pool.index);
});

t.test('pieces in a part of many packs, and holes between them', async (test) => {
  const pool = await openPool(test);
  const shadow = Buffer.alloc(WINDOW);
  const file = { ino: await writeFile(pool.namespace, ROOT, 'f', Buffer.alloc(0)), shadow };
  // Write two ranges with holes before, between and after them, in pieces that the packer mixes with those of other
  // files.
  const places = [...Array(30).keys()].flatMap((n) => [4096 + n * 600, 40_000 + n * 600]);
  for (const [n, at] of places.entries()) {
    await overwrite(pool, file, [{ at, data: pattern(600, n) }]);
    await writeFile(pool.namespace, ROOT, `other${n}`, pattern(900, n));
    if (n % 4 === 0) await pool.namespace.packer.packAll();
  }
  await pool.namespace.setattr(file.ino, { size: WINDOW }, root);
  const repacked = await pool.namespace.packer.repackAll();
  test.equal(repacked.windows, 1);
  test.same(await extentsOf(pool, file.ino), [18_000, 18_000], 'holes are holes');
  test.ok((await contentOf(pool.namespace, file.ino)).equals(shadow));
  await checkRows(pool.index);
});

t.test('what is shared with a copy, what is in few pieces and what is spread thinly are left alone', async (test) => {
  const { pool, file } = await fragmented(test, {}, 10);
  const { namespace, storage } = pool;
  const source = await namespace.open(file.ino, O_RDWR, root);
  const copy = await namespace.create(ROOT, 'copy', 0o644, O_RDWR, root);
  for (let offset = 0; offset < WINDOWS * WINDOW;) {
    offset += await namespace.copyRange(
      { ino: file.ino, handle: source, offset },
      { ino: copy.attributes.ino, handle: copy.handle, offset },
      WINDOWS * WINDOW - offset,
      root,
    );
  }
  await namespace.fsync(copy.attributes.ino, copy.handle, false);
  const few = { ino: await writeFile(namespace, ROOT, 'few', pattern(WINDOW, 7)), shadow: pattern(WINDOW, 7) };
  for (let n = 0; n < FRAGMENTS_MIN / 2 - 1; n++) {
    await overwrite(pool, few, [{ at: 8192 * n + 4096, data: pattern(PAGE, n) }]);
  }
  const thin = { ino: await writeFile(namespace, ROOT, 'thin', Buffer.alloc(0)), shadow: Buffer.alloc(WINDOW) };
  await overwrite(
    pool,
    thin,
    [...Array(30).keys()].map((n) => ({ at: n * 2048, data: pattern(600, n) })),
  );
  const { stores } = storage;
  test.same(await namespace.packer.repackAll(), NOTHING);
  test.equal(storage.stores, stores);
  for (const { ino, shadow } of [file, few]) test.ok((await contentOf(namespace, ino)).equals(shadow));
});

t.test('nothing is left of a window when the packer reaches it', async (test) => {
  let scans = 0;
  let act = (): Promise<void> => Promise.resolve();
  const wrap = (index: IndexStore): IndexStore =>
    over(index, {
      scan: async (range) => {
        // The first ones count what there is.
        const rows = await index.scan(range);
        scans++;
        if (scans === 1) await act();
        // An endless scan would block the event loop.
        if (scans > 1000) throw new Error('it looks for ever');
        return rows;
      },
    });
  const { pool, file } = await fragmented(test, { wrap }, 10);
  const { namespace } = pool;
  scans = 0;
  act = async () => {
    const handle = await namespace.open(file.ino, O_RDWR, root);
    await namespace.allocate(file.ino, handle, 0, WINDOW, { keepSize: true, punch: true, zero: false }, root);
    await namespace.release(file.ino, handle);
    file.shadow.fill(0, 0, WINDOW);
  };
  const { windows } = await namespace.packer.repackAll();
  test.equal(windows, WINDOWS - 1);
  test.ok((await contentOf(namespace, file.ino)).equals(file.shadow));
  await checkRows(pool.index);
});

t.test('a file that is deleted in steps is not put together meanwhile', async (test) => {
  const { pool } = await fragmented(test, {}, 10);
  await pool.namespace.unlink(ROOT, 'f', root);
  test.ok(((await rowsByTable(pool.index)).get('e') ?? []).length > 500, 'it is still there');
  const { stores } = pool.storage;
  test.equal((await pool.namespace.packer.repackAll()).windows, 0);
  test.equal(pool.storage.stores, stores);
  await collect(pool);
  test.equal(pool.storage.usedBytes, 0);
});

t.test(
  'a pool without room for both is left as it is, and a pass goes on where the one before had done enough',
  async (test) => {
    const storage = new MemoryStorage();
    const { pool, file } = await fragmented(test, { storage }, 10);
    const { namespace } = pool;
    const windowsWithRoom = async (windows: number): Promise<number> => {
      storage.capacityBytes = storage.usedBytes + windows * WINDOW;
      await namespace.space.refresh(true);
      return (await namespace.packer.repackAll()).windows;
    };
    const { stores } = storage;
    test.equal(await windowsWithRoom(3), 0, 'a quarter of it is not one');
    test.equal(storage.stores, stores);
    test.equal(await windowsWithRoom(6), 1);
    test.equal((await extentsOf(pool, file.ino))[0], WINDOW);
    // It is written to all the time.
    await overwrite(
      pool,
      file,
      [...Array(30).keys()].map((n) => ({ at: n * 1024, data: pattern(PAGE, n) })),
    );
    for (let n = 1; n < WINDOWS; n++) test.equal(await windowsWithRoom(6), 1);
    const extents = await extentsOf(pool, file.ino);
    test.same(
      extents.slice(-WINDOWS),
      [WINDOW - 29 * 1024 - PAGE, ...new Array<number>(WINDOWS - 1).fill(WINDOW)],
      'the others were processed',
    );
    test.equal(await windowsWithRoom(6), 1);
    test.same(await extentsOf(pool, file.ino), new Array<number>(WINDOWS).fill(WINDOW));
    test.equal(await windowsWithRoom(6), 0);
    test.ok((await contentOf(namespace, file.ino)).equals(file.shadow));
    await checkRows(pool.index);
  },
);

t.test('writes between any two steps stay', async (test) => {
  let fired = 0;
  // So many pauses lie between the beginning and the end of one window.
  for (let after = 1; after <= 12; after++) {
    let left = Infinity;
    let act = (): Promise<void> => Promise.resolve();
    const clock = over(systemClock, {
      yield: async () => {
        left--;
        if (left === 0) await act();
        await systemClock.yield();
      },
    });
    const { pool, file } = await fragmented(test, { clock });
    act = async () => {
      fired++;
      const data = pattern(300, after);
      // Over the beginning, where pieces are one already or not yet, and over places further on.
      const places = [64, WINDOW / 4 + 100, WINDOW / 2 + 100, WINDOW - 500, WINDOW + 10];
      await overwrite(
        pool,
        file,
        places.map((at) => ({ at, data })),
      );
    };
    left = after;
    await pool.namespace.packer.repackAll();
    test.ok((await contentOf(pool.namespace, file.ino)).equals(file.shadow), `at pause ${after}`);
    await checkRows(pool.index);
    await pool.namespace.packer.repackAll();
    await collect(pool);
    test.ok((await contentOf(pool.namespace, file.ino)).equals(file.shadow));
    await checkRows(pool.index);
  }
  test.equal(fired, 12);
});

t.test('a blob that cannot be read stays what it is', async (test) => {
  const { pool, file } = await fragmented(test);
  pool.storage.failReads = 3;
  await pool.namespace.packer.repackAll();
  test.ok((await contentOf(pool.namespace, file.ino)).equals(file.shadow));
  await checkRows(pool.index);
  await pool.namespace.packer.repackAll();
  await collect(pool);
  test.ok((await contentOf(pool.namespace, file.ino)).equals(file.shadow));
});

t.test('of very many small pieces the first are remembered, and from where on to look for the others', (test) => {
  const small = new SmallExtents();
  const all = Array.from({ length: SMALL_EXTENTS_PER_FILE_MAX + 2000 }, (_, piece) => piece * 1024);
  const taken: number[] = [];
  let looks = 0;
  // As the packer does.
  for (let count = 0; small.end(7) < Infinity || count > 0; count = small.count(7) ?? 0) {
    if (count === 0) {
      looks++;
      const from = small.end(7);
      small.found(
        7,
        all.filter((offset) => offset >= from),
        Infinity,
      );
    }
    taken.push(...small.take(7, 256));
  }
  test.same(taken, all, 'each once, in order');
  test.equal(looks, 2);
  test.end();
});

t.test('many files of a few hundred lines each are scanned in steps that yield', async (test) => {
  let most = 0;
  let before = 0;
  const turn = (): Promise<void> => {
    most = Math.max(most, scanned.rows - before);
    before = scanned.rows;
    return systemClock.yield();
  };
  const pool = await openPool(test, { clock: { ...systemClock, yield: turn } });
  const scanned = countScanned(pool.working);
  for (let log = 0; log < 40; log++) await scattered(pool, `log${log}`, 200);
  before = scanned.rows;
  await pool.namespace.packer.packAll();
  test.notOk((await rowsByTable(pool.index)).has('k'), 'nothing is left to do');
  test.ok(most <= 3 * CHANGE_STEP_ROWS, `${most} rows in one event-loop tick`);
});

t.test('what is known of a file is forgotten while it is looked through: all of it is packed', async (test) => {
  for (let after = 1, scans = Infinity; scans >= after; after++) {
    let ino = 0;
    const wrap = (index: IndexStore): IndexStore =>
      over(index, {
        scan: (range) => {
          // As a copy into it does, and small extents of many other files.
          scans++;
          if (scans === after) pool.namespace.packer.noteCopied(ino, 0);
          return index.scan(range);
        },
      });
    const pool = await openPool(test, { storage: new MemoryStorage(1 << 20), wrap });
    ino = await scattered(pool, 'f', 5 * CHANGE_STEP_ROWS - 10, 600);
    scans = 0;
    await pool.namespace.packer.packAll();
    const { generation } = must(await pool.namespace.metadataStore.inode(ino), 'it is there');
    const rows = await pool.index.scan(extentRange(ino, generation, 0, undefined, 10_000));
    test.equal(rows.filter((row) => extentOfRow(row).kind === 'inline').length, 0, `at scan ${after}`);
  }
});
