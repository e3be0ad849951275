/** A partition whose etcd is restored from a snapshot (I14), with real etcd and stores in memory. */
import t from 'tap';
import { randomBytes } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { must } from '../../../../src/base/assert.js';
import { systemClock, systemRandom } from '../../../../src/base/async/clock.js';
import { withSharedSettings } from '../../../../src/cluster/node/partition/shared-settings.js';
import { createConfig } from '../../../../src/cluster/registry/changes.js';
import { NodeSession } from '../../../../src/cluster/registry/node-session.js';
import { readRegistry } from '../../../../src/cluster/registry/registry.js';
import type { PoolCheckResult } from '../../../../src/pool/jobs/check-job.js';
import {
  planClusterRecovery,
  recoverCluster,
  type PartitionPlan,
} from '../../../../src/cluster/node/partition/recover-cluster.js';
import { deletePartitionReplica, hasPartitionReplica } from '../../../../src/cluster/node/partition/follow.js';
import { poolPaths } from '../../../../src/pool/config/folders.js';
import { saveReplica } from '../../../../src/cluster/node/partition/save-replica.js';
import { discardUnknown } from '../../../../src/engine/durability/recover/restore.js';
import { lacksEtcd, TestEtcd } from '../../../support/cluster/etcd.js';
import {
  getObject,
  putObject,
  runJob,
  storeAddress,
  TestPartition,
  until,
} from '../../../support/cluster/partition.js';
import type { Teardown } from '../../../support/pool.js';
import { longOnly } from '../../../support/tier.js';

const skip = lacksEtcd();
const long = { skip: skip || longOnly };
const etcd = skip === false ? await TestEtcd.start(t) : (undefined as never);
const large = randomBytes(300_000);
const ROLLED_BACK = { code: 'ESTALE', message: /etcd was rolled back/ };

const contents = ({ stores }: TestPartition): string[][] => [...stores.all.values()].map((store) => store.keys());

function refuseCheckpoints(partition: TestPartition, refuses: boolean): void {
  for (const store of partition.stores.all.values()) {
    store.fault = ({ kind, key }) =>
      refuses && kind === 'create' && key.startsWith('checkpoints/') ? 'EIO' : undefined;
  }
}

/**
 * Node a writes `old` before a snapshot and `new` after it, and then etcd is restored. No checkpoint holds either
 * object.
 */
async function rolledBack(t: Teardown, { encrypted = false, changesLeader = false } = {}): Promise<TestPartition> {
  const partition = await TestPartition.create(t, etcd, { encrypted });
  await createConfig(partition.kv, { name: partition.name, partitions: 1, leaseSeconds: 6, encrypted }, systemRandom);
  let pool = await partition.lead('a');
  await pool.log.external?.checkpoint();
  refuseCheckpoints(partition, true);
  await putObject(pool, 'old', large);
  await pool.index.durable();
  const snapshot = await etcd.snapshot();
  if (changesLeader) pool = await pool.close().then(() => partition.lead('a'));
  for (let round = 0; round < 20; round++) await putObject(pool, `small-${round}`, Buffer.from('small'));
  await putObject(pool, 'new', large);
  await pool.close();
  refuseCheckpoints(partition, false);
  await etcd.restore(snapshot);
  return partition;
}

function plan(partition: TestPartition, node: string, kv = partition.kv): Promise<PartitionPlan[]> {
  const { name, log, keys, stores } = partition;
  const options = { name, kv, log, connect: stores.connect, progress: () => undefined, unlock: async () => keys };
  return planClusterRecovery({ ...options, folders: partition.folders(node), disks: [storeAddress('disk-3')] });
}

