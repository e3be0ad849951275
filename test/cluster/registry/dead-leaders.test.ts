/** A follower ends a leader's lease early only if the leader has missed renewals and does not answer. */
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import t from 'tap';
import { systemClock, systemRandom, type Clock } from '../../../src/base/async/clock.js';
import { newUuid } from '../../../src/base/data/ids.js';
import { listenForPeers, type PeerListener } from '../../../src/cluster/peers/peer-listener.js';
import { createConfig, registerNode } from '../../../src/cluster/registry/changes.js';
import { endDeadLeaders, heartbeatMs, watchForDeadLeaders } from '../../../src/cluster/registry/dead-leaders.js';
import { NodeSession } from '../../../src/cluster/registry/node-session.js';
import { readRegistry, type ClusterRegistry } from '../../../src/cluster/registry/registry.js';
import { ManualClock } from '../../data/disk/manual-clock.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';

const LEASE_SECONDS = 300;

const LISTENER = {
  host: '127.0.0.1',
  port: 0,
  secret: Buffer.alloc(32),
  socketOf: () => undefined,
  clock: systemClock,
};
const fastClock: Clock = { ...systemClock, after: (ms, action) => systemClock.after(ms / 1000, action) };

/** Like the kernel for a stopped process, it accepts connections and never ends them. */
async function hungListener(): Promise<Pick<PeerListener, 'port' | 'close'>> {
  const sockets: Socket[] = [];
  const server = createServer({ allowHalfOpen: true }, (socket) => sockets.push(socket)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const close = async (): Promise<void> => {
    for (const socket of sockets) socket.destroy();
    await once(server.close(), 'close');
  };
  return { port: (server.address() as AddressInfo).port, close };
}

t.test('both signs are needed', { skip: lacksEtcd() }, async (t) => {
  const etcd = await TestEtcd.start(t, { auth: true });
  const log = (_: string, message: string): void => void t.fail(message);
  for (const isOverdue of [false, true]) {
    for (const port of ['answers', 'closed', 'hangs']) {
      const name = `overdue-${isOverdue}-${port}`;
      const kv = await etcd.connect(name);
      await createConfig(kv, { name, partitions: 1, leaseSeconds: LEASE_SECONDS, encrypted: false }, systemRandom);
      const listener = port === 'hangs' ? await hungListener() : await listenForPeers({ ...LISTENER, log });
      await registerNode(kv, 'leader', { id: newUuid(systemRandom), host: '127.0.0.1', port: listener.port });
      if (port === 'closed') await listener.close();
      const leader = await NodeSession.begin(kv, systemClock, 'leader', isOverdue ? LEASE_SECONDS / 2 : LEASE_SECONDS);
      const follower = await NodeSession.begin(kv, systemClock, 'follower', LEASE_SECONDS);
      for (const each of [leader, follower]) {
        await each.announce({ pid: 1, version: '', endpoint: null, upToDate: [0] });
      }
      await leader.campaign(0);
      const options = {
        kv,
        view: { registry: await readRegistry(kv) },
        self: 'follower',
        clock: port === 'hangs' ? fastClock : systemClock,
        log: () => undefined,
      };
      await endDeadLeaders({ ...options, silenceMs: () => 0 });
      t.ok((await readRegistry(kv)).leaders.has(0), 'a node whose heartbeats arrive is left alone');
      await endDeadLeaders(options);
      t.equal((await readRegistry(kv)).leaders.has(0), !isOverdue || port === 'answers', name);
      await listener.close();
      await Promise.all([leader.close(), follower.close()]);
    }
  }
});

t.test('a node may pause for a third of its lease, even just before a heartbeat', async (t) => {
  const listener = await hungListener();
  t.teardown(() => listener.close());
  const clock = new ManualClock();
  let isRevoked = false;
  const lease = { secondsLeft: async () => 3, revoke: async () => void (isRevoked = true) };
  const registry = {
    config: { leaseSeconds: 6 },
    nodes: new Map([['leader', { host: '127.0.0.1', port: listener.port }]]),
    alive: new Map(['leader', 'follower'].map((name) => [name, { lease: name, upToDate: [0] }])),
    leaders: new Map([[0, { node: 'leader' }]]),
  } as unknown as ClusterRegistry;
  const silenceMs = (): number => heartbeatMs(6) + clock.monotonicMs();
  const options = { kv: { leaseOf: () => lease }, view: { registry }, self: 'follower', log: () => undefined };
  t.teardown(watchForDeadLeaders({ ...options, clock, silenceMs }));
  await clock.advance(1990);
  t.notOk(isRevoked);
  await clock.advance(300);
  t.ok(isRevoked);
});
