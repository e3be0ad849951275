/**
 * Tests that the reports on a whole cluster name all that the registry shows to be wrong (I8). Its leader is always
 * healthy.
 */
import type { Buffer } from 'node:buffer';
import { Duplex } from 'node:stream';
import t from 'tap';
import type { StatusReport } from '../../../../src/admin/monitoring/api/status-report.js';
import { clusterConditions } from '../../../../src/admin/monitoring/events/conditions.js';
import { systemClock, systemRandom } from '../../../../src/base/async/clock.js';
import { newUuid } from '../../../../src/base/data/ids.js';
import { sumClusterSpace } from '../../../../src/cluster/node/whole/cluster-status.js';
import { createConfig, registerNode } from '../../../../src/cluster/registry/changes.js';
import { NodeSession } from '../../../../src/cluster/registry/node-session.js';
import { problemsOfCluster, zonesOfServices } from '../../../../src/cluster/registry/problems.js';
import { watchCluster } from '../../../../src/cluster/registry/watch-cluster.js';
import { clusterProblems, missingText } from '../../../../src/admin/monitoring/api/cluster-text.js';
import { WholeClusterService } from '../../../../src/cluster/node/whole/whole-cluster.js';
import { lacksEtcd, TestEtcd } from '../../../support/cluster/etcd.js';

const ALIVE = { pid: 1, version: '1', endpoint: null, upToDate: [0] };

async function healthyLeader(): Promise<Duplex> {
  return new Duplex({
    read: () => undefined,
    write(requests: Buffer, _, done) {
      this.push('{"ok":{"health":"good","problems":[]}}\n'.repeat(String(requests).split('\n').length - 1));
      done();
    },
  });
}

t.test('a missing leader, a lagging replica and a full node are named', { skip: lacksEtcd() }, async (t) => {
  const kv = await (await TestEtcd.start(t)).connect('big');
  await createConfig(kv, { name: 'big', partitions: 1, leaseSeconds: 300, encrypted: false }, systemRandom);
  const view = await watchCluster(kv, systemClock);
  t.teardown(() => view.close());
  const whole = new WholeClusterService({
    kv,
    view,
    peers: { view, clock: systemClock, attempt: healthyLeader },
  } as never);
  t.match((await whole.receivers()).missing.map(missingText), [/^Partition 0 .* no leader/]);

  const join = async (name: string, port: number): Promise<NodeSession> => {
    await registerNode(kv, name, { id: newUuid(systemRandom), host: '127.0.0.1', port });
    const session = await NodeSession.begin(kv, systemClock, name, 300);
    await session.announce(ALIVE);
    return session;
  };
  const status = async (): Promise<string[]> => {
    await view.refresh();
    const report = await whole.status();
    return [report.health, ...clusterProblems(report)];
  };
  const a = await join('a', 1);
  const b = await join('b', 2);
  await a.publish(0, (await a.campaign(0)) as number, 77);
  t.same(await status(), ['good']);
  await b.announce({ ...ALIVE, upToDate: [] });
  t.same(await status(), ['degraded', 'big: The replica on node "b" is behind.']);
  await b.announce({ ...ALIVE, full: true });
  t.same(await status(), ['degraded', 'The system disk of node "b" is full or read-only.']);
  for (const session of [a, b]) await session.close();
});

t.test('space is counted once, and is unknown with a store of unknown size', async (t) => {
  const partition = {
    used_bytes: 10,
    usable_bytes: 100,
    free_bytes: 55,
    space: { free_bytes: 50, reclaimable_bytes: 5 },
  } as StatusReport;
  t.same(sumClusterSpace([partition, partition], true), { used_bytes: 20, usable_bytes: 100, free_bytes: 60 });
  t.same(sumClusterSpace([partition, partition], false), { used_bytes: 20, usable_bytes: 200, free_bytes: 110 });
  t.same(sumClusterSpace([{ ...partition, space_unknown: true }], false), {
    used_bytes: 10,
    usable_bytes: null,
    free_bytes: null,
  });
});

t.test('a member of etcd that hangs is an alert, and lowers the zones that may fail', async (t) => {
  const machinesIn = (zones: string, hung = -1) => {
    const hosts = [...zones].map((zone, at) => ({
      name: `h${at}`,
      zone,
      etcd: `https://h${at}`,
      online: true,
      problems: [],
    }));
    const etcd = hosts.map((host, at) => ({
      url: host.etcd,
      online: at !== hung,
      error: at === hung ? 'no answer' : null,
      alarms: [],
    }));
    const nodes = new Map(hosts.map((host) => [host.name, host]));
    return [
      { nodes, alive: nodes, config: { name: 'big', partitions: 0 } } as never,
      { hosts, etcd } as never,
    ] as const;
  };
  t.equal(zonesOfServices(...machinesIn('aabbc')), 1);
  t.equal(zonesOfServices(...machinesIn('aab')), 0);
  t.equal(zonesOfServices(...machinesIn('aabbc', 4)), 0);
  const problems = problemsOfCluster(...machinesIn('abc', 1));
  const conditions = clusterConditions({ problems, partitions: [], reports: true });
  t.match([...conditions.values()], [{ kind: 'cluster-problem', message: /h1 does not answer/ }]);
});
