/** Upgrades the hosts of a cluster that the previous release has created, one at a time and under load. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import t from 'tap';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { BUCKETS, HostCluster } from '../../support/cluster/rig/host-cluster.js';
import { Load } from '../../support/cluster/rig/load.js';
import { Machines } from '../../support/cluster/rig/machines.js';
import { previousRelease } from '../operations/release.js';

const HOSTS = ['h1', 'h2', 'h3'];
const { skip, program } = await previousRelease(t);

t.test(
  'no acknowledged write is lost',
  { skip: skip || lacksOwnNetwork || lacksEtcd(), timeout: 3_000_000, bail: true },
  async (t) => {
    const machines = await Machines.create(t, HOSTS.length);
    const cluster = new HostCluster(machines);
    for (const host of HOSTS) cluster.variables.set(host, `NODE_WORDS=${program}`);
    await cluster.setUp(HOSTS);
    await cluster.write('old', 400_000);
    await cluster.run('h1', 'snapshot create big released');
    const client = cluster.client('h2');
    const load = new Load(cluster.history, BUCKETS);
    t.teardown(() => load.stop());
    load.through(client);

    for (const host of HOSTS) {
      await load.progress([client], 2);
      cluster.variables.delete(host);
      const both = { partitions: { length: 2 }, failed: { length: 0 } };
      t.match((await cluster.run(host, `snapshot create big before-${host}`, true)).stderr, /another release/);
      await cluster.run(host, 'cluster stop big');
      await cluster.start(host);
      await cluster.healthy();
      t.match(await cluster.json(`snapshot create big after-${host}`, host), both);
      t.match(await cluster.json('where big /two/old', host), { partitions: [{ partition: 1 }] });
    }
    await load.progress([client], 2);
    await load.stop();
    t.same(await cluster.losses(), []);
    t.match(await cluster.json('snapshot restore big released /two --to copy'), {
      partitions: [{ partition: 1, bytes: 400_000 }],
    });
    await cluster.run('h3', `cluster address big h3=${await machines.renumber('h3', 13)}`);
    t.type((await cluster.healthy()).space?.free_bytes, 'number');
    await cluster.run('h1', 'check big --data');
    for (const host of HOSTS) t.notMatch(await machines.logs(host), /internal error/);
  },
);
