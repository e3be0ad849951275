/** Tests that quotas hold across the partitions of a real cluster, and after its leaders have moved. */
import t from 'tap';
import type { QuotaUsage } from '../../../src/admin/monitoring/api/quota-report.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { bytesOf, codeOf } from '../../frontend/s3/operations/fixture.js';
import { EncryptedCluster, NAME, FIRST } from '../../support/cluster/encrypted-cluster.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { until } from '../../support/pool.js';

const BUCKETS = ['salaries', 'invoices'] as const;

t.test('quotas cover all partitions', { skip: lacksEtcd() }, async (t) => {
  const cluster = await EncryptedCluster.start(t);
  const s3 = cluster.client('two', await cluster.createKey('ann', '--policy', 'read-write'));
  const quota = <T>(verb: string, ...more: string[]): Promise<T> =>
    cluster.json<T>('two', 'quota', verb, FIRST, ...more);
  const put = (Bucket: string, Key: string, bytes: number): Promise<string> =>
    codeOf(s3.putObject({ Bucket, Key, Body: bytesOf(bytes) }));
  const known = async (bytes: number): Promise<void> => {
    for (const pool of [FIRST, `${NAME}.1`]) {
      const isKnown = async (): Promise<boolean> => {
        const { quotas } = await cluster.json<StatusReport>('one', 'status', pool);
        return quotas?.fullest.find(({ kind }) => kind === 'user')?.bytes_used === bytes;
      };
      await until(`${pool} knows the usage`, isKnown, 120_000);
    }
  };
  for (const bucket of BUCKETS) await cluster.json('two', 'bucket', 'create', NAME, bucket);
  for (const bucket of BUCKETS) await quota('set', '--bucket', bucket, '--bytes', '1M');
  await quota('set', '--user', 'ann', '--bytes', '10000');
  for (const bucket of BUCKETS) t.equal(await put(bucket, 'a', 4000), 'none');
  for (const node of ['one', 'two'] as const) {
    await cluster.move(node);
    await known(8000);
    for (const bucket of BUCKETS) t.equal(await put(bucket, 'b', 2001), 'QuotaExceeded');
  }
  const listed = await quota<QuotaUsage[]>('list', '--all');
  t.match(listed, [
    { bytes_used: 4000 },
    { kind: 'bucket', bytes_used: 4000 },
    { name: 'ann', state: 'active', bytes_used: 8000 },
  ]);
  await s3.deleteObject({ Bucket: BUCKETS[0], Key: 'a' });
  await known(4000);
  t.equal(await put(BUCKETS[1], 'b', 6000), 'none');
  await quota('clear', '--user', 'ann');
  for (const bucket of BUCKETS) t.equal(await put(bucket, 'c', 20_000), 'none');
});
