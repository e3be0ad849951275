/** Tests that the mount of a cluster stores every byte that it has accepted near a quota (I22). */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { findDifferences, writeCarelessly } from '../../posix/careless-writers.js';
import { cannotRun } from '../../posix/targets.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { lacking } from '../../support/place.js';

const ROUNDS = 3;
const skip = lacksEtcd() || (await cannotRun()) || (await lacking('python3'));

void t.test('careless writers on a node that does not lead', { skip, timeout: 900_000 }, async (t) => {
  const { nodes } = await loopbackCluster(t, 2);
  const [leader, writer] = nodes as [LoopbackNode, LoopbackNode];
  await leader.lead();
  for (const node of nodes) await node.json('mount', CLUSTER, node.mountpoint);
  const files = join(writer.mountpoint, 'files');
  const model = join(writer.folder, 'model');
  await mkdir(files);
  await writer.ostraka(['quota', 'set', files, '--bytes', '12M']);

  await writeCarelessly(t, files, model, ROUNDS);
  t.same(await findDifferences(files, model), [], 'every accepted byte reads back');
  await writer.ostraka(['unmount', CLUSTER]);
  t.same(await findDifferences(join(leader.mountpoint, 'files'), model), [], 'also on another node');
});
