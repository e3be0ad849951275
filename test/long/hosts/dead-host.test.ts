/** A host dies, and nobody types a repair (I19). */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import t from 'tap';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import type { ClusterStatus } from '../../../src/admin/monitoring/api/whole-cluster.js';
import { BenchClient } from '../../bench/s3/client.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { Machines } from '../../support/cluster/rig/machines.js';
import { until } from '../../support/pool.js';

const own = (host: string): string => `--advertise ${host} --listen :9000 --disk /mnt/a`;
const WAIT_MS = 300_000;

t.test(
  'a dead host loses its shards and its vote',
  { skip: lacksOwnNetwork || lacksEtcd(), timeout: 3_000_000, bail: true },
  async (t) => {
    const machines = await Machines.create(t, 4);
    await machines.run('h1', `ostraka cluster create big ${own('h1')} --partitions 1 --lease 12s`);
    for (const host of ['h2', 'h3', 'h4']) {
      await machines.run(
        host,
        `ssh h1 ostraka cluster invite big | ostraka cluster join big --invite-file - ${own(host)}`,
      );
    }
    const key = await machines.json<{ access_key: string; secret_key: string }>('h1', 'ostraka key create big alice');
    const client = new BenchClient(
      9000,
      { accessKeyId: key.access_key, secretAccessKey: key.secret_key },
      machines.place('h1').address,
    );
    t.teardown(() => client.close());
    const samples = Array.from({ length: 6 }, (_, number) => ({ key: `key-${number}`, number, bytes: 2 ** 21 }));
    await client.createBucket('one');
    for (const sample of samples) await client.put('one', sample);
    await machines.run('h1', 'ostraka settings big rebuild-after=20s');
    const stores = async (): Promise<StatusReport['disks']> =>
      (await machines.json<StatusReport>('h1', 'ostraka status big.0')).disks;
    const members = async (): Promise<string> =>
      (await machines.run('h1', 'cat "$OSTRAKA_CONFIG_DIR"/big.host/members')).stdout;
    t.notMatch(await members(), 'h4');

    await machines.cutPower('h2');
    await until(
      'its shards are rebuilt',
      async () => (await stores()).some(({ rebuild }) => rebuild?.state === 'rebuilt'),
      WAIT_MS,
    );
    await until('the fourth host votes', async () => (await members()).includes('h4'), WAIT_MS);

    await machines.cutPower('h3');
    await until(
      'all is read',
      () => Promise.all(samples.map((sample) => client.get('one', sample))).then(Boolean),
      WAIT_MS,
    );

    for (const host of ['h2', 'h3']) await machines.run(host, 'ostraka cluster start big');
    await until(
      'the cluster is healthy',
      async () => (await machines.json<ClusterStatus>('h1', 'ostraka status big')).health === 'good',
      WAIT_MS,
    );

    // This host keeps running, and its store still answers listings.
    await machines.run('h4', 'mv /mnt/a /mnt/gone');
    const isRedundantAgain = async (): Promise<boolean> => {
      const { health, partitions } = await machines.json<ClusterStatus>('h1', 'ostraka status big');
      const isRebuilt = (await stores()).some(({ rebuild }) => rebuild?.state === 'rebuilt');
      return isRebuilt && health === 'degraded' && partitions[0]?.disks_may_fail === 1;
    };
    await t.resolves(until('a store without its disk is rebuilt', isRedundantAgain, WAIT_MS));
  },
);
