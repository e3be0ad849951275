/** Tests which data comes to share a copy, and what a run reports. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { MiB } from '../../../../src/base/limits.js';
import { checkRows } from '../../namespace/check.js';
import {
  convert,
  IN_ARCHIVE,
  IN_STANDARD,
  inSnapshot,
  kindsOf,
  openRig,
  overwrite,
  setClass,
  storedBytes,
} from '../classes/fixture.js';
import {
  collect,
  contentOf,
  openPool,
  pattern,
  ROOT,
  rowsByTable,
  writeFile,
  type Pool,
} from '../../namespace/fixture.js';
import { connectLoans, readFile, settleLoans, shareFile } from '../../partitioning/loans/rig.js';
import { MemoryStorage } from '../../namespace/memory-storage.js';
import { md5, owner } from '../../objects/fixture.js';
import { readLive } from '../../history/snapshots/trees.js';
import { BLOB, CHUNK, dedup, mkdir, NONE_LEFT, savedBytes } from './fixture.js';

const data = pattern(150_000, 1);
const tree = [data, pattern(9000, 2), ...Array.from({ length: 60 }, (_, at) => pattern(600 + 50 * at, 10 + at))];
const treeBytes = Buffer.concat(tree).length;

async function writeTree(pool: Pool, name: string, files = tree): Promise<number> {
  const directory = await mkdir(pool, name);
  for (const [at, content] of files.entries()) await writeFile(pool.namespace, directory, `f${at}`, content);
  await pool.namespace.packer.packAll();
  return directory;
}

t.test('copies of a tree take the space of one, and later runs read only new data', async (t) => {
  const pool = await openPool(t);
  for (const name of 'abc') await writeTree(pool, name, name === 'b' ? tree.toReversed() : tree);
  const before = await readLive(pool.namespace);
  t.same(await dedup(pool), { readBytes: 3 * treeBytes, freedBytes: 2 * treeBytes, leftBytes: NONE_LEFT });
  t.same([await storedBytes(pool), await savedBytes(pool)], [treeBytes, 2 * treeBytes]);
  t.same(await readLive(pool.namespace), before);
  const { reads } = pool.storage;
  t.same([(await dedup(pool)).readBytes, pool.storage.reads], [0, reads]);
  await writeTree(pool, 'd');
  t.match(await dedup(pool), { readBytes: treeBytes, freedBytes: treeBytes });
  await checkRows(pool.index);
});

t.test('a dry run predicts the result, and changes no extent', async (t) => {
  const pool = await openPool(t);
  for (const name of 'abc') await writeTree(pool, name);
  const extents = (await rowsByTable(pool.index)).get('e');
  for (let run = 0; run < 2; run++) t.equal((await dedup(pool, { dryRun: true })).freedBytes, 2 * treeBytes);
  t.same((await rowsByTable(pool.index)).get('e'), extents);
  t.same([(await dedup(pool)).freedBytes, await storedBytes(pool)], [2 * treeBytes, treeBytes]);
});

t.test('aligned ranges are shared, within a file too', async (t) => {
  const image = pattern(3 * BLOB, 1);
  const cases: [string, Buffer, number][] = [
    ['one changed byte', Buffer.from(image).fill(~image.readUInt8(70_000), 70_000, 70_001), CHUNK],
    ['appended data', Buffer.concat([image, pattern(5000, 2)]), 5000],
    ['a shift by a chunk', Buffer.concat([pattern(CHUNK, 2), image]), CHUNK],
    ['a shift by a byte', Buffer.concat([pattern(1, 2), image]).subarray(0, image.length), image.length],
    ['one repeated chunk', Buffer.alloc(3 * BLOB, pattern(CHUNK, 2)), CHUNK],
  ];
  for (const [name, content, ownBytes] of cases) {
    const pool = await openPool(t);
    await writeFile(pool.namespace, ROOT, 'a', image);
    const ino = await writeFile(pool.namespace, ROOT, 'b', content);
    await dedup(pool);
    t.same(
      [(await storedBytes(pool)) - image.length, content.equals(await contentOf(pool.namespace, ino))],
      [ownBytes, true],
      name,
    );
    await checkRows(pool.index);
  }
});

t.test('copies of a file with many holes are shared', async (t) => {
  // The chunks have 1 MiB here. The first layout has many extents in each, and the second little data.
  for (const { stride, length } of [
    { stride: 32_768, length: 64 },
    { stride: 1_000_000, length: 4 },
  ]) {
    const pool = await openPool(t, { storage: new MemoryStorage(8 * MiB) });
    const runs = Array.from({ length }, (_, at) => pattern(8192, at));
    const files = [];
    for (const name of 'ab') {
      const ino = await writeFile(pool.namespace, ROOT, name, Buffer.alloc(0));
      for (const [at, run] of runs.entries()) await overwrite(pool, ino, at * stride, run);
      files.push({ ino, content: await contentOf(pool.namespace, ino) });
    }
    await dedup(pool);
    t.equal(await storedBytes(pool), Buffer.concat(runs).length);
    for (const { ino, content } of files) t.ok(content.equals(await contentOf(pool.namespace, ino)));
    await checkRows(pool.index);
  }
});

t.test('versions, uploads in parts of any size and files in snapshots share one copy', async (t) => {
  const rig = await openRig(t, true);
  const { namespace, s3 } = rig;
  for (const partBytes of [50_001, 23_456]) {
    const upload = await s3.createUpload('key');
    const stored = await Promise.all(
      Array.from({ length: Math.ceil(data.length / partBytes) }, (_, at) =>
        s3.putPart(upload, at + 1, data.subarray(at * partBytes).subarray(0, partBytes)),
      ),
    );
    await rig.store.uploads.complete(rig.bucket, upload, stored, { owner, etag: `${md5(data)}-${stored.length}` });
  }
  await s3.put('key', data);
  const deleted = await writeFile(namespace, ROOT, 'deleted', data);
  await namespace.snapshots.create('s');
  await namespace.unlink(ROOT, 'deleted');
  await dedup(s3.pool);
  t.equal(await storedBytes(s3.pool), data.length);
  t.same(
    (await rig.history('key')).map((content) => content === data.toString('latin1')),
    [true, true, true],
  );
  t.ok(data.equals(await inSnapshot(rig, 's', deleted)));
  await checkRows(s3.pool.index);
});

t.test('the parts of an upload are examined once it is complete', async (t) => {
  const { s3, store, bucket } = await openRig(t);
  await s3.put('first', data);
  const upload = await s3.createUpload('key');
  const part = await s3.putPart(upload, 1, data);
  t.equal((await dedup(s3.pool)).freedBytes, 0);
  await store.uploads.complete(bucket, upload, [part], { owner, etag: `${md5(data)}-1` });
  t.equal((await dedup(s3.pool)).freedBytes, data.length);
});

t.test('a run for a directory leaves the other files for a later one', async (t) => {
  const pool = await openPool(t);
  const directory = await mkdir(pool, 'in');
  const outside = await writeFile(pool.namespace, ROOT, 'linked', data);
  await pool.namespace.link(outside, directory, 'link');
  for (const parent of [ROOT, directory, await mkdir(pool, 'below', directory)]) {
    await writeFile(pool.namespace, parent, 'f', data);
  }
  let planned = 0;
  t.match(await dedup(pool, { directory, onPlanned: (bytes) => (planned = bytes) }), {
    readBytes: 3 * data.length,
    freedBytes: 2 * data.length,
  });
  t.equal(planned, 3 * data.length);
  t.match(await dedup(pool), { readBytes: data.length, freedBytes: data.length });
});

t.test('each class has its own copy, also after a file has changed its class', async (t) => {
  const rig = await openRig(t);
  const { pool } = rig.s3;
  const cold = await mkdir(pool, 'cold');
  await setClass(rig, cold, 'ARCHIVE');
  const files: number[] = [];
  for (const [at, parent] of [ROOT, ROOT, cold, cold].entries()) {
    files.push(await writeFile(rig.namespace, parent, `f${at}`, data));
  }
  const kinds = async (): Promise<string[]> => (await Promise.all(files.map((ino) => kindsOf(rig, ino)))).flat();
  await dedup(pool);
  t.same(
    [await kinds(), await storedBytes(pool)],
    [[IN_STANDARD, IN_STANDARD, IN_ARCHIVE, IN_ARCHIVE], 2 * data.length],
  );
  await setClass(rig, must(files[0], 'a file'), 'ARCHIVE');
  await convert(rig);
  await dedup(pool);
  t.same(
    [await kinds(), await storedBytes(pool)],
    [[IN_ARCHIVE, IN_STANDARD, IN_ARCHIVE, IN_ARCHIVE], 2 * data.length],
  );
});

t.test('objects with a customer key are not read', async (t) => {
  const { s3 } = await openRig(t);
  for (const key of 'ab') await s3.put(key, data, { etag: `${md5(data)} sealed` });
  await s3.put('plain', data);
  t.same(await dedup(s3.pool), { readBytes: data.length, freedBytes: 0, leftBytes: NONE_LEFT });
});

t.test('a sparse pack is repacked with its sharing, however far apart its files are', async (t) => {
  const pool = await openPool(t);
  const small = Array.from({ length: 300 }, (_, at) => pattern(1000, at));
  const directories = [
    await writeTree(pool, 'a', small),
    await writeTree(pool, 'b', small),
    await writeTree(pool, 'c', small),
  ];
  await dedup(pool);
  for (const directory of directories) {
    for (const at of small.keys()) {
      if (at % 10 > 0) await pool.namespace.unlink(directory, `f${at}`);
    }
  }
  await collect(pool);
  const before = await readLive(pool.namespace);
  await pool.namespace.packer.repackAll();
  t.equal(await storedBytes(pool), 30_000);
  t.same(await readLive(pool.namespace), before);
  await writeTree(
    pool,
    'd',
    small.filter((_, at) => at % 10 === 0),
  );
  await dedup(pool);
  t.equal(await storedBytes(pool), 30_000, 'the new pack serves as an original');
});

t.test('deleted data leaves the saving and the table of hashes', async (t) => {
  const pool = await openPool(t);
  for (const name of 'abc') await writeFile(pool.namespace, ROOT, name, data);
  await dedup(pool);
  const savings = [];
  for (const name of 'abc') {
    await pool.namespace.unlink(ROOT, name);
    await collect(pool);
    savings.push([
      await savedBytes(pool),
      [...(await rowsByTable(pool.index)).keys()].filter((table) => '#='.includes(table)).length,
    ]);
  }
  t.same(savings, [
    [data.length, 2],
    [0, 2],
    [0, 0],
  ]);
});

t.test('a blob that another partition has borrowed stays, and may serve as an original', async (t) => {
  const pools = [await openPool(t), await openPool(t)] as const;
  const [lender, borrower] = pools;
  connectLoans(pools);
  for (const name of 'abc') await writeFile(lender.namespace, ROOT, name, data);
  for (const name of 'ab') await shareFile(pools, 0, 1, name);
  t.same([(await dedup(lender)).freedBytes, (await dedup(borrower)).freedBytes], [data.length, 0]);
  await settleLoans(pools);
  for (const pool of pools) {
    t.ok(data.equals(await readFile(pool, 'b')));
    await checkRows(pool.index);
  }
});