t.test('a new node finds the rollback in the stores, and recovers what another node has saved', { skip }, async (t) => {
  const partition = await rolledBack(t, { encrypted: true, changesLeader: true });
  const before = contents(partition);
  await t.rejects(partition.lead('b'), ROLLED_BACK);
  t.same(contents(partition), before, 'no store is changed');
  t.match((await readRegistry(partition.kv)).rollback, { partition: 0, source: 'a store' });
  const session = await NodeSession.begin(partition.kv, systemClock, 'b', 60);
  t.equal(await session.campaign(0), undefined, 'no leader is elected');
  await session.close();
  t.match(
    await plan(partition, 'b'),
    [{ source: { kind: 'etcd', missed: { epoch: 2 } } }],
    'the plan tells what it lacks',
  );

  for (const number of [2, 3]) partition.store(number).fault = ({ kind }) => (kind === 'create' ? 'ENOSPC' : undefined);
  const tooFew = { code: 'ENOSPC', message: /must be in 2 stores, and is in 1/ };
  await t.rejects(saveReplica(partition.on('a')), tooFew, 'one copy would not survive the loss of a store');
  const saved = partition.store(1).keys();
  await t.rejects(saveReplica(partition.on('a')), tooFew);
  partition.store(2).fault = () => undefined;
  await saveReplica(partition.on('a'));
  t.same(partition.store(1).keys(), saved, 'further attempts add nothing to a store that has a copy');
  partition.store(3).fault = () => undefined;
  await rm(partition.folders('a').state, { recursive: true });
  const plans = await plan(partition, 'b');
  t.equal(plans[0]?.source.missed, undefined);
  t.match(await recoverCluster(plans), { partitions: [{ lostBlobCount: 0, unknownBlobs: 0 }] });
  const pool = await partition.lead('b');
  t.ok(pool.log.epoch > 4096);
  t.match(withSharedSettings({ host: '', port: 0 }, await readRegistry(partition.kv)), { blockPublicAccess: true });
  for (const key of ['old', 'new']) t.ok((await getObject(pool, key))?.equals(large), key);
  t.match(await runJob<PoolCheckResult>(pool, 'check', { depth: 'frames' }), { total: 0 });
  await t.rejects(plan(partition, 'c'), { code: 'EALREADY' });
});

t.test('a full store that refuses its high-water mark still deletes', { skip }, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  const pool = await partition.lead('a');
  await putObject(pool, 'large', large);
  await pool.index.durable();
  const store = partition.store(1);
  const usedBytes = (): number =>
    store.keys('segments/').reduce((sum, key) => sum + (store.objects.get(key)?.length ?? 0), 0);
  t.ok(usedBytes() > large.length / 2);
  store.fault = ({ kind }) => (kind === 'create' ? 'ENOSPC' : undefined);
  const marks = store.keys('high-water/');
  const calls = store.calls.length;
  const { objects } = pool.namespace;
  await objects.delete(must(objects.buckets.get('photos'), 'the bucket'), 'large');
  await until('the space is free', () => usedBytes() < large.length / 2);
  const deletion = store.calls.findIndex(
    ({ kind, key }, at) => at >= calls && kind === 'delete' && key.startsWith('segments/'),
  );
  t.ok(store.calls.slice(calls, deletion).some(({ kind, key }) => kind === 'create' && key.startsWith('high-water/')));
  t.same(store.keys('high-water/'), marks, 'the mark was tried first, and refused');
});

t.test('without any replica, the log in etcd is recovered, and the newer data stays', long, async (t) => {
  const partition = await rolledBack(t);
  const records = (): number => partition.store(1).keys('segments/').length;
  const before = records();
  t.match(await recoverCluster(await plan(partition, 'b')), { partitions: [{ lostBlobCount: 0, unknownBlobs: 1 }] });
  const pool = await partition.lead('b');
  t.ok((await getObject(pool, 'old'))?.equals(large));
  t.equal(await getObject(pool, 'new'), undefined);
  const follower = await partition.follow('a');
  await until('the node whose entries were given up follows again', () => follower.caughtUp);
  await runJob(pool, 'scrub');
  t.equal(records(), before);
});

t.test('a follower keeps a replica that is ahead, even if nothing proves the rollback to it', long, async (t) => {
  const partition = await rolledBack(t);
  await rm(`${partition.folders('a').state}/working/${partition.name}/${partition.definition.poolId}/seen`);
  const follower = await partition.follow('a');
  await until('the follower has noticed', () => follower.failure?.includes('ahead of the log') === true);
  await follower.stop();
  await t.rejects(partition.lead('a'), ROLLED_BACK);
  t.match(await plan(partition, 'a'), [{ source: { kind: 'replica' } }]);
});

