/** Tests that a mount waits while its cluster is recovered from the loss of etcd, and its node joins again. */
import { readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { clusterPrefix, NODES_PREFIX } from '../../../src/cluster/api/keys.js';
import { LEASE_MS } from '../../../src/cluster/files/limits.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, loopbackCluster } from '../../support/cluster/loopback-cluster.js';
import { sleep, until } from '../../support/pool.js';
import { freePort } from '../../support/ports.js';

void t.test('a mount tells a recovery from a removal', { skip: lacksEtcd(), timeout: 900_000 }, async (t) => {
  const { etcd, nodes } = await loopbackCluster(t, 1, ['--partitions', '1']);
  const node = must(nodes[0], 'it has joined');
  const write = (name: string): Promise<unknown> => writeFile(join(node.mountpoint, name), name).catch(String);
  await node.leads();
  await node.ostraka(['mount', CLUSTER, node.mountpoint]);
  await write('before');

  await node.ostraka(['stop', CLUSTER]);
  await etcd.wipe();
  await node.ostraka(['recover', CLUSTER, '--yes']);
  const written = write('during');
  // The mount reads the new registry meanwhile, which has no node yet.
  await sleep(2 * LEASE_MS);
  const addresses = ['--advertise', `https://127.0.0.1:${await freePort()}`, '--listen', new URL(node.endpoint).host];
  await node.ostraka(['cluster', 'join', CLUSTER, ...etcd.arguments, ...addresses, '--node', node.name]);
  t.equal(await written, undefined);
  t.same((await readdir(node.mountpoint)).sort(), ['before', 'during']);

  const reason = /this machine is no longer a node/;
  t.notMatch(await node.logs(), reason);
  await etcd.etcdctl(['del', clusterPrefix(CLUSTER) + NODES_PREFIX + node.name]);
  await until('a write fails', async () => (await write('after')) !== undefined, 300_000);
  t.match(await node.logs(), reason, 'a removal from the new registry is noticed');
});
