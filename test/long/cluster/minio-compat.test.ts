/** Tests that MinIO's defaults reach every node and every partition of a split bucket. */
import t from 'tap';
import { bytesOf, codeOf } from '../../frontend/s3/operations/fixture.js';
import { EncryptedCluster, NAME, FIRST } from '../../support/cluster/encrypted-cluster.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { until } from '../../support/pool.js';

const Bucket = 'invoices';
const LIMIT_MS = 120_000;

t.test('a key with a leading slash goes to the partition of the key without it', { skip: lacksEtcd() }, async (t) => {
  const cluster = await EncryptedCluster.start(t);
  const s3 = cluster.client('two', await cluster.createKey('ann', '--admin'));
  await cluster.json('one', 'bucket', 'create', NAME, Bucket);
  for (const Key of ['a', 'z']) await s3.putObject({ Bucket, Key, Body: Key, ACL: 'public-read' });
  await cluster.json('one', 'bucket', 'split', NAME, Bucket, '--at', 'm');
  await cluster.json('one', 's3', 'set', NAME, '--compat', 'minio');
  const grants = async (Key: string): Promise<number | undefined> =>
    (await s3.getObjectAcl({ Bucket, Key })).Grants?.length;
  for (const Key of ['/a', '/z']) {
    await until(
      'the setting has spread',
      async () => (await codeOf(s3.putObjectAcl({ Bucket, Key, ACL: 'public-read' }))) === 'NotImplemented',
      LIMIT_MS,
    );
  }
  await until('the router has it', async () => (await grants('/z').catch(() => 0)) === 2, LIMIT_MS);
  t.match(await cluster.json('two', 'status', FIRST), { s3: { compat: 'minio' } });
  await s3.putObject({ Bucket, Key: '/y', Body: bytesOf(3 << 20) });
  await s3.copyObject({ Bucket, Key: '/b', CopySource: `${Bucket}//y` });
  t.equal((await s3.headObject({ Bucket, Key: 'b' })).ContentLength, 3 << 20);
  await s3.deleteObjects({ Bucket, Delete: { Objects: [{ Key: '/b' }, { Key: '/y' }] } });
  for (const Key of ['b', 'y']) t.equal(await codeOf(s3.getObject({ Bucket, Key })), 'NoSuchKey');
  await cluster.json('two', 'bucket', 'set', NAME, Bucket, '--no-acls');
  t.same([await grants('a'), await grants('z')], [1, 1]);

  await cluster.json('two', 's3', 'disable', NAME);
  await cluster.json('one', 's3', 'set', NAME, '--block-public-access');
  t.match(
    await cluster.json('two', 's3', 'enable', NAME, '--listen', '127.0.0.1:0'),
    { compat: 'minio', block_public_access: true },
    'a node keeps the protections that were set through another',
  );
});
