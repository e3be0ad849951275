/** The increments of a partition's checkpoint, with real etcd and stores in memory. */
import { randomBytes } from 'node:crypto';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemRandom } from '../../../../src/base/async/clock.js';
import { newUuid } from '../../../../src/base/data/ids.js';
import { ALIVE_PREFIX, NODES_PREFIX } from '../../../../src/cluster/api/keys.js';
import { checkpointPosition } from '../../../../src/cluster/log/checkpoint-record.js';
import { checkpointsKey, runKey } from '../../../../src/cluster/log/layout.js';
import { createConfig } from '../../../../src/cluster/registry/changes.js';
import { encodeRegistryRecord } from '../../../../src/cluster/registry/records.js';
import { OPTIONAL_FEATURES } from '../../../../src/data/disk/identity/features.js';
import {
  planClusterRecovery,
  recoverCluster,
  type PartitionPlan,
} from '../../../../src/cluster/node/partition/recover-cluster.js';
import { surveyPartition } from '../../../../src/cluster/node/partition/survey-stores.js';
import type { Pool } from '../../../../src/pool/pool.js';
import { lacksEtcd, TestEtcd } from '../../../support/cluster/etcd.js';
import {
  getObject,
  putObject,
  runJob,
  storeAddress,
  TestPartition,
  until,
} from '../../../support/cluster/partition.js';
import { sleep } from '../../../support/pool.js';
import { longOnly } from '../../../support/tier.js';

const skip = lacksEtcd();
const long = { skip: skip || longOnly };
const etcd = skip === false ? await TestEtcd.start(t) : (undefined as never);
const CLEAN = { total: 0, metadata: { damaged: 0, unverified: 0 } };

/** Each object gets a run, and holds its key. */
async function putEach(pool: Pool, prefix: string, count: number): Promise<void> {
  for (let number = 0; number < count; number++) {
    await putObject(pool, `${prefix}-${number}`, Buffer.from(`${prefix}-${number}`));
    await pool.log.external?.renewCheckpoint();
  }
}

async function leadWithIncrements(partition: TestPartition): Promise<Pool> {
  const pool = await partition.lead('a');
  await until('there is an increment', () =>
    putEach(pool, 'first', 1).then(async () => (await partition.checkpoint()).incremental),
  );
  return pool;
}

function plan(partition: TestPartition): Promise<PartitionPlan[]> {
  const { name, kv, log, keys, stores } = partition;
  const options = { name, kv, log, connect: stores.connect, progress: () => undefined, unlock: async () => keys };
  return planClusterRecovery({ ...options, folders: partition.folders('new'), disks: [storeAddress('disk-3')] });
}

t.test('changes reach the stores by themselves, and serve a returning follower and a recovery', { skip }, async (t) => {
  const partition = await TestPartition.create(t, etcd, { encrypted: true });
  const pool = await leadWithIncrements(partition);
  const [full] = (await partition.checkpoint()).runs;
  const follow = async (): Promise<void> => {
    const follower = await partition.follow('b');
    await until('the follower has the log', () => follower.caughtUp).finally(() => follower.stop());
  };
  await follow();
  await putEach(pool, 'secret', 40);
  await putObject(pool, 'last', Buffer.from('last'));
  const { position } = pool.log.head;
  await until(
    'the stores have the last change',
    async () => checkpointPosition(await partition.checkpoint()) >= position,
  );
  await until('the merged runs are deleted', () => partition.store(1).keys('checkpoints/').length < 40);
  t.match((await partition.checkpoint()).runs, [{ name: full?.name }, { level: 1 }], 'the index was not written again');
  t.notOk([...partition.store(1).objects.values()].some((value) => value.includes('secret-')));
  partition.logged.length = 0;
  await follow();
  t.match(partition.logged.join(), /applied \d+ increments/);
  t.notMatch(partition.logged.join(), /restored/);
  await pool.close();

  await partition.kv.transact([], [{ delete: 'a', end: 'z' }]);
  partition.store(1).fault = () => 'ENOTCONN';
  const plans = await plan(partition);
  t.match(plans, [{ source: { kind: 'checkpoint', damaged: { length: 0 } } }]);
  await recoverCluster(plans);
  partition.store(1).fault = () => undefined;
  const next = await partition.lead('b');
  for (const key of ['secret-0', 'secret-39', 'last']) t.equal(String(await getObject(next, key)), key);
  t.match(await runJob(next, 'check'), CLEAN);
});

t.test('increments begin only when every node runs a release that reads them', long, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  const { kv, name, stores } = partition;
  await createConfig(kv, { name, partitions: 1, leaseSeconds: 6, encrypted: false }, systemRandom);
  const put = (key: string, record: object): Promise<unknown> =>
    kv.transact([], [{ put: key, value: encodeRegistryRecord(record) }]);
  await put(`${NODES_PREFIX}other`, { id: newUuid(systemRandom), host: '127.0.0.1', port: 1 });
  const pool = await partition.lead('a');
  const form = async (): Promise<string> => {
    await sleep(2500);
    await putEach(pool, 'key', 2);
    const record = JSON.parse(
      String((await kv.transact([], [{ get: checkpointsKey(0) }])).values[0]?.[0]?.value),
    ) as object;
    const { superblocks } = await surveyPartition(stores.connect, [partition.store(1).address]);
    return [
      ...Object.keys(record),
      superblocks.every(({ features }) => features?.includes('incremental-checkpoints')),
    ].join();
  };
  t.equal(await form(), 'base,newest,false', 'a node is stopped');
  const node = { pid: 1, version: '0.2.0', endpoint: null, upToDate: [] };
  await put(`${ALIVE_PREFIX}other`, node);
  t.equal(await form(), 'base,newest,false', 'a node has an earlier release');
  await put(`${ALIVE_PREFIX}other`, { ...node, features: OPTIONAL_FEATURES });
  await until('increments have begun', async () => (await form()) === 'trimmed,lastAdded,true');
  await pool.close();
  t.equal(String(await getObject(await partition.lead('b'), 'key-1')), 'key-1');
});

