/** Six encrypted hosts in three zones lose a zone under load (I7, I13). */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { Buffer } from 'node:buffer';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import type { ClusterReport } from '../../../src/admin/monitoring/api/cluster-report.js';
import { clusterProblems } from '../../../src/admin/monitoring/api/cluster-text.js';
import { MiB } from '../../../src/base/limits.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { BUCKETS, HostCluster, WAIT_MS } from '../../support/cluster/rig/host-cluster.js';
import { Load } from '../../support/cluster/rig/load.js';
import { Machines } from '../../support/cluster/rig/machines.js';
import { until } from '../../support/pool.js';

const ZONES: Record<string, string> = { h1: 'a', h2: 'a', h3: 'b', h4: 'b', h5: 'c', h6: 'c' };
const MARKER = 'plain-text-marker';

t.test('a zone fails', { skip: lacksOwnNetwork || lacksEtcd(), timeout: 3_000_000, bail: true }, async (t) => {
  const machines = await Machines.create(t, 6);
  const keyFile = join(machines.root, 'key');
  await writeFile(keyFile, `the ${MARKER} of the passphrase`, { mode: 0o600 });
  await writeFile(`${keyFile}.wrong`, 'another passphrase', { mode: 0o600 });
  const cluster = new HostCluster(machines, (host) => `--zone ${ZONES[host]} --disk /mnt/a`);
  const remembering = `--key-file ${keyFile} --remember-key-file`;
  const created = await cluster.found('h1', `--hosts 6 --encrypt ${remembering} --json`);
  await writeFile(`${keyFile}.recovery`, (JSON.parse(created.stdout) as { recovery_key: string }).recovery_key, {
    mode: 0o600,
  });
  t.match((await cluster.join('h2', '', true)).stderr, /no key was given/);
  t.match((await cluster.join('h2', `--key-file ${keyFile}.wrong`, true)).stderr, /wrong key/);
  t.match((await cluster.join('h2', `--key-file ${keyFile}`)).stderr, /after a boot/);
  for (const host of ['h3', 'h4', 'h5', 'h6']) await cluster.join(host, remembering);
  await cluster.createBuckets();
  await cluster.untilStatus('a zone may fail', ({ health, zones_may_fail: zones }) => health === 'good' && zones === 1);
  t.match((await cluster.run('h3', 'status big')).stdout, /survives the loss of any 1 zone/);
  const hasReplicaInEachZone = async (): Promise<boolean> => {
    const { partitions } = await cluster.json<ClusterReport>('cluster status big');
    return partitions.every(
      ({ holders }) =>
        holders
          .map(({ node }) => ZONES[node])
          .sort()
          .join('') === 'abc',
    );
  };
  await until('the replicas are spread', hasReplicaInEachZone, WAIT_MS, 3000);

  const client = cluster.client('h5');
  await cluster.run('h4', `bucket create big ${MARKER} --owner alice`);
  for (const bytes of [100, 400_000, 5 * MiB]) {
    await client.send(
      new PutObjectCommand({
        Bucket: MARKER,
        Key: `${MARKER}-${bytes}`,
        Body: Buffer.alloc(bytes, MARKER),
        Metadata: { note: MARKER },
      }),
    );
  }
  await cluster.run('h4', `snapshot create big ${MARKER}`);
  const load = new Load(cluster.history, BUCKETS);
  t.teardown(() => load.stop());
  load.through(client);
  await load.progress([client], 3);
  await Promise.all(['h1', 'h2'].map((host) => cluster.cutPower(host)));
  await load.progress([client], 3);
  await load.stop();
  t.same(await cluster.losses(), [], 'no acknowledged write is lost');
  await cluster.untilStatus('no further zone may fail', ({ zones_may_fail: zones }) => zones === 0);

  // As at a boot, no command unlocks them.
  for (const host of ['h1', 'h2']) await cluster.run(host, 'cluster start big --no-wait');
  await cluster.untilStatus(
    'only the host without a key waits',
    (status) =>
      status.offline_nodes.join() === 'h2' && /"h2": .*Unlock the host/.test(clusterProblems(status).join('\n')),
  );
  await cluster.start('h2', `--key-file ${keyFile}.recovery`);
  await cluster.untilStatus(
    'a zone may fail again',
    ({ health, zones_may_fail: zones }) => health === 'good' && zones === 1,
  );

  for (const host of Object.keys(ZONES)) await cluster.cutPower(host);
  const filesWith = async (text: string): Promise<string> =>
    (await machines.run('h1', `grep -rlaF -D skip ${text} ../h?`, true)).stdout;
  t.match(await filesWith('hosts/list'), /big\.etcd/, 'the search reads the files of etcd');
  t.equal(await filesWith(MARKER), '');
});
