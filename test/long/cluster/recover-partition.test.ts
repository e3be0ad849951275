/** The recovery of a partition from its checkpoints, with real etcd and stores in memory. */
import t from 'tap';
import { randomBytes } from 'node:crypto';
import { must } from '../../../src/base/assert.js';
import { findRegistry } from '../../../src/cluster/registry/registry.js';
import type { PoolCheckResult } from '../../../src/pool/jobs/check-job.js';
import {
  planClusterRecovery,
  recoverCluster,
  type PartitionPlan,
} from '../../../src/cluster/node/partition/recover-cluster.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { getObject, putObject, runJob, storeAddress, TestPartition, until } from '../../support/cluster/partition.js';

const skip = lacksEtcd();
const etcd = skip === false ? await TestEtcd.start(t) : (undefined as never);
const large = randomBytes(2_000_000);
const quiet = (): void => undefined;

/** Stores two objects and a checkpoint, then deletes one and stores a third, and empties etcd. */
async function lose(partition: TestPartition): Promise<void> {
  const pool = await partition.lead('a');
  const { objects } = pool.namespace;
  await objects.accounts.addKey(
    { name: 'ann', uid: 1, gid: 1, policies: [], groups: [], disabled: false },
    { id: 'KEY', secret: 'secret' },
  );
  for (const key of ['kept', 'freed']) await putObject(pool, key, large);
  await until('the first checkpoint is taken', async () => (await partition.checkpoint()).runs.length > 0);
  await pool.log.external?.checkpoint();
  // No later checkpoint may succeed, however slow the machine is.
  for (const number of [1, 2, 3]) {
    partition.store(number).fault = ({ kind, key }) =>
      kind === 'create' && key.startsWith('checkpoints/') ? 'EIO' : undefined;
  }
  const records = (): number => partition.store(1).keys('segments/').length;
  const before = records();
  await objects.delete(must(objects.buckets.get('photos'), 'it exists'), 'freed');
  await until('the object is freed', () => records() < before);
  await putObject(pool, 'newer', large);
  await pool.close();
  for (const number of [1, 2, 3]) partition.store(number).fault = () => undefined;
  await partition.kv.transact([], [{ delete: 'a', end: 'z' }]);
}

function plan(partition: TestPartition, node: string): Promise<PartitionPlan[]> {
  const { name, kv, log, keys, stores } = partition;
  const options = { name, kv, log, connect: stores.connect, progress: quiet, unlock: async () => keys };
  return planClusterRecovery({ ...options, folders: partition.folders(node), disks: [storeAddress('disk-3')] });
}

t.test('the newest checkpoint is restored with a store missing, and the losses are named', { skip }, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  await lose(partition);
  partition.store(1).fault = () => 'ENOTCONN';
  const plans = await plan(partition, 'b');
  t.match(plans, [{ source: { kind: 'checkpoint' }, recovery: { found: { missing: { length: 1 } } } }]);
  t.match(await recoverCluster(plans), {
    partitions: [{ lostFiles: ['photos/freed'], unknownBlobs: 1, buckets: ['photos'] }],
  });
  t.match((await findRegistry(partition.kv))?.config, { partitions: 1, leaseSeconds: 6, encrypted: false });
  partition.store(1).fault = () => undefined;
  const pool = await partition.lead('a');
  t.ok(pool.log.epoch > 4096);
  t.equal(pool.namespace.objects.accounts.accessKey('KEY')?.secret, 'secret', 'the shares in the stores suffice');
  t.ok(pool.diskSet.members().every(({ disk }) => disk !== undefined));
  t.ok((await getObject(pool, 'kept'))?.equals(large));
  t.equal(await getObject(pool, 'newer'), undefined, 'a replica of the lost history is replaced');
  await t.rejects(getObject(pool, 'freed'), { code: 'EIO' });
  await t.rejects(plan(partition, 'b'), { code: 'EALREADY' });
});

t.test("a node's newer replica loses nothing, and an interrupted recovery is repeated", { skip }, async (t) => {
  const partition = await TestPartition.create(t, etcd, { encrypted: true });
  await lose(partition);
  const follower = await partition.follow('a');
  await until('the follower has noticed', () => follower.failure?.includes('no log') === true);
  await follower.stop();
  for (const number of [1, 2, 3]) {
    partition.store(number).fault = ({ kind, key }) =>
      kind === 'create' && key.startsWith('checkpoints/') ? 'EIO' : undefined;
  }
  await t.rejects(recoverCluster(await plan(partition, 'a')), /checkpoint needs/);
  t.equal(await findRegistry(partition.kv), undefined);
  await t.rejects(partition.lead('c'), /interrupted/);
  for (const number of [1, 2, 3]) partition.store(number).fault = () => undefined;
  const plans = await plan(partition, 'a');
  t.equal(plans[0]?.source.kind, 'replica');
  t.match(await recoverCluster(plans), { partitions: [{ lostBlobCount: 0, unknownBlobs: 0 }] });
  const pool = await partition.lead('b');
  t.ok((await getObject(pool, 'newer'))?.equals(large));
  t.match(await runJob<PoolCheckResult>(pool, 'check', { depth: 'frames' }), { total: 0 });
});

t.test('a recovery refuses to make up an index', { skip }, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  await lose(partition);
  for (const store of partition.stores.all.values()) {
    for (const key of store.keys('checkpoints/')) {
      if (key.endsWith('/000000')) store.objects.get(key)?.fill(0, 200, 210);
    }
  }
  await t.rejects(plan(partition, 'b'), /no usable checkpoint/);
});
