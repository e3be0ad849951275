/** Runs a part of the POSIX conformance suite on the mount of a cluster's leader. */
import { chmod } from 'node:fs/promises';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { lacksEtcd } from '../../cluster/support/etcd.js';
import { CLUSTER, loopbackCluster } from '../../cluster/support/loopback-cluster.js';
import { FAMILIES } from '../../posix/cases/index.js';
import { nodeExceptions } from '../../posix/node-exceptions.js';
import { runSuite } from '../../posix/suite.js';
import { buildAgent, cannotRun } from '../../posix/targets.js';

const skip = lacksEtcd() || (await cannotRun());

void t.test("the leader's mount passes a part of the POSIX suite", { skip, timeout: 1_800_000 }, async (t) => {
  const agent = await buildAgent(t);
  const node = must((await loopbackCluster(t, 1)).nodes[0], 'a node');
  await mount(node);
  await chmod(node.mountpoint, 0o755);
  t.ok((await runSuite(t, { name: 'a node', directory: node.mountpoint, agent, exceptions: nodeExceptions, every: 40 }, FAMILIES)) > 500);
  await node.ostraka(['unmount', CLUSTER]);
  await node.ostraka(['check', CLUSTER]);
});