t.test('a new leader replaces the runs that stores or etcd have lost', long, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  let pool = await leadWithIncrements(partition);
  for (const losers of [[1], [1, 2], []]) {
    await putEach(pool, 'key', 7);
    await pool.close();
    const [full, lost] = (await partition.checkpoint()).runs;
    for (const store of losers.map((number) => partition.store(number))) {
      for (const key of store.keys(`checkpoints/${lost?.name}`)) store.objects.delete(key);
    }
    if (losers.length === 0) await partition.kv.transact([], [{ delete: runKey(0, lost?.point.position ?? 0) }]);
    pool = await partition.lead('a');
    const replaced = losers.length === 1 ? lost : full;
    await until('it is replaced', async () =>
      (await partition.checkpoint()).runs.every(({ name }) => name !== replaced?.name),
    );
    t.equal(
      (await partition.checkpoint()).runs[0]?.name === full?.name,
      losers.length === 1,
      'a remaining copy spares the full run',
    );
    t.match(await runJob(pool, 'check'), CLEAN);
    await until('no trouble is reported', () => pool.log.external?.trouble === undefined);
  }
});

t.test('increments continue while a merge hangs, and a recovery stops before a damaged one', long, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  const pool = await leadWithIncrements(partition);
  let resume = (): void => undefined;
  let waiting = 0;
  const hang = new Promise<void>((resolve) => (resume = resolve));
  for (const store of partition.stores.all.values()) {
    store.fault = ({ kind, key }) => {
      if (kind !== 'read' || !key.startsWith('checkpoints/')) return undefined;
      waiting++;
      return hang;
    };
  }
  await putEach(pool, 'early', 40);
  await until('the merge has begun', () => waiting > 0);
  await putEach(pool, 'late', 1);
  const { name } = must((await partition.checkpoint()).runs.at(-1), 'it was taken');
  await putEach(pool, 'later', 1);
  resume();
  for (const store of partition.stores.all.values()) {
    if (store.objects.has(`checkpoints/${name}/000000`)) {
      store.objects.set(`checkpoints/${name}/000000`, randomBytes(100));
    }
  }
  t.match(await runJob(pool, 'check'), { metadata: { damaged: 2 } });
  await pool.close();
  await partition.kv.transact([], [{ delete: 'a', end: 'z' }]);
  const plans = await plan(partition);
  t.match(plans, [
    { source: { damaged: [/cannot be read/, /continues one that no store has/], missed: { epoch: 1 } } },
  ]);
  await recoverCluster(plans);
  const next = await partition.lead('b');
  t.same([String(await getObject(next, 'early-39')), await getObject(next, 'later-0')], ['early-39', undefined]);
});

t.test('a recovery applies increments to an old replica although an earlier run is lost', { skip }, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  const pool = await leadWithIncrements(partition);
  await putObject(pool, 'followed', Buffer.from('followed'));
  await pool.index.durable();
  const follower = await partition.follow('new');
  await until('the follower has the log', () => follower.caughtUp).finally(() => follower.stop());
  await putEach(pool, 'later', 3);
  await pool.close();
  const { runs } = await partition.checkpoint();
  const increments = runs.slice(1).map(({ name }) => name);
  for (const store of partition.stores.all.values()) {
    for (const key of store.keys('checkpoints/')) {
      if (!increments.some((name) => key.includes(name))) store.objects.delete(key);
    }
  }
  await partition.kv.transact([], [{ delete: 'a', end: 'z' }]);
  const plans = await plan(partition);
  t.match(plans, [{ source: { kind: 'replica', point: { position: runs.at(-1)?.point.position } } }]);
  await recoverCluster(plans);
  const next = await partition.lead('b');
  for (const key of ['first-0', 'followed', 'later-2']) t.equal(String(await getObject(next, key)), key);
  t.match(await runJob(next, 'check'), CLEAN);
});

t.test('a store is not called verified if its runs are replaced before they are read', { skip }, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  const { log } = await partition.lead('a');
  const store = partition.store(1);
  await log.external?.checkpoint();
  store.fault = ({ kind, key }) =>
    kind === 'read' && key.startsWith('checkpoints/')
      ? log.external?.checkpoint().then(() => store.objects.delete(key))
      : undefined;
  const parts = await log.audit({ repair: false, logs: true, pause: () => Promise.resolve() });
  t.same(
    [1, 2].map((number) => parts.find(({ disk }) => disk === number)?.state),
    ['unverified', 'verified'],
  );
});

t.test('runs that cannot get their copies take turns', long, async (t) => {
  const partition = await TestPartition.create(t, etcd, { zones: ['a', 'a', 'b', 'b', 'c', 'c'] });
  const pool = await leadWithIncrements(partition);
  for (const number of [3, 4, 5, 6]) {
    partition.store(number).fault = ({ kind, key }) =>
      kind === 'create' && key.startsWith('checkpoints/') ? 'ENOSPC' : undefined;
  }
  await putEach(pool, 'key', 2);
  const names = (await partition.checkpoint()).runs.slice(-2).map(({ name }) => name);
  await until('each was copied again', async () =>
    (await partition.checkpoint()).runs.every(({ name }) => !names.includes(name)),
  );
  t.match(pool.log.external?.trouble?.message, /has not taken its copy/);
});
