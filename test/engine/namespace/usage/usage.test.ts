/**
 * Tests that the pool knows what its space is used for, and learns it again after a program has changed the index
 * without telling.
 */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { KiB } from '../../../../src/base/limits.js';
import { check, repair } from '../../../../src/engine/durability/check/check.js';
import { tableRange, TABLES } from '../../../../src/metadata/index/schema/tables.js';
import { decodeUsage, usageSurveyKey } from '../../../../src/metadata/index/schema/usage-rows.js';
import { encodeSetting } from '../../../../src/metadata/index/schema/pool-rows.js';
import { owner, putObject } from '../../../simulation/clients/object-writes.js';
import { checkRows } from '../check.js';
import {
  collect,
  contentOf,
  damageRow,
  O_RDWR,
  openPool,
  pattern,
  root,
  ROOT,
  writeFile,
  type Pool,
} from '../fixture.js';

const BLOB = 64 * KiB;
const NO_LOCK = { retention: undefined, legalHold: false };
const HINTS = [TABLES.backReference, TABLES.blobUsage, TABLES.sparseBlob, TABLES.spaceTotals, TABLES.unmeasuredBlob];

/** Returns the content of all blobs by its use, in KiB. */
async function useOf(pool: Pool): Promise<{ live: number; history: number; unused: number }> {
  await pool.namespace.snapshots.released();
  await collect(pool);
  await pool.namespace.meter.catchUp();
  await checkRows(pool.index);
  const use = { live: 0, history: 0, unused: 0 };
  for (const { value } of await pool.index.scan(tableRange(TABLES.blobUsage, 1000))) {
    const { liveBytes, historyBytes, contentBytes } = decodeUsage(value);
    use.live += liveBytes / KiB;
    use.history += historyBytes / KiB;
    use.unused += (contentBytes - liveBytes - historyBytes) / KiB;
  }
  return use;
}

async function punch({ namespace }: Pool, ino: number, offset: number, bytes: number): Promise<void> {
  const handle = await namespace.open(ino, O_RDWR, root);
  await namespace.allocate(ino, handle, offset, bytes, { keepSize: true, punch: true, zero: false }, root);
  await namespace.release(ino, handle);
}

async function copy({ namespace }: Pool, ino: number, name: string): Promise<number> {
  const target = await writeFile(namespace, ROOT, name, Buffer.alloc(0));
  const from = { ino, handle: await namespace.open(ino, O_RDWR, root), offset: 0 };
  const to = { ino: target, handle: await namespace.open(target, O_RDWR, root), offset: 0 };
  await namespace.copyRange(from, to, BLOB, root);
  await namespace.release(ino, from.handle);
  await namespace.release(target, to.handle);
  return target;
}

t.test('data that a copy shares is unused only when both have dropped it', async (t) => {
  const pool = await openPool(t);
  const first = await writeFile(pool.namespace, ROOT, 'first', pattern(BLOB, 1));
  const second = await copy(pool, first, 'second');
  t.same(await useOf(pool), { live: 64, history: 0, unused: 0 });
  await punch(pool, first, 0, 48 * KiB);
  t.equal(
    (await pool.namespace.space.totalsOf()).sparseDiskBytes,
    0,
    'nothing is promised before the blob is measured',
  );
  t.same(await useOf(pool), { live: 64, history: 0, unused: 0 });
  await punch(pool, second, 0, 40 * KiB);
  t.same(await useOf(pool), { live: 24, history: 0, unused: 40 });
  await pool.namespace.repacker.repackAll(async () => undefined);
  t.same(await useOf(pool), { live: 24, history: 0, unused: 0 }, 'the repack keeps the data shared');
  t.same((await contentOf(pool.namespace, first)).subarray(48 * KiB), pattern(BLOB, 1).subarray(48 * KiB));
});

