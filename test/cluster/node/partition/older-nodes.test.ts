/** A partition gains no feature that would lock a node out. */
import t from 'tap';
import { systemClock, systemRandom } from '../../../../src/base/async/clock.js';
import { newUuid } from '../../../../src/base/data/ids.js';
import { changeConfig, createConfig, registerNode } from '../../../../src/cluster/registry/changes.js';
import { nodesWithout, rememberFeatures } from '../../../../src/cluster/registry/node-features.js';
import { NodeSession } from '../../../../src/cluster/registry/node-session.js';
import { readRegistry } from '../../../../src/cluster/registry/registry.js';
import { OPTIONAL_FEATURES } from '../../../../src/data/disk/identity/features.js';
import { planClusterRecovery, recoverCluster } from '../../../../src/cluster/node/partition/recover-cluster.js';
import { surveyPartition } from '../../../../src/cluster/node/partition/survey-stores.js';
import { lacksEtcd, TestEtcd } from '../../../support/cluster/etcd.js';
import { putObject, storeAddress, TestPartition } from '../../../support/cluster/partition.js';

const skip = lacksEtcd();
const etcd = skip === false ? await TestEtcd.start(t) : (undefined as never);

t.test('a stopped node counts with the release that it last ran', { skip }, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  const { kv, name, stores } = partition;
  await createConfig(kv, { name, partitions: 1, leaseSeconds: 60, encrypted: false }, systemRandom);
  await registerNode(kv, 'h1', { id: newUuid(systemRandom), host: '127.0.0.1', port: 1, features: ['s3'] });
  const pool = await partition.lead('a');
  const gain = (feature: 'outbox'): Promise<void> =>
    pool.namespace.objects.changes.first(feature, async () => undefined);
  await putObject(pool, 'key', Buffer.from('The node knows S3.'));
  await t.rejects(gain('outbox'), { code: 'EBUSY', message: /"outbox": h1 \(stopped\)/ });
  await t.rejects(pool.secrets.seal('secret'), /"sealed-secrets": h1/);
  const { superblocks } = await surveyPartition(stores.connect, [partition.store(1).address]);
  t.notMatch(superblocks.flatMap(({ features }) => features).join(), /outbox|sealed/);
  const session = await NodeSession.begin(kv, systemClock, 'h1', 60);
  await session.announce({ pid: 1, version: '', endpoint: null, upToDate: [], features: [...OPTIONAL_FEATURES] });
  await rememberFeatures(kv, await readRegistry(kv), 'h1');
  await session.close();
  t.same(nodesWithout(await readRegistry(kv), 'outbox'), []);
  await gain('outbox');
});

t.test('after the loss of etcd, older nodes have a day to join again', { skip }, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  const { kv, name, stores, log } = partition;
  await createConfig(kv, { name, partitions: 1, leaseSeconds: 60, encrypted: false }, systemRandom);
  await registerNode(kv, 'h1', { id: newUuid(systemRandom), host: '127.0.0.1', port: 1, features: ['s3'] });
  await (await partition.lead('a')).close();
  await kv.transact([], [{ delete: 'a', end: 'z' }]);
  const options = { name, kv, log, connect: stores.connect, progress: () => undefined, unlock: async () => undefined };
  await recoverCluster(
    await planClusterRecovery({ ...options, folders: partition.folders('a'), disks: [storeAddress('disk-3')] }),
  );
  const { secrets, namespace } = await partition.lead('a');
  const seals = async (): Promise<boolean> => (await secrets.sealer())('secret') !== 'secret';
  t.notOk(await seals());
  await t.resolves(
    namespace.objects.changes.first('lost-data', async () => undefined),
    'the operator need not wait',
  );
  await changeConfig(
    (operations) => kv.transact([], operations),
    { nodesLostSeconds: systemClock.now().seconds - 86_400 },
    [],
  );
  t.ok(await seals());
});
