/**
 * Upgrades etcd under a cluster. OSTRAKA_NEWER_ETCDS lists the directories of later releases in order, as PATH does.
 */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import t from 'tap';
import type { ClusterReport } from '../../../src/admin/monitoring/api/cluster-report.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { HostCluster } from '../../support/cluster/rig/host-cluster.js';
import { Machines } from '../../support/cluster/rig/machines.js';

const HOSTS = ['h1', 'h2', 'h3'];
const NEWER = process.env.OSTRAKA_NEWER_ETCDS?.split(':') ?? [];
const lacksNewer = NEWER.length === 0 && 'OSTRAKA_NEWER_ETCDS is not set';

t.test(
  'each release follows the last',
  { skip: lacksNewer || lacksOwnNetwork || lacksEtcd(), timeout: 3_000_000, bail: true },
  async (t) => {
    const machines = await Machines.create(t, 4);
    const cluster = new HostCluster(machines);
    await cluster.setUp(HOSTS);
    for (const [round, directory] of NEWER.entries()) {
      const { stdout } = await machines.run('h1', `${directory}/etcd --version`);
      for (const host of HOSTS) {
        await cluster.run(host, 'cluster stop big');
        cluster.variables.set(host, `PATH=${directory}:$PATH`);
        await cluster.start(host);
        await cluster.healthy();
        await cluster.write(`${round}-${host}`, 400_000);
      }
      const { etcd } = await cluster.json<ClusterReport>('cluster status big');
      t.same(
        etcd.map(({ version }) => stdout.includes(`Version: ${version}`)),
        [true, true, true],
        directory,
      );
    }
    t.match((await cluster.join('h4', '', true)).stderr, /takes no member of an older release/);
    t.equal((await cluster.healthy()).hosts?.length, 3, 'it was not enlisted');
    cluster.variables.set('h4', `PATH=${NEWER.at(-1)}:$PATH`);
    await cluster.cutPower('h1');
    await cluster.join('h4', '--replace h1');
    await cluster.cutPower('h2');
    t.same(await cluster.losses(), []);
  },
);