t.test('what a snapshot keeps is history until the snapshot is deleted', async (t) => {
  const pool = await openPool(t);
  const ino = await writeFile(pool.namespace, ROOT, 'f', pattern(BLOB, 1));
  await pool.namespace.snapshots.create('before');
  await punch(pool, ino, 8 * KiB, 40 * KiB);
  t.same(await useOf(pool), { live: 24, history: 40, unused: 0 });
  await pool.namespace.snapshots.delete('before');
  t.same(await useOf(pool), { live: 24, history: 0, unused: 40 });
});

t.test('an older version is history, and live again when it becomes the current one', async (t) => {
  const pool = await openPool(t);
  const { objects } = pool.namespace;
  const bucket = await objects.buckets.create({
    name: 'bucket',
    owner: 'ann',
    creator: owner,
    versioning: { state: 'enabled' },
  });
  await putObject(objects, bucket, 'key', pattern(BLOB, 1), NO_LOCK);
  const { version } = await putObject(objects, bucket, 'key', pattern(32 * KiB, 2), NO_LOCK);
  t.same(await useOf(pool), { live: 32, history: 64, unused: 0 });
  await objects.delete(bucket, 'key', { version });
  t.same(await useOf(pool), { live: 64, history: 0, unused: 0 });
});

/** Returns a pool with three blobs, of which one is whole, one is partly unused, and one is gone. */
async function used(
  test: Parameters<typeof openPool>[0],
): Promise<{ pool: Pool; before: Map<number, { key: Buffer; value: Buffer }[]> }> {
  const pool = await openPool(test);
  const ino = await writeFile(pool.namespace, ROOT, 'f', pattern(3 * BLOB, 1));
  const before = new Map<number, { key: Buffer; value: Buffer }[]>();
  for (const table of HINTS) before.set(table, await pool.index.scan(tableRange(table, 1000)));
  await punch(pool, ino, BLOB + 16 * KiB, 2 * BLOB);
  await collect(pool);
  return { pool, before };
}

const AFTER = { live: 80, history: 0, unused: 48 };

for (const keepsOldRows of [false, true]) {
  t.test(
    `the rows are rebuilt after a release that ${keepsOldRows ? 'has left them as they were' : 'never had them'}`,
    async (t) => {
      const { pool, before } = await used(t);
      await pool.namespace.close();
      await pool.index.transact(async (tx) => {
        for (const table of HINTS) {
          for (const { key } of await tx.scan(tableRange(table, 1000))) tx.delete(key);
          for (const { key, value } of keepsOldRows ? must(before.get(table), 'it was read') : []) tx.put(key, value);
        }
        if (keepsOldRows) tx.put(usageSurveyKey(), encodeSetting(JSON.stringify({ epoch: 1, next: null })));
        else tx.delete(usageSurveyKey());
      });
      const next = await openPool(t, { entries: pool.log.entries, storage: pool.storage, epoch: 3, previousEpoch: 2 });
      t.notOk(await next.namespace.meter.isCurrent());
      t.same(await useOf(next), AFTER);
    },
  );
}

t.test('a start after a daemon that has kept the rows compares nothing', async (t) => {
  const { pool } = await used(t);
  await pool.namespace.close();
  const next = await openPool(t, { entries: pool.log.entries, storage: pool.storage, epoch: 2, previousEpoch: 1 });
  t.ok(await next.namespace.meter.isCurrent());
});

for (const name of ['backReference', 'blobUsage', 'sparseBlob', 'spaceTotals'] as const) {
  t.test(`check finds and repairs a damaged row of the table ${name}`, async (t) => {
    const { pool } = await used(t);
    await damageRow(pool.index, tableRange(TABLES[name], 1));
    const options = { index: pool.index, clock: systemClock };
    t.ok((await check(options)).total > 0);
    t.same((await repair({ ...options, metadataStore: pool.namespace.metadataStore })).after.findings, []);
    const next = await openPool(t, { entries: pool.log.entries, storage: pool.storage, epoch: 2, previousEpoch: 1 });
    t.same(await useOf(next), AFTER);
    t.ok((await next.namespace.space.totalsOf()).sparseDiskBytes > 0);
    t.match(await next.namespace.packer.repackAll(), { sparsePacks: 1 });
  });
}
