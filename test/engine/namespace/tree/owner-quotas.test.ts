/**
 * Tests the quotas of uids, gids and S3 users: what counts, what is refused, and that the totals are right after any
 * change or crash.
 */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom, systemClock } from '../../../../src/base/async/clock.js';
import { OperatingError } from '../../../../src/base/errors.js';
import { followUsage, ownUsage } from '../../../../src/cluster/partitions/shared-usage.js';
import { RECOUNTED_QUOTAS_MAX } from '../../../../src/engine/namespace/tree/owner-quota-keeper.js';
import { inodeKey } from '../../../../src/metadata/index/schema/tables.js';
import type { OwnerId } from '../../../../src/metadata/index/schema/quota-row.js';
import type { FileCaller, Ino } from '../../../../src/engine/namespace/api/namespace.js';
import type { FileOwner, Part, MultipartUpload } from '../../../../src/engine/namespace/api/object-store.js';
import { isCounting } from '../../../../src/engine/namespace/transactions/owner-quotas.js';
import type { QuotaLimits } from '../../../../src/engine/namespace/tree/quota-keeper.js';
import { checkRows } from '../check.js';
import { codeOf, O_WRONLY, openPool, pattern, ROOT, root, until, type Pool } from '../fixture.js';
import { BucketRig, md5 } from '../../objects/fixture.js';

const ann = { uid: 1000, gid: 100, pid: 1, name: 'ann' };
/** A second S3 user with the same uid. */
const bob = { ...ann, name: 'bob' };

async function limit({ namespace }: Pool, owner: OwnerId, limits: QuotaLimits = {}): Promise<void> {
  await namespace.ownerQuotas.set(owner, limits);
  await namespace.ownerQuotas.settled();
}

/** Returns the inodes and the bytes. */
function used({ namespace }: Pool, owner: OwnerId): [number, number] {
  const { inodes, bytes } = namespace.metadataStore.ownerQuotas.usage(owner);
  return [inodes, bytes];
}

async function file({ namespace }: Pool, name: string, bytes: number, caller: FileCaller = ann): Promise<Ino> {
  const { attributes, handle } = await namespace.create(ROOT, name, 0o644, O_WRONLY, caller);
  try {
    if (bytes > 0) await namespace.write(attributes.ino, handle, 0, pattern(bytes, 1), caller);
    await namespace.flush(attributes.ino, handle);
  } finally {
    await namespace.release(attributes.ino, handle);
  }
  return attributes.ino;
}

async function putPart(
  { store, bucket }: BucketRig,
  upload: MultipartUpload,
  number: number,
  bytes: number,
  owner: FileOwner,
): Promise<Part> {
  const data = pattern(bytes, number);
  const draft = await store.draft(bucket, upload.key, bytes, undefined, { upload: upload.id, number }, owner);
  try {
    await draft.write(data);
    return await store.uploads.putPart(bucket, upload, draft, { number, etag: md5(data), checksum: '' });
  } finally {
    await draft.close();
  }
}

const put = (rig: BucketRig, key: string, bytes: number, owner: FileOwner): Promise<string> =>
  codeOf(() => rig.put(key, pattern(bytes, 2), { owner }));