t.test('a store that answers late halts a second history, and the longer one is recovered', long, async (t) => {
  const partition = await rolledBack(t);
  for (const number of [2, 3]) partition.store(number).fault = () => 'ENOTCONN';
  for (const key of partition.store(1).keys('high-water/')) partition.store(1).objects.delete(key);
  await t.rejects(partition.lead('b'), /needs 2 stores, and can read 1/);
  for (const number of [1, 2]) {
    const store = partition.store(number);
    for (const key of store.keys('high-water/')) store.objects.delete(key);
    store.fault = () => undefined;
  }
  const before = partition.store(3).keys();
  const fork = await partition.lead('b');
  await fork.log.external?.checkpoint();
  partition.store(3).fault = () => undefined;
  await until('the cluster is halted', async () => (await readRegistry(partition.kv)).rollback !== undefined);
  t.same(partition.store(3).keys(), before);
  await fork.close().catch(String);
  await saveReplica(partition.on('a'));
  const earlier = partition.store(1).keys('checkpoints/');
  const plans = await plan(partition, 'b');
  t.match(plans, [{ source: { forked: true, point: { epoch: 1 } } }]);
  await recoverCluster(plans);
  const pool = await partition.lead('b');
  t.equal(String(await getObject(pool, 'small-19')), 'small');
  const remaining = (): string[] => earlier.filter((key) => partition.store(1).objects.has(key));
  await pool.log.external?.checkpoint();
  await pool.close();
  t.same(remaining(), earlier, 'the checkpoints of both histories stay');
  const decided = await partition.lead('b');
  await discardUnknown(decided.index);
  await decided.log.external?.checkpoint();
  await until('they are deleted once the operator has decided', () => remaining().length === 0);
});

t.test('a recovery of one store beside the living cluster does not outrank it', long, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  await createConfig(
    partition.kv,
    { name: partition.name, partitions: 1, leaseSeconds: 6, encrypted: false },
    systemRandom,
  );
  const reach = (...numbers: number[]): void => {
    for (const each of [1, 2, 3]) partition.store(each).fault = () => (numbers.includes(each) ? undefined : 'ENXIO');
  };
  // Only two stores get a checkpoint.
  reach(2, 3);
  const early = await partition.lead('a');
  await putObject(early, 'old', large);
  await early.log.external?.checkpoint();
  await early.close();
  reach(3);
  await recoverCluster(await plan(partition, 'b', await etcd.connect('mistaken')));

  // The time of a checkpoint has whole seconds.
  await systemClock.sleep(1100);
  reach(1, 2);
  const living = await partition.lead('a');
  for (let round = 0; round < 20; round++) await putObject(living, `new-${round}`, Buffer.from('new'));
  await living.log.external?.checkpoint();
  await living.close();

  reach(1, 2, 3);
  const expected = [{ source: { forked: true, point: { epoch: living.log.epoch } } }];
  t.match(await plan(partition, 'c', await etcd.connect('empty')), expected, 'also if etcd is lost');
  const plans = await plan(partition, 'c');
  t.match(plans, expected);
  await recoverCluster(plans);
  const pool = await partition.lead('c');
  t.equal(String(await getObject(pool, 'new-19')), 'new');
  t.ok((await getObject(pool, 'old'))?.equals(large));
});

t.test('a partition that was recovered without most of its stores can be led', long, async (t) => {
  const partition = await rolledBack(t);
  for (const number of [1, 2]) partition.store(number).fault = () => 'ENXIO';
  await recoverCluster(await plan(partition, 'a'));
  t.ok((await partition.lead('a')).namespace.objects.buckets.get('photos'));
});

t.test('a replica is not deleted on the word of a registry that was rolled back', long, async (t) => {
  const partition = await rolledBack(t);
  const { folders, definition } = partition.on('a');
  const remove = (): Promise<boolean> => deletePartitionReplica(partition.on('a'), async () => true);
  await t.rejects(remove(), ROLLED_BACK);
  await rm(`${poolPaths(folders, definition.name).working}/${definition.poolId}/seen`);
  await t.rejects(remove(), /ahead of the log/, 'nor after a power cut has taken what the node had seen');
  t.ok(await hasPartitionReplica(folders, definition));
});
