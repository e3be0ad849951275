/** A partition gains no feature that would lock a node out. */
import t from 'tap';
import { systemClock, systemRandom } from '../../../src/base/async/clock.js';
import { newUuid } from '../../../src/base/data/ids.js';
import { createConfig, registerNode } from '../../../src/cluster/registry/changes.js';
import { rememberFeatures } from '../../../src/cluster/registry/node-features.js';
import { NodeSession } from '../../../src/cluster/registry/node-session.js';
import { readRegistry } from '../../../src/cluster/registry/registry.js';
import { OPTIONAL_FEATURES } from '../../../src/disk/identity/features.js';
import { surveyPartition } from '../../../src/node/partition/survey-stores.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { putObject, TestPartition } from '../../support/cluster/partition.js';

const skip = lacksEtcd();
const etcd = skip === false ? await TestEtcd.start(t) : (undefined as never);

t.test('a stopped node counts with the release that it last ran', { skip }, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  const { kv, name, stores } = partition;
  await createConfig(kv, { name, partitions: 1, leaseSeconds: 60, encrypted: false }, systemRandom);
  await registerNode(kv, 'h1', { id: newUuid(systemRandom), host: '127.0.0.1', port: 1 });
  const runAndStop = async (recorder: string, features?: string[]): Promise<void> => {
    const session = await NodeSession.begin(kv, systemClock, 'h1', 60);
    await session.announce({ pid: 1, version: '', endpoint: null, upToDate: [], features });
    await rememberFeatures(kv, await readRegistry(kv), recorder);
    await session.close();
  };
  const pool = await partition.lead('a');
  const gain = (feature: 'outbox' | 'replicas'): Promise<void> => pool.namespace.objects.changes.first(feature, async () => undefined);
  await putObject(pool, 'key', Buffer.from('Release 0.2.0 knows S3.'));
  await t.rejects(gain('outbox'), { code: 'EBUSY', message: /"outbox": h1 \(stopped\)/ });
  await t.rejects(pool.secrets.seal('secret'), /"sealed-secrets": h1/);
  const { superblocks } = await surveyPartition(stores.connect, [partition.store(1).address]);
  t.notMatch(superblocks.flatMap(({ features }) => features).join(), /outbox|sealed/);
  await runAndStop('h1', [...OPTIONAL_FEATURES]);
  await gain('outbox');
  await runAndStop('h2');
  await t.rejects(gain('replicas'), /h1/, 'it has gone back to release 0.2.0');
});
