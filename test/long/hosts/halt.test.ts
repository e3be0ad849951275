/** The commands that would wait for a halted cluster name the halt and its remedy. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { HostCluster } from '../../support/cluster/rig/host-cluster.js';
import { Machines } from '../../support/cluster/rig/machines.js';

const HALTING = fileURLToPath(new URL('halt-cluster.js', import.meta.url));
const REFUSAL = { code: 5, stderr: /etcd\s+was\s+rolled\s+back[^]*ostraka\s+recover/ };

t.test('a halted cluster', { skip: lacksOwnNetwork || lacksEtcd(), timeout: 1_500_000 }, async (t) => {
  const machines = await Machines.create(t, 4);
  const cluster = new HostCluster(machines);
  await cluster.setUp(['h1', 'h2', 'h3']);
  await machines.run('h1', `${process.execPath} ${HALTING}`);

  t.match(await cluster.run('h2', 'cluster start big', true), REFUSAL);
  t.match(await cluster.join('h4', '', true), REFUSAL);
});
