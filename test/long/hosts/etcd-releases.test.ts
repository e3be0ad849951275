/**
 * Upgrades etcd under a cluster. OSTRAKA_NEWER_ETCDS lists the directories of later releases in order, as PATH does.
 */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import t, { type Test } from 'tap';
import type { ClusterReport } from '../../../src/admin/monitoring/api/cluster-report.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { HostCluster } from '../../support/cluster/rig/host-cluster.js';
import { Machines } from '../../support/cluster/rig/machines.js';
import { until } from '../../support/pool.js';

const HOSTS = ['h1', 'h2', 'h3'];
const NEWER = process.env.OSTRAKA_NEWER_ETCDS?.split(':') ?? [];
const lacksNewer = NEWER.length === 0 && 'OSTRAKA_NEWER_ETCDS is not set';

/** Starts a host with an etcd that it must refuse, and stops it again. */
async function refusalOf(cluster: HostCluster, host: string, variables: string) {
  await cluster.run(host, 'cluster stop big');
  const result = await cluster.machines.run(host, `${variables} ostraka cluster start big`, true);
  await cluster.run(host, 'cluster stop big');
  return result;
}

async function awaitSnapshots(machines: Machines) {
  const search = `grep -la '"Value":"3.6.0"' state/big.etcd/*/member/snap/*.snap | wc -l`;
  for (const host of HOSTS) {
    const hasTwo = async () => Number((await machines.run(host, search)).stdout) >= 2;
    await until(`${host} has two snapshots of 3.6`, hasTwo, 300_000);
  }
}

/** A host has lost its member's data, and starts with a release that cannot join the others yet. */
async function checkEarlyHost(t: Test, cluster: HostCluster, directory: string) {
  await cluster.run('h3', 'cluster stop big');
  await cluster.machines.run('h3', 'rm -r state/big.etcd');
  const { stderr } = await cluster.machines.run('h3', `PATH=${directory}:$PATH ostraka cluster start big`);
  t.match(stderr, /cannot become a member of etcd: .*cannot join members on 3\.6/);
  const status = () => cluster.machines.run('h1', 'ostraka status big', true);
  await until('status gives the reason', async () => /cannot join members/.test((await status()).stdout), 120_000);
  await cluster.run('h3', 'cluster stop big');
  await cluster.start('h3');
  await cluster.healthy();
}

t.test(
  'each release follows the last',
  { skip: lacksNewer || lacksOwnNetwork || lacksEtcd(), timeout: 3_000_000, bail: true },
  async (t) => {
    const machines = await Machines.create(t, 4);
    const cluster = new HostCluster(machines);
    await cluster.setUp(HOSTS);
    for (const [round, directory] of NEWER.entries()) {
      const { stdout } = await machines.run('h1', `${directory}/etcd --version`);
      if (stdout.includes('Version: 3.7.')) {
        await checkEarlyHost(t, cluster, directory);
        await awaitSnapshots(machines);
        cluster.variables.set('h4', `PATH=${directory}:$PATH`);
        t.match((await cluster.join('h4', '', true)).stderr, /cannot join members on 3\.6/);
        cluster.variables.delete('h4');
      }
      const next = NEWER[round + 1];
      for (const host of HOSTS) {
        if (host === 'h2' && next !== undefined) {
          t.match(await refusalOf(cluster, 'h1', `PATH=${next}:$PATH`), { code: 1, stderr: /must first run/ });
          await cluster.start('h1');
          await cluster.healthy();
        }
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
    if (NEWER.length > 1) {
      t.match(await refusalOf(cluster, 'h1', ''), { code: 1, stderr: /cannot use the data of/ });
      await machines.run('h1', 'rm state/big.etcd/release');
      await cluster.start('h1');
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
