/** The registry on a real etcd: who may join, who may lead, and what a watching node sees. */
import t from 'tap';
import { systemClock, systemRandom } from '../../../src/base/async/clock.js';
import { newUuid } from '../../../src/base/data/ids.js';
import { CONFIG_KEY } from '../../../src/cluster/api/keys.js';
import { createConfig, preferNode, registerNode, removeNode } from '../../../src/cluster/registry/changes.js';
import { NodeSession, resign } from '../../../src/cluster/registry/node-session.js';
import { encodeRegistryRecord } from '../../../src/cluster/registry/records.js';
import { readRegistry } from '../../../src/cluster/registry/registry.js';
import { watchCluster } from '../../../src/cluster/registry/watch-cluster.js';
import { until } from '../../support/pool.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';

const CONFIG = { name: 'big', partitions: 2, leaseSeconds: 300, encrypted: false };
const ALIVE = { pid: 1, version: '1', endpoint: null, upToDate: [] };
const record = (port: number) => ({ id: newUuid(systemRandom), host: '127.0.0.1', port });

t.test('the registry', { skip: lacksEtcd() }, async (t) => {
  const kv = await (await TestEtcd.start(t)).connect('big');
  await t.rejects(readRegistry(kv), { code: 'ENOENT' });
  await createConfig(kv, CONFIG, systemRandom);
  await t.rejects(createConfig(kv, CONFIG, systemRandom), { code: 'EEXIST' });
  const view = await watchCluster(kv, systemClock);
  t.teardown(() => view.close());
  const a = await NodeSession.begin(kv, systemClock, 'a', 300);
  const b = await NodeSession.begin(kv, systemClock, 'b', 300);

  await registerNode(kv, 'a', record(1));
  await t.rejects(registerNode(kv, 'b', record(1)), { message: /already advertises/ });
  await registerNode(kv, 'b', record(2));
  await a.announce(ALIVE);
  await t.rejects(registerNode(kv, 'a', record(3)), { message: /already running/ });
  await t.resolves(registerNode(kv, 'b', record(2)), 'a new machine takes the name of one that is down');

  const first = (await a.campaign(0)) as number;
  t.equal(await b.campaign(0), undefined, 'a partition has one leader');
  await view.refresh();
  t.equal(view.leaderOf(0), undefined, 'a leader gets no requests while it starts');
  await a.publish(0, first, 77);
  await until('the watch reports the leader', () => Promise.resolve(view.leaderOf(0)?.name === 'a'));

  await a.close();
  const second = (await b.campaign(0)) as number;
  t.ok(second > first, 'the key ends with the lease');
  await resign(kv, 0, first);
  await b.publish(0, first, 78);
  t.same(
    (await readRegistry(kv)).leaders.get(0),
    { node: 'b', pid: null, revision: second },
    'an old leadership changes nothing',
  );

  await b.announce(ALIVE);
  await b.publish(0, second, 78);
  await view.refresh();
  await removeNode(kv, await readRegistry(kv), 'b', systemRandom);
  await view.refresh();
  t.equal(view.leaderOf(0)?.port, 2, 'a removed leader can be reached until it has handed over');
  await b.close();
  await registerNode(kv, 'b', record(2));

  await preferNode(kv, 1, 'a');
  const { secret } = view;
  await removeNode(kv, await readRegistry(kv), 'a', systemRandom);
  await view.refresh();
  t.same([[...view.registry.nodes.keys()], view.registry.preferred.size], [['b'], 0]);
  t.notSame(view.secret, secret, 'a removed node no longer knows the secret');

  await kv.transact([], [{ put: CONFIG_KEY, value: encodeRegistryRecord({ ...view.registry.config, version: 3 }) }]);
  await t.rejects(readRegistry(kv), { code: 'ENOTSUP' });
});