t.test('files count for their owner and group, once for all links, until they are closed', async (t) => {
  const pool = await openPool(t);
  const { namespace } = pool;
  const old = await file(pool, 'old', 3000);
  await namespace.link(old, ROOT, 'link');
  await limit(pool, 'uid:1000', { bytesMax: 5000, inodesMax: 2 });
  await limit(pool, 'gid:100');
  await limit(pool, 'uid:7', { bytesMax: 2999 });
  t.strictSame(used(pool, 'uid:1000'), [1, 3000]);
  const second = await file(pool, 'second', 2000);
  t.equal(await codeOf(() => file(pool, 'third', 0)), 'EDQUOT');
  await file(pool, 'of-root', 9000, root);
  t.equal(await codeOf(() => namespace.setattr(old, { uid: 7 }, root)), 'EDQUOT');
  await namespace.setattr(second, { uid: 7 }, root);
  t.strictSame(
    [used(pool, 'uid:1000'), used(pool, 'uid:7'), used(pool, 'gid:100')].flat(),
    [1, 3000, 1, 2000, 2, 5000],
  );
  await limit(pool, 'uid:1000', { bytesMax: 0, inodesMax: 0 });
  const handle = await namespace.open(old, O_WRONLY, ann);
  await namespace.write(old, handle, 0, pattern(3000, 3), ann);
  await namespace.flush(old, handle);
  for (const name of ['old', 'link']) await namespace.unlink(ROOT, name);
  t.strictSame(used(pool, 'uid:1000'), [1, 3000], 'overwriting and deleting work above the limit');
  await namespace.release(old, handle);
  await namespace.idle();
  t.strictSame(used(pool, 'uid:1000'), [0, 0]);
  t.strictSame(
    [await namespace.ownerQuotas.clear('uid:1000'), await namespace.ownerQuotas.clear('uid:1000')],
    [true, false],
  );
  await file(pool, 'free', 9000);
  await checkRows(pool.index);
});

t.test('a write fails at once if unwritten data takes the room, or if it fills a hole', async (t) => {
  const pool = await openPool(t);
  const { namespace } = pool;
  await limit(pool, 'gid:100', { bytesMax: 5000 });
  const a = await file(pool, 'a', 0);
  const b = await file(pool, 'b', 0);
  const first = await namespace.open(a, O_WRONLY, ann);
  const second = await namespace.open(b, O_WRONLY, ann);
  await namespace.write(a, first, 0, pattern(4000, 1), ann);
  t.equal(await codeOf(() => namespace.write(b, second, 0, pattern(1001, 1), ann)), 'EDQUOT');
  await namespace.flush(a, first);
  await file(pool, 'fits', 1000);
  await namespace.setattr(a, { size: 100_000 }, ann);
  await namespace.flush(a, first);
  t.equal(await codeOf(() => namespace.write(a, first, 50_000, pattern(10, 1), ann)), 'EDQUOT');
  for (const [ino, handle] of [[a, first] as const, [b, second] as const]) await namespace.release(ino, handle);
  t.strictSame(used(pool, 'gid:100'), [3, 5000]);
});

t.test('the count is right under concurrent changes, and continues after a crash at any point', async (t) => {
  const pool = await openPool(t);
  const { namespace } = pool;
  const random = seededRandom(5);
  const inos = new Array<Ino>();
  for (let at = 0; at < 800; at++) inos.push(await file(pool, `f${at}`, at % 5, at % 2 === 0 ? ann : root));
  const first = pool.log.entries.length;
  const { rows } = namespace.metadataStore.ownerQuotas;
  const setting = Promise.all([namespace.ownerQuotas.set('uid:1000', {}), namespace.ownerQuotas.set('gid:0', {})]);
  let during = 0;
  for (let round = 0; round < 12; round++, await systemClock.yield()) {
    if ([...rows.values()].some(isCounting)) during++;
    for (const at of [round, 400 + round, 799 - round]) {
      await namespace.setattr(must(inos[at], 'it exists'), { uid: 1000 * random.below(2), size: 0 }, root);
    }
    await namespace.unlink(ROOT, `f${100 + 50 * round}`);
    await file(pool, `new${round}`, 7);
  }
  await setting;
  await namespace.ownerQuotas.settled();
  t.ok(during > 0, 'the changes have met the count');
  const { inodes } = await checkRows(pool.index);
  t.equal(used(pool, 'uid:1000')[0], [...inodes.values()].filter(({ uid }) => uid === 1000).length);
  let resumed = 0;
  for (let end = first + 4; end < first + 30; end += 7) {
    const next = await openPool(t, { storage: pool.storage.copy(), entries: pool.log.entries.slice(0, end), epoch: 2 });
    const quotas = next.namespace.metadataStore.ownerQuotas.rows;
    if ([...quotas.values()].some(isCounting)) resumed++;
    await next.namespace.idle();
    t.notOk([...quotas.values()].some(isCounting));
    await checkRows(next.index);
  }
  t.ok(resumed > 0);
});

