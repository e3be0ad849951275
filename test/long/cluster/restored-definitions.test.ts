/** Restores the backup of a single pool into a new cluster, whose other partitions must get its definitions too. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, loopbackCluster } from '../../support/cluster/loopback-cluster.js';
import { TestPool } from '../../support/pool.js';
import { skip } from '../backups/rig.js';

void t.test('all partitions get the restored quotas and targets', { skip: skip || lacksEtcd() }, async (t) => {
  const source = await TestPool.create(t, { name: 'tank', disks: 3 });
  const repository = join(source.root, 'backup');
  await source.mount();
  await writeFile(source.at('file'), 'content');
  for (const words of [
    'quota set tank --uid 1234 --bytes 2G',
    'target add tank hook --webhook http://127.0.0.1:1/hook',
    `backup add tank far --to ${repository} --unencrypted --accounts`,
    'backup run tank far',
  ]) {
    await source.ostraka(words.split(' '));
  }

  const { nodes } = await loopbackCluster(t, 1, ['--lease', '15', '--partitions', '2']);
  const node = must(nodes[0], 'it has joined');
  await node.leads(1);
  await node.ostraka(['backup', 'restore', CLUSTER, '--from', repository, '--into', '/']);
  t.match(await node.ostraka(['quota', 'list', `${CLUSTER}.1`]), { stdout: /1234/ });
  t.match(await node.ostraka(['target', 'list', `${CLUSTER}.1`]), { stdout: /hook.*127/ });
});
