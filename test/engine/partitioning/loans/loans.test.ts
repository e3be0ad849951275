/** Tests borrowing, reading and returning blobs between partitions. */
import t from 'tap';
import { recordEndangered } from '../../../../src/engine/durability/survey/survey.js';
import { parseBlobKey, tableRange, TABLES } from '../../../../src/metadata/index/schema/tables.js';
import { checkRows } from '../../namespace/check.js';
import {
  codeOf,
  damageRow,
  openPool,
  pattern,
  ROOT,
  rowsByTable,
  writeFile,
  type Pool,
  type Test,
  collect,
} from '../../namespace/fixture.js';
import { connectLoans, readFile, settleLoans, shareFile, inoOf } from './rig.js';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { OperatingError } from '../../../../src/base/errors.js';
import { repair } from '../../../../src/engine/durability/check/check.js';
import { ARCHIVE, convert, inSnapshot, setClass } from '../../rewriting/classes/fixture.js';
import { lentKey } from '../../../../src/metadata/index/schema/blob-rows.js';
import { ExtentReads } from '../../../../src/engine/history/mirrors/extent-reads.js';
import { Semaphore } from '../../../../src/base/async/semaphore.js';

const DATA = pattern(150_000, 1);

/** Partition 0 has the file `f`, of three blobs. */
async function cluster(test: Test): Promise<[Pool, Pool, Pool]> {
  const pools = await Promise.all([openPool(test), openPool(test), openPool(test)]);
  connectLoans(pools);
  await writeFile(pools[0].namespace, ROOT, 'f', DATA);
  return pools;
}

const countRows = async ({ index }: Pool, table: string): Promise<number> =>
  (await rowsByTable(index)).get(table)?.length ?? 0;

t.test('a file moves on and back without a copy or a chain of loans', async (t) => {
  const pools = await cluster(t);
  for (const [from, to] of [
    [0, 1],
    [1, 2],
    [2, 0],
  ] as const) {
    t.same(await shareFile(pools, from, to, 'f'), to === 0 ? [] : [0]);
    await pools[from].namespace.unlink(ROOT, 'f');
    await settleLoans(pools);
    t.ok(DATA.equals(await readFile(pools[to], 'f')));
    t.equal(await countRows(pools[from], '7'), 0);
    for (const { index } of pools) await checkRows(index);
  }
  t.same(
    pools.map(({ storage }) => storage.stores),
    [3, 0, 0],
  );
  await pools[0].namespace.unlink(ROOT, 'f');
  await settleLoans(pools);
  t.equal(pools[0].storage.blobs.size, 0);
});

t.test('a blob that is borrowed twice has one id, and is returned with its last reference', async (t) => {
  const pools = await cluster(t);
  const [a, b] = pools;
  for (const name of ['f', 'g']) await shareFile(pools, 0, 1, 'f', name);
  t.equal(await countRows(b, '7'), 3);
  for (const { namespace } of [a, b]) await namespace.unlink(ROOT, 'f');
  await settleLoans(pools);
  t.ok(DATA.equals(await readFile(b, 'g')));
  await b.namespace.unlink(ROOT, 'g');
  await settleLoans(pools);
  t.equal(a.storage.blobs.size, 0);
});

t.test('a blob whose row is lost does not block a move', async (t) => {
  const pools = await cluster(t);
  const [a, b] = pools;
  const { key } = await damageRow(a.index, tableRange(TABLES.blob, 1));
  await a.index.transact((tx) => tx.delete(key));
  a.namespace.metadataStore.locations.forget(parseBlobKey(key));
  await shareFile(pools, 0, 1, 'f');
  await shareFile(pools, 1, 0, 'f', 'back');
  t.equal(await codeOf(() => readFile(b, 'f')), 'EIO');
  t.equal(await codeOf(() => readFile(a, 'back')), 'EIO');
});

t.test('a snapshot and a read each keep a loan', async (t) => {
  const pools = await cluster(t);
  const [a, b] = pools;
  await shareFile(pools, 0, 1, 'f');
  const ino = await inoOf(b, 'f');
  const { blob } = must((await b.namespace.placement(ino, 0)).blobs[0], 'a blob').location;
  await b.namespace.snapshots.create('s');
  for (const { namespace } of [a, b]) await namespace.unlink(ROOT, 'f');
  await settleLoans(pools);
  t.ok(DATA.equals(await inSnapshot(b, 's', ino)));
  const { metadataStore, pins } = b.namespace;
  const reads = new ExtentReads({ metadataStore, pins, storage: b.storage, readSlots: new Semaphore(1) });
  const read = await reads.add({ kind: 'blob', blob, blobOffset: 5, offset: 5, bytes: 100 });
  await reads.run();
  t.same(read.result, DATA.subarray(5, 105), 'a backup can read it');
  await pins.with(blob, async () => {
    await b.namespace.snapshots.delete('s');
    await settleLoans(pools);
    t.equal(a.storage.blobs.size, 1);
    t.ok(await b.namespace.metadataStore.locations.find(blob));
  });
  await settleLoans(pools);
  t.equal(a.storage.blobs.size, 0);
});

