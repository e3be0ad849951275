/**
 * Upgrades a cluster of commit 7e19a934 one node at a time, while a client writes to an ordinary and a split bucket.
 */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, loopbackCluster } from '../../support/cluster/loopback-cluster.js';
import { Writer } from '../../support/cluster/writer.js';
import { mainProgram, until } from '../../support/pool.js';
import { releasedProgram } from './release.js';

const { skip, program } = await releasedProgram(t, '7e19a934', process.env.OSTRAKA_RELEASE_0_3, ['undici@6.29.1']);

void t.test('no acknowledged write is lost', { skip: skip || lacksEtcd(), timeout: 1_500_000 }, async (t) => {
  const { store, nodes } = await loopbackCluster(t, 2, ['--lease', '30', '--partitions', '2'], {}, program);
  const first = must(nodes[0], 'it has joined');
  const second = must(nodes[1], 'it has joined');
  await Promise.all([first.lead(0), second.lead(1)]);
  const writer = await Writer.create(t, first, ['whole', 'split']);
  await first.ostraka(['bucket', 'move', CLUSTER, 'split', '--to', '0']);
  await first.ostraka(['bucket', 'split', CLUSTER, 'split', '--at', 'key-3', '--to', '1']);

  // The client's own node goes away too, so some requests fail.
  await writer.during(async () => {
    for (const node of [second, first]) {
      await writer.progress(20);
      node.program = mainProgram;
      await node.ostraka(['stop', CLUSTER]);
      await node.ostraka(['serve', CLUSTER]);
      await node.lead(nodes.indexOf(node));
      await writer.progress(20);
      if (node === second) {
        await t.rejects(node.ostraka(['cluster', 'scope', CLUSTER, 'all']), /earlier release.*node1/);
      }
    }
  });
  for (const node of nodes) t.same(await writer.missingOn(node), []);

  t.match(await first.json('status', CLUSTER), { pool: CLUSTER }, 'the name still means partition 0');
  await until(
    'the scope can change',
    async () => (await first.ostraka(['cluster', 'scope', CLUSTER, 'all'], true)).code === 0,
    60_000,
  );
  await second.ostraka(['backup', 'add', CLUSTER, 'far', '--to', store.address('far'), '--unencrypted']);
  t.match(await second.json('backup', 'run', CLUSTER, 'far'), { partitions: { length: 2 }, failed: { length: 0 } });
  t.match(await first.json('check', CLUSTER, '--data'), { partitions: [{ total: 0 }, { total: 0 }] });
  for (const node of nodes) t.notMatch(await node.logs(), /internal error/);
});
