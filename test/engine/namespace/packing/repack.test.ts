/**
 * Tests that mostly deleted packs are repacked and their space freed, and that no file changes under any concurrent
 * operation (I3, I5).
 */
import t from 'tap';
import { parseBlobKey, tableRange, TABLES } from '../../../../src/metadata/index/schema/tables.js';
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
  until,
  writeFile,
  type Pool,
} from '../fixture.js';

const NOTHING = { sparsePacks: 0, windows: 0, windowBytes: 0 };

/** Small files, packed; most of them deleted again. */
async function filled(pool: Pool, files: number, keep: (file: number) => boolean): Promise<Map<number, number>> {
  const { namespace } = pool;
  const kept = new Map<number, number>();
  const all: number[] = [];
  for (let file = 0; file < files; file++) {
    all.push(await writeFile(namespace, ROOT, `f${file}`, pattern(1500 + file, file)));
  }
  await namespace.packer.packAll();
  for (const [file, ino] of all.entries()) {
    if (keep(file)) kept.set(file, ino);
    else await namespace.unlink(ROOT, `f${file}`, root);
  }
  return kept;
}

async function same(pool: Pool, kept: ReadonlyMap<number, number>): Promise<number[]> {
  const wrong: number[] = [];
  for (const [file, ino] of kept) {
    if (!(await contentOf(pool.namespace, ino)).equals(pattern(1500 + file, file))) wrong.push(file);
  }
  return wrong;
}

t.test('the space of deleted neighbours comes back', async (test) => {
  const pool = await openPool(test);
  const kept = await filled(pool, 400, (file) => file % 10 === 3);
  await collect(pool);
  const full = pool.storage.usedBytes;
  test.ok(full > 600_000, 'each pack has something live in it');
  const { sparsePacks } = await pool.namespace.packer.repackAll();
  test.ok(sparsePacks >= 10);
  await collect(pool);
  const live = [...kept.keys()].reduce((sum, file) => sum + 1500 + file, 0);
  test.equal(pool.storage.usedBytes, live, 'what is live and nothing else');
  test.same(await same(pool, kept), []);
  await checkRows(pool.index);
  test.same(await pool.namespace.packer.repackAll(), NOTHING, 'nothing is left to do');
  test.equal(pool.storage.usedBytes, live);
});

t.test('packs with enough in them are left alone', async (test) => {
  const pool = await openPool(test);
  const kept = await filled(pool, 200, (file) => file % 3 !== 0);
  await collect(pool);
  const { stores } = pool.storage;
  test.same(await pool.namespace.packer.repackAll(), NOTHING);
  test.equal(pool.storage.stores, stores);
  test.same(await same(pool, kept), []);
});

t.test('files that change, go or are read while their pack is repacked', async (test) => {
  const pool = await openPool(test);
  const { namespace, storage } = pool;
  const kept = await filled(pool, 200, (file) => file % 10 === 0);
  await collect(pool);
  storage.hold();
  const repacking = namespace.packer.repackAll();
  await until(() => storage.heldStores === 1);
  const changed = kept.get(50) ?? 0;
  const handle = await namespace.open(changed, O_RDWR, root);
  await namespace.write(changed, handle, 0, pattern(100, 1), root);
  const flushed = namespace.flush(changed, handle);
  await flushed;
  await namespace.release(changed, handle);
  await namespace.unlink(ROOT, 'f100', root);
  test.ok((await contentOf(namespace, kept.get(0) ?? 0)).equals(pattern(1500, 0)), 'read from the old pack');
  storage.letGo();
  await repacking;
  kept.delete(50);
  kept.delete(100);
  await collect(pool);
  test.same(await same(pool, kept), []);
  test.ok(
    (await contentOf(namespace, changed)).equals(Buffer.concat([pattern(100, 1), pattern(1550, 50).subarray(100)])),
  );
  await checkRows(pool.index);
});

t.test('a pack that cannot be read stays, and the others are packed', async (test) => {
  const pool = await openPool(test);
  const kept = await filled(pool, 200, (file) => file % 20 === 0);
  await collect(pool);
  const before = pool.storage.usedBytes;
  pool.storage.failReads = 1;
  await pool.namespace.packer.repackAll();
  await collect(pool);
  test.ok(pool.storage.usedBytes < before / 2);
  test.same(await same(pool, kept), []);
  await checkRows(pool.index);
});

t.test(
  'a pack of which nobody can tell how many refer to it stays, and the space of those behind it comes back',
  async (test) => {
    const pool = await openPool(test);
    const { index, namespace, storage } = pool;
    const kept = await filled(pool, 400, (file) => file % 10 === 3);
    await collect(pool);
    const { key, mend } = await damageRow(index, tableRange(TABLES.references, 1));
    const { sparsePacks } = await namespace.packer.repackAll();
    test.ok(sparsePacks >= 9, `${sparsePacks} packs`);
    test.match(
      pool.logged.join(),
      new RegExp(`skipped blob ${parseBlobKey(key)} because a row of the index is damaged`),
    );
    await collect(pool);
    test.same(await same(pool, kept), []);
    await mend();
    test.match(await namespace.packer.repackAll(), { sparsePacks: 1 }, 'once the row is repaired it is processed');
    await collect(pool);
    test.equal(
      storage.usedBytes,
      [...kept.keys()].reduce((sum, file) => sum + 1500 + file, 0),
    );
    await checkRows(index);
  },
);

t.test('what is left of packs all over one file is found by one pass over it', async (test) => {
  const pages = 4096;
  const pool = await openPool(test);
  const { namespace, working } = pool;
  const { attributes, handle } = await namespace.create(ROOT, 'image', 0o644, O_RDWR, root);
  const { ino } = attributes;
  const content = Buffer.alloc(pages * 4096);
  const write = async (count: number, step: number): Promise<void> => {
    for (let written = 0; written < count; written++) {
      const at = ((written * step) % pages) * 4096;
      const page = pattern(2048, written + step);
      page.copy(content, at);
      await namespace.write(ino, handle, at, page, root);
      if (written % 128 === 127) await namespace.flush(ino, handle);
    }
  };
  await write(pages, 1571);
  await write(2432, 2741);
  await namespace.packer.packAll();
  const scanned = countScanned(working);
  const { sparsePacks } = await namespace.packer.repackAll();
  test.ok(sparsePacks > 50, `${sparsePacks} packs`);
  test.ok(scanned.rows < 6 * pages, `${scanned.rows} rows were read for ${pages} extents`);
  await namespace.release(ino, handle);
  await collect(pool);
  test.ok((await contentOf(namespace, ino)).equals(content.subarray(0, (pages - 1) * 4096 + 2048)));
  await checkRows(pool.index);
});
