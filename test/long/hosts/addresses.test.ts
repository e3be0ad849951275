/** Hosts get new addresses and new system disks, and keep their stores. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import type { Test } from 'tap';
import type { ClusterReport } from '../../../src/admin/monitoring/api/cluster-report.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { MiB } from '../../../src/base/limits.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { BUCKETS, HostCluster, WAIT_MS } from '../../support/cluster/rig/host-cluster.js';
import { Machines } from '../../support/cluster/rig/machines.js';
import { until } from '../../support/pool.js';

const HOSTS = ['h1', 'h2', 'h3'];

t.test('hosts keep their data', { skip: lacksOwnNetwork || lacksEtcd(), timeout: 3_000_000, bail: true }, async (t) => {
  const machines = await Machines.create(t, HOSTS.length);
  // A store of two disks has a witness on the system disk.
  const cluster = new HostCluster(machines, (host) => (host === 'h1' ? '--disk /mnt/{a,b}' : '--disk /mnt/a'));
  await cluster.setUp(HOSTS);
  await cluster.write('kept', 5 * MiB);
  const storeIds = async (): Promise<string[]> =>
    (await cluster.json<StatusReport>('status big.1')).disks.map(({ id }) => id);
  const stores = await storeIds();
  const checkUnchanged = async (t: Test): Promise<void> => {
    await cluster.healthy();
    // A scrub takes a checkpoint, whose connections to the stores are older than the move.
    await cluster.write('moved', 100);
    await cluster.run(cluster.first, 'scrub big --watch');
    const { etcd } = await cluster.json<ClusterReport>('cluster status big');
    t.same(
      etcd.map(({ url }) => new URL(url).hostname).sort(),
      HOSTS.map((host) => machines.place(host).address).sort(),
    );
    t.same(await storeIds(), stores, 'no store was replaced');
    t.same(await cluster.losses(), []);
  };

  await t.test('one host moves', async (t) => {
    const refusal = async (change: string): Promise<string> =>
      (await cluster.run('h3', `cluster address big ${change}`, true)).stderr;
    t.match(await refusal(`h3=${machines.place('h2').address}`), /knows host "h2" by the address/);
    t.match(await refusal('h2=h3'), /Run the command on "h2"/);
    t.match(await refusal('h3'), /HOST=ADDRESS/);
    await cluster.run('h3', `cluster address big h3=${await machines.renumber('h3', 13)}`);
    await checkUnchanged(t);
  });

  await t.test('all hosts move after a power cut', async (t) => {
    await cluster.write('last', 100);
    await Promise.all(HOSTS.map((host) => cluster.cutPower(host)));
    const changes: string[] = [];
    for (const [at, host] of HOSTS.entries()) changes.push(`${host}=${await machines.renumber(host, 21 + at)}`);
    const mistyped = changes.join(' ').replace('.22 ', '.122 ');
    t.not(mistyped, changes.join(' '));
    await cluster.run('h1', `cluster address big ${mistyped}`);
    await cluster.run('h1', `cluster address big ${changes.join(' ')}`);
    await machines.cutPower('h1');
    await cluster.run('h2', `cluster address big ${changes.join(' ')}`);
    await cluster.start('h1');
    await cluster.write('with-two', 400_000);
    await cluster.run('h3', `cluster address big ${changes.join(' ')}`);
    for (const host of ['h2', 'h3']) await cluster.start(host);
    const isDone = async (host: string): Promise<boolean> =>
      (await readFile(join(machines.folder(host), 'config/big.host/moves.json'), 'utf8')) === '[]';
    for (const host of HOSTS) await until('etcd needs no proxy any more', () => isDone(host), WAIT_MS);
    await checkUnchanged(t);
  });

  await t.test('a reinstalled host takes its disks back, and frees what was deleted meanwhile', async (t) => {
    await cluster.write('deleted', 8 * MiB);
    cluster.drop('h1');
    await machines.reinstall('h1');
    await machines.renumber('h1', 31);
    const { history } = cluster;
    for (const bucket of BUCKETS) {
      await history.insist(() => history.write(cluster.client(), `${bucket}/deleted`, null));
    }
    await machines.run('h1', 'cd /mnt && mv a b c/ && mkdir a b');
    t.match((await cluster.join('h1', '', true)).stderr, /mount\s+them/, 'a join that comes too early leaves no store');
    await machines.run('h1', 'cd /mnt && rmdir a b && mv c/a c/b .');
    t.match((await cluster.join('h1')).stdout, /taken its disks back/);
    await checkUnchanged(t);
    const isFreed = async (): Promise<boolean> =>
      (await cluster.json<StatusReport>('status big@h1')).used_bytes < 8 * MiB;
    await until('the old shards are freed', isFreed, WAIT_MS, 3000);
    await cluster.cutPower('h2');
    t.same(await cluster.losses(), [], 'its shards are read');
  });
});
