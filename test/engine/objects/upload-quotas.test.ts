/** Tests how multipart uploads count in quotas, and their totals. */
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { systemClock } from '../../../src/base/async/clock.js';
import { changedInode } from '../../../src/metadata/index/schema/inode-row.js';
import { decodeQuota } from '../../../src/metadata/index/schema/quota-row.js';
import { quotaKey } from '../../../src/metadata/index/schema/tables.js';
import { toMs } from '../../../src/engine/namespace/api/locks.js';
import type { Part, MultipartUpload } from '../../../src/engine/namespace/api/object-store.js';
import { EXACT_ROWS_MAX } from '../../../src/engine/objects/upload-census.js';
import { countedUsage, type QuotaCount } from '../../../src/engine/namespace/transactions/quotas.js';
import type { QuotaLimits } from '../../../src/engine/namespace/tree/quota-keeper.js';
import { checkRows } from '../namespace/check.js';
import { codeOf, countScanned, pattern, ROOT } from '../namespace/fixture.js';
import { BucketRig, owner } from './fixture.js';

const PART = pattern(10_000, 1);

interface Started {
  readonly upload: MultipartUpload;
  readonly parts: Part[];
}

async function start(rig: BucketRig, key: string, count: number): Promise<Started> {
  const started: Started = { upload: await rig.createUpload(key), parts: [] };
  for (let number = 1; number <= count; number++) started.parts.push(await rig.putPart(started.upload, number, PART));
  return started;
}

const complete = ({ store, bucket }: BucketRig, { upload, parts }: Started): Promise<string> =>
  codeOf(() => store.uploads.complete(bucket, upload, parts, { owner, etag: `${'0'.repeat(32)}-${parts.length}` }));

async function limit(
  { pool: { namespace }, bucket }: BucketRig,
  limits: QuotaLimits,
  ino = bucket.directory,
): Promise<void> {
  await namespace.setQuota(ino, limits);
  await namespace.quotas.settled();
}

const usage = ({ pool, bucket }: BucketRig, ino = bucket.directory): QuotaCount =>
  countedUsage(must(pool.namespace.metadataStore.quotas.get(ino), 'it has a quota'));

async function restart(t: Test, { pool }: BucketRig, entries = pool.log.entries.length): Promise<BucketRig> {
  const next = await BucketRig.open(t, {
    storage: pool.storage.copy(),
    entries: pool.log.entries.slice(0, entries),
    epoch: 2,
  });
  await next.pool.namespace.idle();
  await checkRows(next.pool.index);
  return next;
}

t.test('parts are no inodes, but the object and its directories are', async (t) => {
  const rig = await BucketRig.open(t);
  await limit(rig, { inodesMax: 3 });
  const deep = await start(rig, 'a/b/c', 5);
  const flat = await start(rig, 'a/b', 5);
  t.strictSame(usage(rig), { bytes: 100_000, inodes: 1 });
  t.equal((await rig.pool.namespace.statfs(rig.bucket.directory)).filesFree, 2);
  t.strictSame([await complete(rig, deep), await complete(rig, flat)], ['EDQUOT', 'none']);
  t.strictSame(usage(rig), { bytes: 100_000, inodes: 3 }, 'the refused upload stays');
  await limit(rig, { inodesMax: 100 }, ROOT);
  t.strictSame(usage(rig, ROOT), { bytes: 100_000, inodes: 4 }, 'an enclosing quota agrees');
  await rig.pool.namespace.clearQuota(rig.bucket.directory);
  await rig.pool.namespace.quotas.settled();
  t.strictSame(usage(rig, ROOT), { bytes: 100_000, inodes: 4 });
  await rig.store.uploads.abort(rig.bucket, deep.upload);
  t.strictSame(usage(rig, ROOT), { bytes: 50_000, inodes: 4 });
  await checkRows(rig.pool.index);
});

