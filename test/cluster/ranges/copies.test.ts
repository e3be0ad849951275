/** Tests streams of moved and split buckets, and what a restore or an older index does to such a bucket. */
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { KEYS_END, reassigned, wholeLayout } from '../../../src/base/data/bucket-layout.js';
import { BucketMap } from '../../../src/cluster/partitions/bucket-map.js';
import { discardUnknown, finishRestore } from '../../../src/engine/durability/recover/restore.js';
import { backupKey, encodeSetting } from '../../../src/metadata/index/schema/pool-rows.js';
import { BucketCopies } from '../../../src/engine/partitioning/ranges/bucket-copies.js';
import type { Backup } from '../../../src/copies/backup/common/definitions.js';
import { until } from '../../frontend/s3/server-rig.js';
import { openPool, pattern, ROOT, writeFile } from '../../engine/namespace/fixture.js';
import {
  assertSameTree,
  describeTree,
  outgoing,
  receiveStream,
  streamOf,
} from '../../engine/history/mirrors/support.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { Bucket, RangeRig } from './rig.js';

const skip = lacksEtcd();
const etcd = skip === false ? await TestEtcd.start(t) : undefined;
const open = (t: Test, options?: Parameters<typeof RangeRig.open>[2]): Promise<RangeRig> =>
  RangeRig.open(t, etcd as TestEtcd, options);

void t.test('incremental streams follow the keys that come and go', { skip }, async (t) => {
  const rig = await open(t, { partitions: 2, versioning: { state: 'enabled' } });
  const copies = [await openPool(t), await openPool(t)];
  const steps = [
    () => rig.move(0),
    () => rig.split('d/2', 1),
    () => rig.move(1),
    () => rig.move(0).then(() => rig.move(1)),
    () => rig.move(0),
  ];
  for (const [at, step] of steps.entries()) {
    for (const Key of ['a', 'd/1', 'd/2', 'd//3']) {
      await rig.s3.putObject({ Bucket, Key, Body: pattern(Key === 'd/2' ? 300_000 : 50, at) });
    }
    await rig.s3.deleteObject({ Bucket, Key: at % 2 === 0 ? 'd/2' : 'a' });
    await step();
    for (const [partition, copy] of copies.entries()) {
      const pool = rig.pool(partition);
      await pool.namespace.snapshots.create(`${at}`);
      await receiveStream(copy, await streamOf(await outgoing(pool, `${at}`, `${at - 1}`)), []);
      assertSameTree(
        await describeTree(copy.namespace, []),
        await describeTree(pool.namespace, []),
        `${partition} after step ${at}`,
      );
      t.equal(pool.namespace.snapshots.all().length, at + 1, 'a move takes no snapshot');
    }
  }
  await rig.checked();
});

void t.test('nothing is restored into a split bucket, whose next move would delete it', { skip }, async (t) => {
  const rig = await open(t);
  const other = await openPool(t);
  await writeFile(other.namespace, ROOT, 'z', Buffer.from('restored'));
  await other.namespace.snapshots.create('s');
  const stream = await streamOf(await outgoing(other, 's'));
  await rig.split('m', 1);
  for (const path of [[Bucket], [Bucket, 'new'], []]) {
    await t.rejects(
      receiveStream(rig.pool(0), stream, path, { promote: true, force: true }),
      /split or moving/,
      `/${path.join('/')}`,
    );
  }
  await receiveStream(rig.pool(1), stream, ['beside']);
  await rig.move(0);
  await receiveStream(rig.pool(0), stream, [Bucket, 'new'], { promote: true });
  t.same(await rig.at(0).list(), ['new/z']);
});

void t.test('a snapshot keeps the keys of an index from before a split (I14)', { skip }, async (t) => {
  const rig = await open(t);
  await rig.at(0).put('z', pattern(300_000, 1));
  // Only the map knows of the split, as if both partitions had gone back.
  const map = new BucketMap({ kv: rig.cluster.kv });
  const whole = wholeLayout(Bucket, 0, 1);
  const value = map.encode({ ...whole, ranges: reassigned(whole, { start: 'm', end: KEYS_END }, 1) });
  await rig.cluster.kv.transact([], [{ put: must(map.keyOf(Bucket), 'a valid name'), value }]);
  for (const partition of [0, 1]) await rig.ranges(partition).status(Bucket);
  await until(() => rig.pool(1).namespace.objects.buckets.get(Bucket) !== undefined);
  // With snapshots of one name, the move does not wait for the other partition to take its own.
  for (const partition of [0, 1]) await rig.pool(partition).namespace.snapshots.create('both');
  await rig.move(0);
  const { snapshots } = rig.pool(0).namespace;
  await snapshots.delete('both');
  t.same(await rig.checked(), [1, 0, 0]);
  t.match(snapshots.all(), [{ name: /^moved-keys-/ }]);
});

