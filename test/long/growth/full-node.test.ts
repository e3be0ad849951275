/**
 * A node whose system disk is full gives up its partitions and its replicas. A node can also leave a halted cluster.
 */
import { readdir, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { ROLLBACK_KEY } from '../../../src/cluster/api/keys.js';
import { encodeRegistryRecord } from '../../../src/cluster/registry/records.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { Writer } from '../../support/cluster/writer.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';

const LIMIT_MS = 200_000;

t.test('nodes that can no longer hold a replica', { skip: lacksEtcd(), timeout: 900_000 }, async (t) => {
  const { etcd, nodes } = await loopbackCluster(t, 4);
  const [first, second, , last] = nodes as [LoopbackNode, LoopbackNode, LoopbackNode, LoopbackNode];

  await t.test('a full system disk', async (t) => {
    await first.ostraka(['stop', CLUSTER]);
    await run('mount', ['-t', 'tmpfs', '-o', 'size=80M', 'tmpfs', first.mountpoint]);
    await run('mv', [join(first.folder, 'state'), first.mountpoint]);
    await symlink(join(first.mountpoint, 'state'), join(first.folder, 'state'));
    await first.ostraka(['serve', CLUSTER]);
    await first.lead();
    const writer = await Writer.create(t, last, ['photos']);
    const isReplaced = async (): Promise<boolean> => {
      const { leader, ready, holders } = must((await last.report()).partitions[0], 'there is one');
      return (
        ready &&
        leader !== first.name &&
        holders.filter(({ node, state }) => node !== first.name && state === 'current').length === 3
      );
    };
    await writer.during(async () => {
      await run('dd', ['if=/dev/zero', `of=${join(first.mountpoint, 'filler')}`, 'bs=1M', 'count=80'], {
        mayFail: true,
      });
      await until('the other nodes have taken over', isReplaced, LIMIT_MS);
      await writer.progress(5);
    });
    t.match((await last.report()).problems, [/system disk of node "node1" is full/]);
    t.match(await last.ostraka(['status', CLUSTER, '--check'], true), {
      code: 7,
      stdout: /node "node1" is full/,
    });
    t.same(await writer.missingOn(first), [], 'it still forwards requests');
  });

  await t.test('a node that leaves a halted cluster keeps its replicas', async (t) => {
    const value = encodeRegistryRecord({ partition: 0, source: 'the test', position: 1e6, epoch: 1 });
    await (await etcd.connect(CLUSTER)).transact([], [{ put: ROLLBACK_KEY, value }]);
    t.match(await second.ostraka(['cluster', 'leave', CLUSTER], true), { code: 0, stderr: /halted/ });
    t.equal((await last.report()).nodes.length, 3);
    t.match((await readdir(join(second.folder, 'state'), { recursive: true })).join(), /\.sqlite/);
    t.notMatch((await readdir(join(second.folder, 'config'))).join(), /\.json\b/);
  });
});
