/**
 * Migrates buckets into an encrypted cluster with two partitions, through a node that leads neither, and across a
 * change of leader.
 */
import {
  CopyObjectCommand,
  CreateBucketCommand,
  CreateMultipartUploadCommand,
  DeleteObjectsCommand,
  HeadObjectCommand,
  PutObjectCommand,
} from '@aws-sdk/client-s3';
import t from 'tap';
import type { BucketReport } from '../../../src/admin/buckets/reports.js';
import type { Migration } from '../../../src/copies/migration/reports.js';
import { ModelSource } from '../../copies/migration/model-source.js';
import { FaultyProxy, historiesOf } from '../../copies/migration/support.js';
import { EncryptedCluster, NAME } from '../../support/cluster/encrypted-cluster.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { until } from '../../support/pool.js';
import { TestStore } from '../../data/disk/s3/test-store.js';

const BUCKETS = ['first', 'second'];

t.test('a migration into a cluster', { skip: lacksEtcd(), timeout: 900_000 }, async (t) => {
  const [cluster, old] = await Promise.all([EncryptedCluster.start(t), TestStore.create(t)]);
  await old.withClient(async (client) => {
    for (const Bucket of BUCKETS) {
      await client.send(new CreateBucketCommand({ Bucket, ObjectLockEnabledForBucket: true }));
      for (const Key of ['a', 'a', 'slow']) {
        await client.send(new PutObjectCommand({ Bucket, Key, Body: `${Bucket} ${Key}` }));
      }
    }
  });
  const proxy = await FaultyProxy.before(t, old.endpoint);
  const source = ['--from', proxy.endpoint, '--profile', old.profile, '--bucket', BUCKETS.join(',')];
  const migrate = async (...more: string[]) =>
    (await cluster.json<{ buckets: Migration[] }>('two', 'migrate', NAME, ...more)).buckets;

  t.match(await migrate(...source, '--dry-run'), [{ copied_versions: 3 }, { copied_versions: 3 }]);
  proxy.fault = ({ url = '' }) => (url.includes('/slow?versionId') ? 'hold' : undefined);
  await migrate(...source);
  await until(
    'only the slow keys are missing',
    async () => (await migrate()).every((run) => !run.dry_run && run.copied_versions === 2),
    120_000,
  );
  await cluster.move('two');
  await t.rejects(migrate(), /interrupted/);

  proxy.fault = () => undefined;
  t.match(
    await migrate(...source, '--watch'),
    BUCKETS.map((bucket) => ({ bucket, state: 'complete', copied_versions: 1 })),
  );
  const shown = await Promise.all(
    BUCKETS.map((bucket) => cluster.json<BucketReport>('one', 'bucket', 'show', NAME, bucket)),
  );
  t.strictSame(
    shown.map(({ partition, owner }) => [partition, owner]),
    [
      [0, null],
      [1, null],
    ],
  );
  const client = cluster.client('one', await cluster.createKey('admin', '--admin'));
  for (const bucket of BUCKETS) {
    t.strictSame(await historiesOf(client, bucket), await old.withClient((theirs) => historiesOf(theirs, bucket)));
  }

  await old.withClient((theirs) =>
    theirs.send(new CreateMultipartUploadCommand({ Bucket: 'second', Key: 'unfinished' })),
  );
  await t.rejects(
    migrate(...source, '--watch'),
    /unfinished multipart uploads/,
    'the other partition lists what it has left out',
  );

  const other = await ModelSource.start(t);
  const Bucket = 'ids';
  const Objects = ['a', 'z'].map((Key) => ({ Key, VersionId: other.put(Bucket, Key, 'old') }));
  for (const { Key } of Objects) other.put(Bucket, Key, 'newer');
  await migrate('--from', other.endpoint, '--profile', old.profile, '--bucket', Bucket, '--watch');
  await cluster.json('one', 'bucket', 'split', NAME, Bucket, '--at', 'm');
  for (const { Key, VersionId } of Objects) {
    t.match(
      await client.send(new HeadObjectCommand({ Bucket, Key, VersionId })),
      { VersionId, ContentLength: 3 },
      'the old id works',
    );
    for (const to of BUCKETS) {
      await client.send(
        new CopyObjectCommand({ Bucket: to, Key, CopySource: `${Bucket}/${Key}?versionId=${VersionId}` }),
      );
      t.match(await client.send(new HeadObjectCommand({ Bucket: to, Key })), { ContentLength: 3 });
    }
  }
  await client.send(new DeleteObjectsCommand({ Bucket, Delete: { Objects } }));
  t.match(await historiesOf(client, Bucket), { a: { length: 1 }, z: { length: 1 } });
});