t.test('a move converts nothing, and both sides can convert later', async (t) => {
  const pools = await cluster(t);
  const [a, b] = pools;
  await b.namespace.classes.define({ ...ARCHIVE, name: 'OTHER' });
  for (const pool of [a, b]) {
    await pool.namespace.classes.define(ARCHIVE);
    await setClass(pool, ROOT, 'ARCHIVE');
    await convert(pool);
  }
  await shareFile(pools, 0, 1, 'f');
  t.notOk(await b.namespace.classes.hasWork());
  await setClass(a, ROOT, 'STANDARD');
  t.match(await convert(a), { leftFiles: 0 });
  await t.rejects(a.namespace.classes.remove('ARCHIVE'), /other partitions/);
  await b.namespace.classes.define({ ...ARCHIVE, m: 2 });
  t.match(await convert(b), { leftFiles: 0, blobs: 3 });
  await settleLoans(pools);
  await a.namespace.classes.remove('ARCHIVE');
  for (const pool of [a, b]) t.ok(DATA.equals(await readFile(pool, 'f')));
});

t.test(
  'a move converts data that has less parity than its new class, also in a partition without classes',
  async (t) => {
    const pools = await cluster(t);
    const [a, b] = pools;
    await a.namespace.classes.define({ ...a.namespace.classes.defined.get(), m: 0 });
    await convert(a);
    await shareFile(pools, 0, 1, 'f');
    t.equal(await b.namespace.loans.losses.lackOfBorrowed(), 0);
    await recordEndangered(a.index, new Map([...a.storage.blobs.keys()].map((blob) => [blob, [0]])));
    t.equal(await b.namespace.loans.losses.lackOfBorrowed(), 1, 'the borrower learns of damage');
    t.match(await convert(b), { leftFiles: 0, blobs: 3 });
    t.ok(DATA.equals(await readFile(b, 'f')));
  },
);

t.test('a shared pack is repacked only when all partitions together use little of it', async (t) => {
  const pools = await cluster(t);
  const [a, b, c] = pools;
  for (let at = 0; at < 21; at++) await writeFile(a.namespace, ROOT, `s${at}`, pattern(3000, at));
  await a.namespace.packer.packAll();
  for (let at = 0; at < 21; at++) {
    if (at % 3 > 0) {
      await shareFile(pools, 0, at % 3, `s${at}`);
      await a.namespace.unlink(ROOT, `s${at}`);
    }
  }
  const repack = async (): Promise<number[]> => {
    const counts: number[] = [];
    for (const { namespace } of pools) {
      await namespace.repacker.measureAll(async () => undefined);
      counts.push((await namespace.packer.repackAll()).sparsePacks);
    }
    return counts;
  };
  t.same(await repack(), [0, 0, 0]);
  for (let at = 3; at < 21; at++) await pools[at % 3]?.namespace.unlink(ROOT, `s${at}`);
  await a.namespace.unlink(ROOT, 's0');
  t.same(await repack(), [0, 1, 1]);
  await settleLoans(pools);
  t.equal(a.storage.usedBytes, DATA.length);
  t.same([await readFile(b, 's1'), await readFile(c, 's2')], [pattern(3000, 1), pattern(3000, 2)]);
});

t.test('a lender without a leader delays no other return', async (t) => {
  const pools = await cluster(t);
  await writeFile(pools[1].namespace, ROOT, 'g', DATA);
  for (const [from, name] of [
    [0, 'f'],
    [1, 'g'],
  ] as const) {
    await shareFile(pools, from, 2, name);
    for (const { namespace } of [pools[from], pools[2]]) await namespace.unlink(ROOT, name);
  }
  connectLoans(pools, (deliver, { to }) =>
    to === 0 ? Promise.reject(new OperatingError('ENOTCONN', 'no leader')) : deliver(),
  );
  t.equal(await codeOf(() => settleLoans(pools)), 'ENOTCONN');
  await collect(pools[1]);
  t.same(
    pools.map(({ storage }) => storage.blobs.size),
    [3, 0, 0],
  );
});

for (const table of ['borrowed', 'borrowedId', 'lent'] as const) {
  for (const fault of ['damaged', 'missing']) {
    t.test(`a repair keeps the data if a row of the table ${table} is ${fault}`, async (t) => {
      const pools = await cluster(t);
      const [a, b] = pools;
      await shareFile(pools, 0, 1, 'f');
      await a.namespace.unlink(ROOT, 'f');
      const { index, namespace } = table === 'lent' ? a : b;
      const { key } = await damageRow(index, {
        ...tableRange(TABLES[table], 1),
        ...(table === 'lent' && { start: lentKey(1, 0) }),
      });
      if (fault === 'missing') await index.transact((tx) => tx.delete(key));
      const { before, after } = await repair({ index, clock: systemClock, metadataStore: namespace.metadataStore });
      t.same([before.total > 0, after.findings], [true, []]);
      await settleLoans(pools);
      t.ok(DATA.equals(await readFile(b, 'f')));
      await b.namespace.unlink(ROOT, 'f');
      await settleLoans(pools);
      t.equal(a.storage.blobs.size, 0);
    });
  }
}
