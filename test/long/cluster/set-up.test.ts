/** What `cluster init` finds out about etcd, and the `join` command that it prints. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { OperatingError } from '../../../src/base/errors.js';
import { createCluster } from '../../../src/cluster/node/membership.js';
import { environmentIn, TestStore } from '../../data/disk/s3/test-store.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { intercepted } from '../../support/cluster/partition.js';
import { leaveNothing } from '../../support/janitor.js';
import { mainProgram } from '../../support/pool.js';
import { run } from '../../support/run.js';

void t.test('a cluster is set up', { skip: lacksEtcd(), timeout: 600_000 }, async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'ostraka-set-up-'));
  leaveNothing(root);
  t.teardown(() => rm(root, { recursive: true, force: true }));
  const [etcd, store] = await Promise.all([TestEtcd.start(t, { tls: true, auth: true }), TestStore.create(t)]);
  const node = new LoopbackNode(root, 'node');
  const disks = ['a', 'b', 'c'].flatMap((zone) => ['--disk', store.address(zone)]);

  await t.test('an etcd with lowered limits is refused', async (t) => {
    for (const flag of ['--max-request-bytes=500000', '--max-txn-ops=50']) {
      const small = await TestEtcd.start(t, { flags: [flag] });
      t.match(
        (await node.ostraka(['cluster', 'init', CLUSTER, ...small.arguments, ...disks], true)).stderr,
        /below their defaults/,
        flag,
      );
    }
  });

  await t.test('an etcd that lets only root compact causes a warning', async (t) => {
    const compact = (): Promise<void> => Promise.reject(new OperatingError('EACCES', 'permission denied'));
    const kv = { ...intercepted(await etcd.connect('other'), () => undefined), compact };
    const stores = ['x', 'y'].map((name) => ({ address: store.address(name), zone: undefined }));
    const wanted = {
      name: 'other',
      partitions: 1,
      leaseSeconds: 6,
      code: { k: 1, m: 1 },
      progress: () => undefined,
    };
    t.match(await createCluster(kv, { ...wanted, disks: stores }), [/root role.*--auto-compaction-retention/]);
  });

  await t.test('the printed command joins, and a later one keeps what it does not give', async (t) => {
    const { stdout } = await node.ostraka([
      'cluster',
      'init',
      CLUSTER,
      ...etcd.arguments,
      '--etcd-timeout',
      '20s',
      ...disks,
    ]);
    const [, printed = ''] = /run: ostraka (cluster join .*)/.exec(stdout) ?? [];
    t.match(printed, /--etcd-timeout 20s/);
    const joinWith = (more: string): Promise<unknown> =>
      run('sh', ['-c', `"$0" "$1" ${printed} --no-start ${more}`, process.execPath, mainProgram], {
        env: environmentIn(node.folder),
      });
    await joinWith('');
    t.match((await node.report()).nodes, [{ address: 'https://127.0.0.1:9400', zone: null }]);
    await joinWith('--advertise 127.0.0.2:9500 --zone a');
    await joinWith('');
    t.match((await node.report()).nodes, [{ address: 'https://127.0.0.2:9500', zone: 'a' }]);
  });
});
