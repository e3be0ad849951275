/**
 * The creation of a further partition, with real etcd and stores in memory: refusals, crashes, and what a recovery
 * finds.
 */
import t from 'tap';
import { systemRandom } from '../../../../src/base/async/clock.js';
import { newUuid } from '../../../../src/base/data/ids.js';
import { OperatingError } from '../../../../src/base/errors.js';
import { leaderKey } from '../../../../src/cluster/api/keys.js';
import { guarded } from '../../../../src/cluster/log/guarded-stores.js';
import { changeConfig, createConfig, registerNode, removeNode } from '../../../../src/cluster/registry/changes.js';
import { readRegistry } from '../../../../src/cluster/registry/registry.js';
import { addPartition, type AddedPartition } from '../../../../src/cluster/node/growth/add-partition.js';
import { planClusterRecovery, recoverCluster } from '../../../../src/cluster/node/partition/recover-cluster.js';
import { recoverPartition } from '../../../../src/cluster/node/partition/recover-partition.js';
import { lacksEtcd, TestEtcd } from '../../../support/cluster/etcd.js';
import { intercepted, storeAddress, TestPartition } from '../../../support/cluster/partition.js';
import type { Teardown } from '../../../support/pool.js';
import { byTier, longOnly } from '../../../support/tier.js';

const skip = lacksEtcd();
const etcd = skip === false ? await TestEtcd.start(t) : (undefined as never);

async function clusterOfOne(t: Teardown) {
  const first = await TestPartition.create(t, etcd, { encrypted: true });
  const { kv, name, keys, stores, log } = first;
  await createConfig(kv, { name, partitions: 1, leaseSeconds: 60, encrypted: true }, systemRandom);
  const recovery = { name, log, connect: stores.connect, progress: () => undefined, unlock: async () => keys };
  return {
    first,
    kv,
    stores,
    empty: await etcd.connect(`${name}-empty`),
    add: (more: Partial<AddedPartition> = {}) =>
      addPartition({ kv, partition: 1, clusterKeys: keys, connect: stores.connect, ...more }),
    count: async () => (await readRegistry(kv)).config.partitions,
    plan: (into = kv) =>
      planClusterRecovery({ ...recovery, kv: into, folders: first.folders('new'), disks: [storeAddress('disk-3')] }),
  };
}

t.test('only one of two commands succeeds, and none takes a partition that was published', { skip }, async (t) => {
  const { kv, add, count, plan } = await clusterOfOne(t);
  await registerNode(kv, 'h1', { id: newUuid(systemRandom), host: '127.0.0.1', port: 1 });
  const before = await readRegistry(kv);
  t.same((await Promise.allSettled([add(), add()])).map(({ status }) => status).sort(), ['fulfilled', 'rejected']);
  await removeNode(kv, before, 'h1', systemRandom);
  t.equal(await count(), 2, 'a node that leaves at the same time does not undo it');
  await t.rejects(plan(), { code: 'EALREADY' });
  await changeConfig((operations) => kv.transact([], operations), { partitions: 1 }, []);
  await t.rejects(add(), /holds a partition that etcd does not know/);
  t.match(await plan(), [{ rolledBack: true }, { rolledBack: true }]);
});

t.test('a command that has lost its lease publishes nothing', { skip }, async (t) => {
  const { kv, stores, add, count } = await clusterOfOne(t);
  const depose = async (call: string): Promise<void> =>
    void (call === 'create' && (await kv.transact([], [{ delete: leaderKey(1) }])));
  await t.rejects(add({ connect: async (address) => guarded(await stores.connect(address), depose) }));
  t.equal(await count(), 1);
});

t.test(
  'it can be repeated after a crash at any write, and a recovery finds only what was published',
  { skip },
  async (t) => {
    for (let crashAt = 3, crashed = true; crashed; crashAt += byTier(23, 1)) {
      const { kv, stores, empty, add, count, plan } = await clusterOfOne(t);
      let writes = 0;
      const step = async (isWrite: boolean): Promise<void> => {
        writes += Number(isWrite);
        if (writes >= crashAt) throw new OperatingError('EACCES', 'the command was killed');
      };
      const connect: AddedPartition['connect'] = async (address) =>
        guarded(await stores.connect(address), (call) => step(call !== 'read'));
      await add({ kv: intercepted(kv, step), connect }).catch(String);
      crashed = writes >= crashAt;
      if (!crashed) t.equal((await recoverCluster(await plan(empty))).partitions.length, 2);
      if ((await count()) === 2) continue;
      t.equal((await plan(empty)).length, 1, `after a crash at write ${crashAt}`);
      await add();
      t.same([await count(), (await plan(empty)).length], [2, 2]);
    }
  },
);

t.test(
  'a recovery does not take a partition with files for a new one, which would replace its settings',
  { skip: skip || longOnly },
  async (t) => {
    for (const hasFiles of [false, true]) {
      const { first, empty, plan } = await clusterOfOne(t);
      const pool = await first.lead('a');
      if (hasFiles) await pool.namespace.mkdir(1, 'files', 0o755, { uid: 0, gid: 0, pid: 1 });
      await pool.log.external?.checkpoint();
      await pool.close();
      for (const { recovery, source } of await plan(empty)) {
        t.equal((await recoverPartition(recovery, source)).isEmpty, !hasFiles);
      }
    }
  },
);
