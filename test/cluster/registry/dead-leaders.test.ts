/** A follower ends a leader's lease early only if the leader has missed renewals and its port is closed. */
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import t from 'tap';
import { systemClock, systemRandom } from '../../../src/base/async/clock.js';
import { newUuid } from '../../../src/base/data/ids.js';
import { createConfig, registerNode } from '../../../src/cluster/registry/changes.js';
import { endDeadLeaders } from '../../../src/cluster/registry/dead-leaders.js';
import { NodeSession } from '../../../src/cluster/registry/node-session.js';
import { readRegistry } from '../../../src/cluster/registry/registry.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';

const LEASE_SECONDS = 300;

t.test('both signs are needed', { skip: lacksEtcd() }, async (t) => {
  const etcd = await TestEtcd.start(t, { auth: true });
  for (const isOverdue of [false, true])
    for (const isClosed of [false, true]) {
      const name = `overdue-${isOverdue}-closed-${isClosed}`;
      const kv = await etcd.connect(name);
      await createConfig(kv, { name, partitions: 1, leaseSeconds: LEASE_SECONDS, encrypted: false }, systemRandom);
      const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
      await once(server, 'listening');
      await registerNode(kv, 'leader', { id: newUuid(systemRandom), host: '127.0.0.1', port: (server.address() as AddressInfo).port });
      if (isClosed) await once(server.close(), 'close');
      const leader = await NodeSession.begin(kv, systemClock, 'leader', isOverdue ? LEASE_SECONDS / 2 : LEASE_SECONDS);
      const follower = await NodeSession.begin(kv, systemClock, 'follower', LEASE_SECONDS);
      for (const each of [leader, follower]) await each.announce({ pid: 1, version: '', endpoint: null, upToDate: [0] });
      await leader.campaign(0);
      await endDeadLeaders({ kv, view: { registry: await readRegistry(kv) }, self: 'follower', clock: systemClock, log: () => undefined });
      t.equal((await readRegistry(kv)).leaders.has(0), !(isOverdue && isClosed), name);
      server.close();
      await Promise.all([leader.close(), follower.close()]);
    }
});
