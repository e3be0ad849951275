/** Tests borrowing, reading and returning blobs between partitions. */
import t from 'tap';
import { tableRange, TABLES } from '../../../src/index/schema/tables.js';
import { checkRows } from '../check.js';
import { codeOf, damageRow, openPool, pattern, ROOT, rowsByTable, writeFile, type Pool, type Test } from '../fixture.js';
import { connectLoans, readFile, settleLoans, shareFile } from './rig.js';

const DATA = pattern(150_000, 1);

/** Partition 0 has the file `f`, of three blobs. */
async function cluster(test: Test): Promise<[Pool, Pool, Pool]> {
  const pools = await Promise.all([openPool(test), openPool(test), openPool(test)]);
  connectLoans(pools);
  await writeFile(pools[0].namespace, ROOT, 'f', DATA);
  return pools;
}

const countRows = async ({ index }: Pool, table: string): Promise<number> => (await rowsByTable(index)).get(table)?.length ?? 0;

void t.test('a file moves on and back without a copy or a chain of loans', async (t) => {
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

void t.test('a blob that is borrowed twice has one id, and is returned with its last reference', async (t) => {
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

void t.test('a blob whose row is lost does not block a move', async (t) => {
  const pools = await cluster(t);
  const [a, b] = pools;
  const { key } = await damageRow(a.index, tableRange(TABLES.blob, 1));
  await a.index.transact((tx) => tx.delete(key));
  await shareFile(pools, 0, 1, 'f');
  await shareFile(pools, 1, 0, 'f', 'back');
  t.equal(await codeOf(() => readFile(b, 'f')), 'EIO');
  t.equal(await codeOf(() => readFile(a, 'back')), 'EIO');
});
