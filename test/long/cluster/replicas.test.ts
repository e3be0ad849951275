/**
 * The replicas of a cluster with more than three nodes: where they are, when they move, and what survives a power cut.
 */
import { readdir, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { killAllIn } from '../../data/disk/s3/test-store.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, FIRST, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { Writer } from '../../support/cluster/writer.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { bySoak } from '../../support/tier.js';

const LIMIT_MS = 200_000;
const POWER_CUTS = bySoak(2, 3);
const options = { skip: lacksEtcd(), timeout: 2_400_000 };

async function replicasOn({ folder }: LoopbackNode): Promise<number> {
  return (await readdir(join(folder, 'state'), { recursive: true })).filter((name) => name.endsWith('.sqlite')).length;
}

/** Waits until each partition has three current replicas and no other, and returns the holders of partition 0. */
async function settled(nodes: readonly LoopbackNode[]): Promise<LoopbackNode[]> {
  let names: string[] = [];
  const isSettled = async (): Promise<boolean> => {
    const { partitions } = await must(nodes[0], 'there is a node').report();
    names = partitions[0]?.holders.map(({ node }) => node) ?? [];
    return partitions.every(
      ({ ready, holders }) => ready && holders.map(({ state }) => state).join() === 'current,current,current',
    );
  };
  await until('the replicas have settled', isSettled, LIMIT_MS);
  return nodes.filter(({ name }) => names.includes(name));
}

t.test('three of four nodes hold a replica', { ...options }, async (t) => {
  const { nodes } = await loopbackCluster(t, 4);
  const fourth = must(nodes[3], 'there are four');
  t.same(await settled(nodes), nodes.slice(0, 3));
  t.same(await Promise.all(nodes.map(replicasOn)), [1, 1, 1, 0]);
  t.match((await fourth.ostraka(['cluster', 'status', CLUSTER])).stdout, /REPLICAS.*\n.*node1, node2, node3/);
  const writer = await Writer.create(t, fourth, ['photos']);
  await fourth.ostraka(['mount', CLUSTER, fourth.mountpoint]);
  t.ok((await readdir(fourth.mountpoint)).includes('photos'), 'a mount needs no replica');
  await fourth.ostraka(['unmount', CLUSTER]);

  t.same(
    await writer.during(() => fourth.lead().then(() => settled(nodes))),
    [],
    'a move to the fourth fails no request',
  );
  await fourth.ostraka(['cluster', 'move', CLUSTER, '--auto']);
  const holders = await settled(nodes);
  const spare = must(
    nodes.find((node) => !holders.includes(node)),
    'one is left',
  );
  t.equal(await replicasOn(spare), 0, 'the replica that was replaced is deleted');

  await Promise.all(holders.map(({ folder }) => killAllIn(folder)));
  await spare.leads();
  t.same(await writer.missingOn(spare), [], 'the last node takes over from the stores');
  for (const node of holders) await node.ostraka(['serve', CLUSTER]);
  t.same(await settled(nodes), holders, 'the holders return, and nothing has moved');
  t.equal(await replicasOn(spare), 0);

  await fourth.ostraka(['cluster', 'leave', CLUSTER]);
  t.same(
    (await spare.report()).nodes.find(({ name }) => name === spare.name)?.up_to_date,
    [0],
    'a node that leaves waits for its successor',
  );
  await settled(nodes);
  t.same(await writer.missingOn(spare), []);
});

t.test('a leader keeps its replica through power cuts under load', { ...options }, async (t) => {
  const disk = await TestPool.create(t, { disks: 1, loopBytes: 128 << 20, raw: true });
  const node = must((await loopbackCluster(t, 1)).nodes[0], 'there is one');
  const state = join(node.folder, 'state');
  const onDisk = join(must(disk.disks[0], 'there is one'), 'state');
  const writer = await Writer.create(t, node, ['photos']);
  await node.ostraka(['stop', CLUSTER]);
  await run('mv', [state, onDisk]);
  await symlink(onDisk, state);
  await run('sync', ['-f', onDisk]);
  await node.ostraka(['serve', CLUSTER]);
  for (let cut = 0; cut < POWER_CUTS; cut++) {
    await writer.during(async () => {
      await writer.progress(100);
      await killAllIn(node.folder);
    });
    await disk.cutPower({ daemonRuns: false });
    await node.ostraka(['serve', CLUSTER]);
    await node.leads();
    t.same(await writer.missingOn(node), []);
    t.notMatch(await node.logs(), /restored the index|damaged/);
  }
  t.match(await node.json('check', FIRST), { metadata: { damaged: 0 } });
  await node.ostraka(['stop', CLUSTER]);
});
