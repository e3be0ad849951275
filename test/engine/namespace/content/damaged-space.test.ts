/**
 * Tests that space is freed despite unrelated damage and temporary refusals, and when a range is cut from the middle of
 * a file (I10).
 */
import t from 'tap';
import { systemClock } from '../../../../src/base/async/clock.js';
import { Collector } from '../../../../src/engine/durability/space/collector.js';
import {
  blobKey,
  extentRange,
  parseBlobKey,
  tableRange,
  TABLES,
} from '../../../../src/metadata/index/schema/tables.js';
import { must } from '../../../../src/base/assert.js';
import type { Row } from '../../../../src/metadata/index/api/index-store.js';
import { extentOfRow } from '../../../../src/engine/namespace/content/content.js';
import { ManualClock } from '../../../data/disk/manual-clock.js';
import { checkRows } from '../check.js';
import {
  collect,
  contentOf,
  damageRow,
  O_RDWR,
  openPool,
  pattern,
  ROOT,
  root,
  type Pool,
  until,
  writeFile,
} from '../fixture.js';

const BLOB = 64 * 1024;

async function firstBlob({ index }: Pool): Promise<number> {
  return parseBlobKey(must((await index.scan(tableRange(TABLES.blob, 1)))[0], 'a blob').key);
}

async function freeRows({ index }: Pool): Promise<number> {
  return (await index.scan(tableRange(TABLES.free, 1000))).length;
}

/** A file of so many pieces that its content is dropped in steps. */
async function scattered({ namespace }: Pool, name: string): Promise<number> {
  const ino = await writeFile(namespace, ROOT, name, pattern(BLOB, 1));
  const handle = await namespace.open(ino, O_RDWR, root);
  for (let piece = 1; piece < 600; piece++) {
    await namespace.write(ino, handle, (1 << 20) + piece * 8192, pattern(10, piece), root);
  }
  await namespace.flush(ino, handle);
  await namespace.release(ino, handle);
  return ino;
}

t.test('a deleted file whose location is damaged keeps the space of no others', async (test) => {
  const pool = await openPool(test);
  const { namespace, index, storage } = pool;
  await writeFile(namespace, ROOT, 'a', pattern(BLOB, 1));
  const damaged = await firstBlob(pool);
  await index.transact((tx) => {
    tx.put(blobKey(damaged), Buffer.from([99]));
  });
  await writeFile(namespace, ROOT, 'b', pattern(10 * BLOB, 2));
  await namespace.unlink(ROOT, 'a', root);
  await namespace.unlink(ROOT, 'b', root);
  await index.durable();
  const collector = new Collector({ namespace, storage, clock: systemClock, log: () => undefined });
  await collector.collect();
  test.equal(storage.usedBytes, BLOB);
  test.equal(await freeRows(pool), 1, 'what was freed is forgotten');
  test.match(collector.status(), { waitingBlobs: 1, failure: { code: 'EIO' } }, 'and it is said');
});

t.test(
  'a large file of which a blob is lost, or an extent damaged, can be deleted, and keeps the space of no others',
  async (test) => {
    const pool = await openPool(test);
    const { namespace, index, storage } = pool;
    await scattered(pool, 'lost');
    const lost = await firstBlob(pool);
    await index.transact((tx) => {
      tx.delete(blobKey(lost));
    });
    namespace.metadataStore.locations.forget(lost);
    const ino = await scattered(pool, 'damaged');
    const { generation } = must(await namespace.metadataStore.inode(ino), 'it is there');
    const [extent] = await index.scan(extentRange(ino, generation, 2 << 20, undefined, 1));
    await index.transact((tx) => {
      tx.put(must(extent, 'an extent').key, Buffer.from([99]));
    });
    await writeFile(namespace, ROOT, 'other', pattern(10 * BLOB, 2));
    for (const name of ['lost', 'damaged', 'other']) await namespace.unlink(ROOT, name, root);
    await index.durable();
    const collector = new Collector({ namespace, storage, clock: systemClock, log: () => undefined });
    for (let round = 0; round < 2; round++) {
      await index.durable();
      await collector.collect();
    }
    test.ok(storage.usedBytes <= 2 * BLOB, 'the lost one, and what the damaged file held');
    test.match(collector.status(), { contents: 1, waitingBlobs: 1 });
  },
);

