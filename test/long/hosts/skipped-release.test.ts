/** Upgrades the hosts of a cluster of release 0.4.0, which is too old to run beside this one. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import t from 'tap';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { HostCluster } from '../../support/cluster/rig/host-cluster.js';
import { Machines } from '../../support/cluster/rig/machines.js';
import { releasedProgram } from '../operations/release.js';

const HOSTS = ['h1', 'h2', 'h3'];
const { skip, program } = await releasedProgram(t, 'bf91a231', process.env.OSTRAKA_RELEASE_0_4);

t.test(
  'one host is told to stop all, after which the cluster starts with its data',
  { skip: skip || lacksOwnNetwork || lacksEtcd(), timeout: 1_500_000, bail: true },
  async (t) => {
    const cluster = new HostCluster(await Machines.create(t, HOSTS.length));
    for (const host of HOSTS) cluster.variables.set(host, `NODE_WORDS=${program}`);
    await cluster.setUp(HOSTS);
    await cluster.write('old', 400_000);

    cluster.variables.delete('h3');
    await cluster.run('h3', 'cluster stop big');
    t.match((await cluster.run('h3', 'restart big', true)).stderr, /Start it with: ostraka cluster start big/);
    const refused = await cluster.run('h3', 'cluster start big', true);
    t.match(refused.stderr, /a release before 0\.6\.0.*: h1, h2\b[^]*Stop all nodes/);

    cluster.variables.clear();
    for (const host of HOSTS) await cluster.run(host, 'cluster stop big');
    await cluster.start('h1', '--no-wait');
    await cluster.start('h2', '--no-wait');
    await cluster.start('h3');
    await cluster.healthy();
    t.same(await cluster.losses(), []);
  },
);