for (const exported of ['before a step', 'the middle of a step']) {
  void t.test(
    `a snapshot keeps the keys of an accepted index from ${exported} of the running move (I14)`,
    { skip },
    async (t) => {
      const rig = await open(t, { partitions: 2 });
      await rig.at(0).put('z', pattern(300_000, 1));
      const map = new BucketMap({ kv: rig.cluster.kv });
      const whole = wholeLayout(Bucket, 0, 1);
      const { index, namespace } = rig.pool(0);
      const move = { start: 'm', end: KEYS_END, to: 1, from: [0], files: 0 };
      const later = { ...whole, generation: 2, move, ranges: reassigned(whole, move, 1) };
      // The index has this layout, and partition 1 has gone back to before it got the key.
      namespace.metadataStore.splitBuckets.setLayout(
        rig.at(0).bucket.directory,
        exported === 'before a step' ? { ...whole, move } : later,
        0,
      );
      await new BucketCopies(namespace.rangeDependencies, 0, () => undefined).saveLayout(Bucket);
      for (const { name } of namespace.snapshots.all()) await namespace.snapshots.delete(name);
      await finishRestore(index, 1);
      await discardUnknown(index);
      await rig.cluster.kv.transact([], [{ put: must(map.keyOf(Bucket), 'a valid name'), value: map.encode(later) }]);
      await rig.ranges(1).status(Bucket);
      await rig.moved();
      t.same(await rig.checked(), [1, 0]);
      t.match(namespace.snapshots.all(), [{ name: /^moved-keys-/ }]);
    },
  );
}

void t.test('a move after a recovery takes no snapshot of the keys that it sends', { skip }, async (t) => {
  const rig = await open(t, { partitions: 2 });
  for (const key of ['d/a', 'd/z']) await rig.at(0).put(key, pattern(50, 1));
  await rig.split('d/m', 1);
  for (const { index } of [rig.pool(0), rig.pool(1)]) await finishRestore(index, 1).then(() => discardUnknown(index));
  await rig.move(1);
  for (const partition of [0, 1]) t.same(rig.pool(partition).namespace.snapshots.all(), []);
});

async function defineBackup(rig: RangeRig, partition: number, fields: Partial<Backup> = {}): Promise<void> {
  const usual = { name: 'far', target: { address: 's3://far' }, path: [], accounts: false, expiresOthers: false };
  const value = encodeSetting(JSON.stringify({ ...usual, createdSeconds: 0, snapshots: [], ...fields }));
  await rig.pool(partition).index.transact((tx) => tx.put(backupKey('far'), value));
}
const OVER_SSH = { target: { address: 'ssh://localhost/tank/copy' } };

void t.test('keys leave their backup only by force', { skip }, async (t) => {
  const rig = await open(t);
  await rig.at(0).put('z/1', pattern(50, 1));
  for (const path of [[], [Bucket, 'z'], [Bucket]]) {
    await defineBackup(rig, 0, { path, everySeconds: 60 });
    await t.rejects(rig.split('m', 1), /leave the backup "far" of partition 0, and no scheduled backup of partition 1/);
  }
  for (const fields of [{}, { path: ['other'], everySeconds: 60 }]) {
    await defineBackup(rig, 1, fields);
    await t.rejects(rig.split('m', 1), /no scheduled backup/);
  }
  await defineBackup(rig, 1, { everySeconds: 60 });
  await t.rejects(rig.move(1), /may lose its directory/);
  t.same(await rig.split('m', 1), [':0', 'm:1']);
  await t.rejects(rig.move(2, 'z'), /leave the backup "far" of partition 1/);
  await defineBackup(rig, 0, { path: ['other'] });
  t.same(await rig.split('c', 2), [':0', 'c:2', 'm:1'], 'these keys had no backup');
  await rig.s3.deleteObject({ Bucket, Key: 'z/1' });
  await t.resolves(rig.s3.deleteBucket({ Bucket }), 'a deletion gathers the ranges all the same');
});

void t.test('retained versions leave a replica only by force, and it keeps them', { skip }, async (t) => {
  const rig = await open(t, { partitions: 2, versioning: { state: 'enabled', objectLock: true } });
  const copy = await openPool(t);
  const send = async (snapshot: string, into: string, since?: string): Promise<unknown> => {
    await rig.pool(0).namespace.snapshots.create(snapshot);
    return receiveStream(copy, await streamOf(await outgoing(rig.pool(0), snapshot, since)), [into]);
  };
  await rig.s3.putObject({
    Bucket,
    Key: 'z',
    Body: 'x',
    ObjectLockMode: 'COMPLIANCE',
    ObjectLockRetainUntilDate: new Date(Date.now() + 1e8),
  });
  await send('1', 'old');
  for (const partition of [0, 1]) await defineBackup(rig, partition, OVER_SSH);
  await t.rejects(rig.split('m', 1), /partition 0 may stop.*compliance.*partition 1 may stop/);
  await rig.ranges(0).split(Bucket, 'm', [1], true);
  await rig.moved();
  await t.rejects(send('2', 'old', '1'), /compliance/);
  await send('3', 'new');
  await send('4', 'new', '3');
  for (const partition of [0, 1]) await defineBackup(rig, partition);
  t.same(await rig.move(1), [':1'], 'a store has no such limit');
});

void t.test('without Object Lock, only a retained file among the keys holds them back', { skip }, async (t) => {
  const rig = await open(t, { partitions: 2 });
  const { namespace } = rig.pool(0);
  const file = await writeFile(namespace, rig.at(0).bucket.directory, 'k', Buffer.from('kept'));
  await namespace.locker.set(file, undefined, { retention: { mode: 'compliance', untilMs: Date.now() + 1e8 } });
  for (const partition of [0, 1]) await defineBackup(rig, partition, OVER_SSH);
  t.same(await rig.split('m', 1), [':0', 'm:1']);
  await t.rejects(rig.move(1), /compliance/);
});