t.test('parts that are older than the quota count, and cannot be completed beyond it', async (t) => {
  const rig = await BucketRig.open(t);
  const started = await start(rig, 'big', 3);
  await limit(rig, { bytesMax: 29_999 });
  t.strictSame([usage(rig), await complete(rig, started)], [{ bytes: 30_000, inodes: 1 }, 'EDQUOT']);
  t.equal(
    await complete(rig, { ...started, parts: started.parts.slice(0, 2) }),
    'none',
    'the parts that are left out do not count',
  );
  t.strictSame(usage(rig), { bytes: 20_000, inodes: 2 });
});

t.test(
  'no byte counts twice while completed parts are being removed, and a crash leaves the right usage',
  async (t) => {
    const rig = await BucketRig.open(t);
    await limit(rig, { bytesMax: 70_000 });
    const uploads = [await start(rig, 'a', 3), await start(rig, 'b', 3)];
    const { log } = rig.pool;
    const before = log.entries.length;
    // The parts are removed only when the completion is durable.
    log.flushAtOnce = false;
    const outcomes = Promise.all(uploads.map((each) => complete(rig, each)));
    for (let turn = 0; turn < 1000 && (await rig.list()).length < 2; turn++) await systemClock.yield();
    t.strictSame([await rig.list(), usage(rig)], [['a', 'b'], { bytes: 60_000, inodes: 3 }]);
    log.flushAtOnce = true;
    log.flush();
    t.strictSame([await outcomes, usage(rig)], [['none', 'none'], { bytes: 60_000, inodes: 3 }]);
    t.equal(rig.pool.namespace.metadataStore.quotas.joinedParts.size, 0);
    for (let count = before; count <= log.entries.length; count++) {
      const next = await restart(t, rig, count);
      t.strictSame(usage(next), { bytes: 60_000, inodes: 1 + (await next.list()).length });
    }
  },
);

t.test('the rows that earlier releases stored give the right usage', async (t) => {
  const rig = await BucketRig.open(t);
  await limit(rig, { inodesMax: 2 });
  const started = await start(rig, 'key', 3);
  // They left a part that was older than the quota out of it.
  await rig.pool.namespace.metadataStore.change(async (change) => {
    change.putInode(changedInode(must(await change.inode(started.parts[0]?.ino ?? 0), 'a part'), { quota: 0 }));
  });
  const stored = decodeQuota(must(await rig.pool.index.get(quotaKey(rig.bucket.directory)), 'it is stored'));
  t.match(stored, { usedInodes: 3, usedBytes: 20_000 }, 'the row includes the inodes of parts, as theirs did');
  const next = await restart(t, rig);
  t.strictSame(usage(next), { bytes: 30_000, inodes: 1 });
  t.strictSame([await complete(next, started), usage(next)], ['none', { bytes: 30_000, inodes: 2 }]);
  await checkRows(next.pool.index);
});

t.test('the totals follow each change, and are not counted again without one', async (t) => {
  const rig = await BucketRig.open(t);
  const totals = async (): Promise<unknown> => (await rig.store.uploads.totals()).get(rig.bucket.directory);
  t.equal(await totals(), undefined);
  const first = await start(rig, 'b', 2);
  const second = await start(rig, 'a', 1);
  t.strictSame(await totals(), { count: 2, bytes: 30_000, oldestMs: toMs(first.upload.created) });
  const scanned = countScanned(rig.pool.working);
  await totals();
  t.equal(scanned.rows, 0);
  await complete(rig, first);
  t.strictSame(await totals(), { count: 1, bytes: 10_000, oldestMs: toMs(second.upload.created) });
  await rig.store.uploads.abort(rig.bucket, second.upload);
  t.equal(await totals(), undefined);
});

t.test('large totals serve for a while', async (t) => {
  let nowMs = 0;
  const rig = await BucketRig.open(t, { clock: { ...systemClock, monotonicMs: () => nowMs } });
  const count = async (): Promise<unknown> => (await rig.store.uploads.totals()).get(rig.bucket.directory)?.count;
  for (let made = 0; made <= EXACT_ROWS_MAX; made++) await rig.createUpload('key');
  t.equal(await count(), EXACT_ROWS_MAX + 1);
  await rig.createUpload('key');
  t.equal(await count(), EXACT_ROWS_MAX + 1);
  nowMs += 60_000;
  t.equal(await count(), EXACT_ROWS_MAX + 2);
});
