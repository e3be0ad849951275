/**
 * Damages and removes each kind of row that snapshots keep. The check must notice, and its repair must keep what they
 * show.
 */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { pathsOfBlobs } from '../../../../src/pool/jobs/blob-paths.js';
import { check, repair } from '../../../../src/engine/durability/check/check.js';
import { RULES } from '../../../../src/engine/durability/check/finding.js';
import { tableRange, TABLES } from '../../../../src/metadata/index/schema/tables.js';
import { MetadataStore } from '../../../../src/engine/namespace/transactions/metadata-store.js';
import { checkRows } from '../../namespace/check.js';
import {
  collect,
  damageRow,
  O_RDWR,
  openPool,
  pattern,
  ROOT,
  root,
  writeFile,
  type Pool,
  type Test,
} from '../../namespace/fixture.js';
import { readLive, readSnapshot } from '../../history/snapshots/trees.js';

async function poolWithSnapshot(test: Test) {
  const pool = await openPool(test);
  const { namespace } = pool;
  const ino = await writeFile(namespace, ROOT, 'changed', pattern(200_000, 1));
  await writeFile(namespace, ROOT, 'removed', pattern(100_000, 2));
  await namespace.snapshots.create('one');
  const before = await readLive(namespace);
  const handle = await namespace.open(ino, O_RDWR, root);
  await namespace.write(ino, handle, 0, pattern(70_000, 3), root);
  await namespace.release(ino, handle);
  await namespace.unlink(ROOT, 'removed', root);
  return { pool, before, ino };
}

async function removeRow({ index }: Pool, table: keyof typeof TABLES): Promise<void> {
  const [row] = await index.scan(tableRange(TABLES[table], 1));
  await index.transact((tx) => tx.delete(must(row, table).key));
}

const damage = ({ index }: Pool, table: keyof typeof TABLES) => damageRow(index, tableRange(TABLES[table], 1));

const seenCodes = new Set<string>();

for (const table of ['snapshot', 'snapshotTotals', 'savedRange', 'change'] as const) {
  for (const harm of [damage, removeRow]) {
    void t.test(`${harm.name}: ${table}`, async (test) => {
      const { pool, before } = await poolWithSnapshot(test);
      await harm(pool, table);
      const metadataStore = new MetadataStore(pool.index, pool.storage, () => undefined, systemClock);
      await metadataStore.load();
      const report = await repair({ index: pool.index, clock: systemClock, metadataStore });
      test.ok(report.before.total > 0);
      for (const { code } of report.repaired) seenCodes.add(code);
      test.same(report.after.findings, []);

      const next = await openPool(test, { storage: pool.storage, entries: pool.log.entries, epoch: 2 });
      await collect(next);
      const { name } = must(next.namespace.snapshots.all()[0], 'the snapshot');
      test.same(await readSnapshot(next.namespace, name), before);
      await next.namespace.snapshots.delete(name);
      await next.namespace.snapshots.released();
      await collect(next);
      await checkRows(next.index);
      test.equal(next.namespace.snapshots.savedBytes, 0);
    });
  }
}

void t.test(
  'a damaged saved inode is reported, and blocks neither its file, nor a restore of the others, nor the deletion',
  async (test) => {
    const { pool, ino } = await poolWithSnapshot(test);
    const rows = await pool.index.scan(tableRange(TABLES.savedRow, 100));
    const { key } = must(
      rows.find((row) => row.key[1] === TABLES.inode && row.key[3] === ino),
      'the saved inode',
    );
    await damageRow(pool.index, { ...tableRange(TABLES.savedRow, 1), start: key });
    test.same((await check({ index: pool.index, clock: systemClock })).counts, { 'row-damaged': 1 });
    const next = await openPool(test, { storage: pool.storage, entries: pool.log.entries, epoch: 2 });
    await next.namespace.setattr(ino, { size: 5 }, root);
    const { snapshots } = next.namespace;
    test.match(await snapshots.restore(must(snapshots.get('one'), 'one'), [], []), { files: 1, failed: 1 });
    await next.namespace.snapshots.delete('one');
    await next.namespace.snapshots.released();
    await checkRows(next.index);
  },
);

void t.test('an entry whose inode was not saved is reported', async (test) => {
  const { pool, ino } = await poolWithSnapshot(test);
  const rows = await pool.index.scan(tableRange(TABLES.savedRow, 100));
  const { key } = must(
    rows.find((row) => row.key[1] === TABLES.inode && row.key[3] === ino + 1),
    'the saved inode',
  );
  await pool.index.transact((tx) => tx.delete(key));
  test.same((await check({ index: pool.index, clock: systemClock })).counts, {
    'snapshot-entry': 1,
    'snapshot-change': 1,
  });
  seenCodes.add('snapshot-entry');
});

void t.test('every rule of snapshots has a case', async (test) => {
  test.same(
    Object.keys(RULES).filter((code) => code.startsWith('snapshot-') && !seenCodes.has(code)),
    [],
  );
});

void t.test(
  'damaged data is named by its path in the snapshot, and in the live tree only if that still has it',
  async (test) => {
    const { pool } = await poolWithSnapshot(test);
    const paths: string[] = [];
    for (const blob of [...pool.storage.blobs.keys()].slice(0, 5)) {
      paths.push((await pathsOfBlobs(pool.index, systemClock, new Set([blob]), 9)).join());
    }
    const saved = '.ostraka/snapshots/one';
    test.same(paths.sort(), [
      `${saved}/changed`,
      `${saved}/changed,changed`,
      `${saved}/removed`,
      `${saved}/removed`,
      'changed',
    ]);
  },
);