t.test('small files are packed although one of them is damaged', async (test) => {
  const pool = await openPool(test);
  const { namespace, index, storage } = pool;
  // So that they wait in the queue.
  storage.lacking = true;
  const inos: number[] = [];
  for (let file = 0; file < 100; file++) inos.push(await writeFile(namespace, ROOT, `f${file}`, pattern(1500, file)));
  const [damaged = 0, ...others] = inos;
  const [extent] = await index.scan(tableRange(TABLES.extent, 1));
  await index.transact((tx) => {
    tx.put(must(extent, 'that of the first file').key, Buffer.from([99]));
  });
  storage.lacking = false;
  await namespace.packer.packAll();
  test.match(pool.logged.join(), new RegExp(`skipped inode ${damaged} because`));
  test.ok(storage.usedBytes > 50 * 1500, 'most are in packs');
  for (const [file, ino] of others.entries()) {
    test.ok((await contentOf(namespace, ino)).equals(pattern(1500, file + 1)));
  }
});

t.test('small pieces of a large file are packed once one of them is no longer damaged', async (test) => {
  const pool = await openPool(test);
  const { namespace, index, storage } = pool;
  const ino = await scattered(pool, 'file');
  const write = async (at: number): Promise<void> => {
    const handle = await namespace.open(ino, O_RDWR, root);
    for (let piece = 0; piece < 100; piece++) {
      await namespace.write(ino, handle, at + piece * 8192, pattern(1500, piece), root);
      await namespace.flush(ino, handle);
    }
    await namespace.release(ino, handle);
  };
  const waiting = async (): Promise<Row[]> =>
    (await index.scan(tableRange(TABLES.extent, 10_000))).filter((row) => {
      const extent = extentOfRow(row);
      return extent.kind === 'inline' && extent.bytes === 1500;
    });
  await write(16 << 20);
  await namespace.packer.packAll();
  test.equal((await waiting()).length, 0, 'it was looked through');
  storage.lacking = true;
  await write(32 << 20);
  const { key } = must((await waiting())[50], 'one in the middle');
  const { mend } = await damageRow(index, { ...tableRange(TABLES.extent, 1), start: key });
  storage.lacking = false;
  await namespace.packer.packAll();
  await mend();
  test.equal((await waiting()).length, 100);
  await namespace.packer.packAll();
  test.equal((await waiting()).length, 0);
});

t.test('a pack that the index refuses is freed', async (test) => {
  const pool = await openPool(test);
  const { namespace, storage, log } = pool;
  for (let file = 0; file < 30; file++) await writeFile(namespace, ROOT, `f${file}`, pattern(1500, file));
  storage.hold();
  const packing = namespace.packer.packAll().catch(() => undefined);
  await until(() => storage.heldStores === 1);
  log.writable = false;
  storage.letGo();
  await packing;
  test.equal(storage.leavesRecords, true, 'the next start searches for it');
  log.writable = true;
  await checkRows(pool.index);
});

t.test('holes in the middle of many blobs are freed automatically', async (test) => {
  const clock = new ManualClock();
  const pool = await openPool(test, { clock });
  const { namespace, storage } = pool;
  const blobs = 300;
  const ino = await writeFile(namespace, ROOT, 'image', pattern(blobs * BLOB, 1));
  await clock.advance(310_000);
  await collect(pool);
  const handle = await namespace.open(ino, O_RDWR, root);
  for (let blob = 0; blob < blobs; blob++) {
    await namespace.allocate(ino, handle, blob * BLOB, BLOB - 4096, { keepSize: true, punch: true, zero: false }, root);
  }
  await namespace.release(ino, handle);
  await clock.advance(310_000);
  await collect(pool);
  test.equal(storage.usedBytes, blobs * 4096);
});