t.test('a recount reaches more users than one entry holds, also if a crash follows its commit', async (t) => {
  const rig = await BucketRig.open(t);
  const { pool } = rig;
  const { metadataStore, ownerQuotas } = pool.namespace;
  const users = Array.from({ length: RECOUNTED_QUOTAS_MAX }, (_, at): OwnerId => `user:a${at}`);
  await limit(pool, 'uid:1');
  const wrong = { ...must(metadataStore.ownerQuotas.rows.get('uid:1'), 'it is set'), usedBytes: 7, usedInodes: 7 };
  await put(rig, 'object', 10, bob);
  for (const batch of [users, ['user:bob'] as const]) {
    await metadataStore.change(async (change) => {
      for (const user of batch) change.ownerQuotas.put(user, wrong);
    });
  }

  let committed = 0;
  await ownerQuotas.recountUsersAfter(async () => {
    ownerQuotas.resume();
    await ownerQuotas.settled();
    t.same(used(pool, 'user:bob'), [0, 0], 'the count waits for the commit');
    committed = pool.log.entries.length;
  });
  const entries = pool.log.entries.slice(0, committed);
  const crashed = await openPool(t, { storage: pool.storage.copy(), entries, epoch: 2 });
  for (const each of [pool, crashed]) {
    await each.namespace.idle();
    t.same(used(each, 'user:a0'), [0, 0]);
    t.same(used(each, 'user:bob'), [1, 10]);
  }
});

t.test('an S3 user is charged for what the user writes, whoever shares the uid', async (t) => {
  const rig = await BucketRig.open(t);
  const { pool, store, bucket } = rig;
  await put(rig, 'before', 10, ann);
  t.equal((await pool.index.get(inodeKey(await rig.existing('before'))))?.[0], 7, 'earlier releases can read the row');
  await limit(pool, 'user:ann', { bytesMax: 300_000, inodesMax: 3 });
  await limit(pool, 'user:bob');
  await limit(pool, 'uid:0', { bytesMax: 0 });
  t.strictSame([await put(rig, 'd/a', 200_000, ann), await put(rig, 'b', 200_000, bob)], ['none', 'none']);
  t.strictSame([used(pool, 'user:ann'), used(pool, 'user:bob')].flat(), [2, 200_000, 1, 200_000]);
  await t.rejects(store.draft(bucket, 'b', 100_001, undefined, undefined, ann), /quota of user "ann" allows 293 KiB/);
  t.strictSame([await put(rig, 'b', 100_001, ann), await put(rig, 'd/a', 300_000, ann)], ['EDQUOT', 'none']);
  t.strictSame([await put(rig, 'e/', 0, ann), await put(rig, 'f/', 0, ann)], ['none', 'EDQUOT']);
  await t.rejects(store.draft(bucket, 'g', 0, undefined, undefined, ann), /allows 3 files/);
  const download = must(await store.open(bucket, 'd/a'), 'it exists');
  await put(rig, 'd/a', 5, bob);
  t.strictSame(used(pool, 'user:ann'), [2, 0], 'a download does not keep a replaced object in the quota');
  await checkRows(pool.index);
  await download.close();
  await pool.namespace.setQuota(bucket.directory, { bytesMax: 1 });
  await t.rejects(store.draft(bucket, 'h', 2), /quota of bucket "photos" allows 1 B/);
});

t.test("a new quota charges its user for the objects without a writer in the user's buckets", async (t) => {
  const rig = await BucketRig.open(t);
  const { pool, store } = rig;
  const bucket = await store.buckets.setVersioning(rig.bucket, { state: 'enabled' });
  const main = { ...ann, name: bucket.owner };
  for (const key of ['a', 'd/e/f', 'd/e/f']) await put(rig, key, 1000, bob);
  await file(pool, 'outside', 50);
  await limit(pool, 'user:bob');
  await put(rig, 'recorded', 7, bob);
  const before = await store.head(bucket, 'a');
  await limit(pool, 'user:main', { bytesMax: 2500 });
  t.strictSame([used(pool, 'user:main'), used(pool, 'user:bob')].flat(), [3, 3000, 1, 7]);
  t.strictSame(await store.head(bucket, 'a'), before);
  t.equal(await put(rig, 'b', 1, main), 'EDQUOT');
  await store.delete(bucket, 'a', { version: must(before, 'it exists').version });
  t.strictSame(used(pool, 'user:main'), [2, 2000]);
  await checkRows(pool.index);
});

t.test('older versions and parts count, and an object takes the place of its parts', async (t) => {
  const rig = await BucketRig.open(t);
  const { pool, store } = rig;
  const bucket = await store.buckets.setVersioning(rig.bucket, { state: 'enabled' });
  await limit(pool, 'user:ann', { bytesMax: 50_000 });
  await limit(pool, 'uid:1000', { bytesMax: 50_000 });
  for (let round = 0; round < 2; round++) await put(rig, 'key', 10_000, ann);
  const upload = await rig.createUpload('big');
  const parts = [await putPart(rig, upload, 1, 20_000, ann), await putPart(rig, upload, 2, 10_000, ann)];
  t.strictSame([used(pool, 'user:ann'), used(pool, 'uid:1000')].flat(), [2, 50_000, 3, 50_000]);
  t.equal(await codeOf(() => putPart(rig, upload, 3, 1, ann)), 'EDQUOT');
  const complete = (owner: FileOwner): Promise<string> =>
    codeOf(() => store.uploads.complete(bucket, upload, parts, { owner, etag: 'e-2' }));
  await limit(pool, 'user:bob', { bytesMax: 29_999 });
  t.strictSame([await complete(bob), await complete(ann)], ['EDQUOT', 'none']);
  await store.delete(bucket, 'key');
  t.strictSame(used(pool, 'user:ann'), [3, 50_000]);
  for (const { version } of await store.versions.of(bucket, 'key', 10)) await store.delete(bucket, 'key', { version });
  t.strictSame(used(pool, 'user:ann'), [1, 30_000]);
  await checkRows(pool.index);
});

t.test('a snapshot does not count, and a restored file counts for its writer if it fits', async (t) => {
  const rig = await BucketRig.open(t);
  const { pool, store, bucket } = rig;
  const { snapshots } = pool.namespace;
  await limit(pool, 'user:ann', { bytesMax: 5000 });
  await put(rig, 'a', 3000, ann);
  const snapshot = await snapshots.create('first');
  await store.delete(bucket, 'a');
  t.strictSame(used(pool, 'user:ann'), [0, 0]);
  await snapshots.restore(snapshot, ['photos', 'a'], ['photos', 'a']);
  t.strictSame(used(pool, 'user:ann'), [1, 3000]);
  t.equal(await codeOf(() => snapshots.restore(snapshot, ['photos', 'a'], ['photos', 'b'])), 'EDQUOT');
  await checkRows(pool.index);
});

t.test('the usage of other partitions counts, and stays while they do not answer', async (t) => {
  const here = await openPool(t);
  const there = await openPool(t);
  for (const pool of [here, there]) await limit(pool, 'uid:1000', { bytesMax: 5000 });
  await file(there, 'a', 4000);
  const rounds: (() => void)[] = [];
  const clock = {
    after: (_ms: number, round: () => void) => {
      rounds.push(round);
      return () => undefined;
    },
  };
  const usage = ownUsage(there.namespace.metadataStore.ownerQuotas);
  const answers = [
    (): Promise<typeof usage> => Promise.resolve(usage),
    (): Promise<never> => Promise.reject(new OperatingError('ENOTCONN', 'away')),
  ];
  t.teardown(
    followUsage(
      here.namespace.metadataStore.ownerQuotas,
      clock,
      () => [1],
      () => {
        const nextAnswer = answers.shift();
        return must(nextAnswer, 'it asks twice')();
      },
    ),
  );
  for (const name of ['b', 'c']) {
    rounds.pop()?.();
    await until(() => rounds.length > 0);
    t.equal(await codeOf(() => file(here, name, 1001)), 'EDQUOT');
  }
  await file(here, 'd', 1000);
});
