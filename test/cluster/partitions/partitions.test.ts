/** Tests what the partitions of a cluster share: the names of buckets, the accounts, and the sources of copies. */
import { createHash } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { textPrefixEnd } from '../../../src/cluster/api/key-value.js';
import { BUCKETS_PREFIX } from '../../../src/cluster/api/keys.js';
import { bytesOf, codeOf } from '../../frontend/s3/operations/fixture.js';
import { KEY, until, USER } from '../../frontend/s3/server-rig.js';
import { owner } from '../../engine/objects/fixture.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { RoutingRig, selfSigned, type RoutingRigOptions } from '../../support/cluster/routing-rig.js';
import { askHost } from '../../admin/ask.js';

const skip = lacksEtcd();
const etcd = skip === false ? await TestEtcd.start(t) : undefined;
const OTHER = { id: 'OTHERKEY', secret: 'secret of other' };

function test(name: string, body: (t: Test, rig: RoutingRig) => Promise<void>, options?: RoutingRigOptions): void {
  void t.test(name, { skip }, async (t) =>
    body(t, await RoutingRig.open(t, etcd as TestEtcd, { partitions: 3, ...options })),
  );
}

async function entries({ kv }: RoutingRig): Promise<string[]> {
  const { values } = await kv.transact([], [{ get: BUCKETS_PREFIX, end: textPrefixEnd(BUCKETS_PREFIX) }]);
  return values.flat().map(({ key, value }) => `${key.slice(BUCKETS_PREFIX.length)}=${String(value)}`);
}

const create = (rig: RoutingRig, partition: number, name: string): Promise<unknown> =>
  rig.partition(partition).store.buckets.create({ name, owner: USER.name, creator: owner });
const counts = (rig: RoutingRig): number[] => rig.partitions.map(({ store }) => store.buckets.all().length);

test('buckets spread over the partitions, and are listed together', async (t, rig) => {
  const { s3, buckets } = rig.node(0);
  const names = ['aaa', 'bbb', 'ccc', 'ddd', 'eee', 'fff'];
  for (const Bucket of names) {
    await s3.createBucket({ Bucket });
    await until(() => buckets.partitionOf(Bucket) !== undefined);
  }
  t.same(counts(rig), [2, 2, 2]);
  const listed = async (options = {}): Promise<unknown> =>
    (await rig.node(1).s3.listBuckets(options)).Buckets?.map(({ Name }) => Name);
  t.same(await listed(), names);
  t.same(await listed({ MaxBuckets: 2, ContinuationToken: 'bbb' }), ['ccc', 'ddd']);
  for (const Bucket of names) await s3.deleteBucket({ Bucket });
  await rig.partition(0).store.accounts.addKey({ ...USER, name: 'other', policies: [] }, OTHER);
  t.equal(await codeOf(rig.client(rig.node(0).router, OTHER).createBucket({ Bucket: 'denied' })), 'AccessDenied');
  t.equal(await codeOf(s3.createBucket({ Bucket: 'a..b' })), 'InvalidBucketName');
  await t.rejects(
    rig.partition(1).store.buckets.create({ name: 'failed', owner: '', creator: owner, directory: 999_999 }),
  );
  t.same(await entries(rig), []);
});

test('a wrong copy of the map is harmless, and a name exists once', async (t, rig) => {
  const nodes = await Promise.all(
    [0, 1, 2].map((number) => rig.addNode(`wrong${number}`, { partitionOf: () => number, choose: () => number })),
  );
  for (const Bucket of ['one', 'two', 'three']) {
    await Promise.all(nodes.map(({ s3 }) => s3.createBucket({ Bucket })));
    for (const { s3, name } of nodes) await s3.putObject({ Bucket, Key: name, Body: bytesOf(100_000) });
    for (const { s3 } of nodes) t.equal((await s3.listObjectsV2({ Bucket })).KeyCount, 3);
  }
  t.equal(
    counts(rig).reduce((sum, count) => sum + count),
    3,
  );
  t.equal(await codeOf(rig.node(0).s3.listObjectsV2({ Bucket: 'absent' })), 'NoSuchBucket');
});

test('a new leader corrects its entries, and a deposed one changes none', async (t, rig) => {
  await create(rig, 1, 'kept');
  const put = (name: string, partition: number): { put: string; value: Buffer } => ({
    put: BUCKETS_PREFIX + name,
    value: Buffer.from(`${partition}`),
  });
  await rig.kv.transact([], [{ delete: `${BUCKETS_PREFIX}kept` }, put('left', 1), put('foreign', 2)]);
  await rig.depose(1);
  await t.rejects(create(rig, 1, 'late'), { code: 'ESTALE' });
  await rig.resign(1);
  await rig.lead(1, 0);
  t.same(await entries(rig), ['foreign=2', 'kept=1']);
});

test(
  'etcd holds no bucket name of an encrypted cluster',
  async (t, rig) => {
    await create(rig, 2, 'salaries');
    await rig.node(1).s3.putObject({ Bucket: 'salaries', Key: 'a', Body: 'a' });
    t.match((await entries(rig)).join(), /^[\da-f]{64}=2$/);
  },
  { masterKey: Buffer.alloc(32, 1) },
);

test('a change of the accounts applies to the next request in every partition', async (t, rig) => {
  const { accounts } = rig.partition(0).store;
  const names = ['zero', 'one', 'two'];
  for (const [partition, name] of names.entries()) await create(rig, partition, name);
  const outcomes = (buckets = names): Promise<string[]> =>
    Promise.all(buckets.map((Bucket) => codeOf(rig.node(1).s3.listObjectsV2({ Bucket }))));
  for (const disabled of [true, false, true, false]) {
    await accounts.edit((edit) => edit.changeKey(KEY.id, { disabled }));
    t.same(
      await outcomes(),
      names.map(() => (disabled ? 'InvalidAccessKeyId' : 'none')),
    );
  }
  await t.rejects(rig.partition(1).store.accounts.addKey(USER, OTHER), { code: 'EROFS' });
  const deletion = askHost(
    { store: rig.partition(0).store, cluster: rig.partition(0).front },
    { verb: 'user-delete', name: USER.name },
  );
  await t.rejects(deletion, { code: 'EBUSY', message: /owns the bucket "one" and 1 more/ });
  await rig.resign(0);
  t.same(await outcomes(['one', 'two']), ['none', 'none'], 'the others serve while partition 0 has no leader');
});

test('a copy reads its source in another partition, with the rights of the caller', async (t, rig) => {
  const { s3, router } = rig.node(0);
  await Promise.all([create(rig, 1, 'from'), create(rig, 2, 'into')]);
  const get = async (Key: string): Promise<Buffer> =>
    Buffer.from((await (await s3.getObject({ Bucket: 'into', Key })).Body?.transformToByteArray()) ?? []);
  await s3.putBucketVersioning({ Bucket: 'from', VersioningConfiguration: { Status: 'Enabled' } });
  const large = bytesOf(5_100_000);
  for (const Body of [Buffer.alloc(0), bytesOf(100), large]) {
    const { VersionId } = await s3.putObject({ Bucket: 'from', Key: 'a', Body, Metadata: { m: 'n' }, Tagging: 'k=v' });
    const copied = await s3.copyObject({ Bucket: 'into', Key: 'a', CopySource: 'from/a' });
    t.match(copied, {
      CopySourceVersionId: VersionId,
      CopyObjectResult: { ETag: createHash('md5').update(Body).digest('hex') },
    });
    t.ok((await get('a')).equals(Body));
  }
  t.match(await s3.getObject({ Bucket: 'into', Key: 'a', Range: 'bytes=0-0' }), { Metadata: { m: 'n' }, TagCount: 1 });
  const upload = {
    Bucket: 'into',
    Key: 'b',
    UploadId: (await s3.createMultipartUpload({ Bucket: 'into', Key: 'b' })).UploadId,
  };
  const part = await s3.uploadPartCopy({
    ...upload,
    PartNumber: 1,
    CopySource: 'from/a',
    CopySourceRange: 'bytes=5-4999999',
  });
  await s3.completeMultipartUpload({
    ...upload,
    MultipartUpload: { Parts: [{ PartNumber: 1, ETag: part.CopyPartResult?.ETag }] },
  });
  t.ok((await get('b')).equals(large.subarray(5, 5_000_000)));
  const copy = (CopySource: string, client = s3, Bucket = 'into'): Promise<string> =>
    codeOf(client.copyObject({ Bucket, Key: 'c', CopySource }));
  t.same([await copy('from/absent'), await copy('absent/a')], ['NoSuchKey', 'NoSuchBucket']);

  await rig.partition(0).store.accounts.addKey({ ...USER, name: 'other' }, OTHER);
  const other = rig.client(router, OTHER);
  await rig.partition(0).store.buckets.create({ name: 'theirs', owner: 'other', creator: owner });
  await s3.putObject({ Bucket: 'from', Key: 'shared', Body: 'shared' });
  t.same(
    [await copy('from/shared', other, 'theirs'), await copy('from/absent', other, 'theirs')],
    ['AccessDenied', 'AccessDenied'],
  );
  const statement = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::from/shared' };
  await s3.putBucketPolicy({
    Bucket: 'from',
    Policy: JSON.stringify({ Version: '2012-10-17', Statement: [statement] }),
  });
  t.same([await copy('from/shared', other, 'theirs'), await copy('from/a', other, 'theirs')], ['none', 'AccessDenied']);
});

void t.test('a copy between partitions opens a customer key, over the TLS of a router', { skip }, async (t) => {
  const ca = await selfSigned();
  const file = join(t.testdir(), 'pem');
  await writeFile(file, ca);
  const rig = await RoutingRig.open(t, etcd as TestEtcd, {
    partitions: 2,
    ca,
    router: { tls: { cert: file, key: file } },
  });
  await Promise.all([create(rig, 0, 'from'), create(rig, 1, 'into')]);
  const { s3 } = rig.node(1);
  const Body = bytesOf(200_000);
  const key = 'k'.repeat(32);
  await s3.putObject({ Bucket: 'from', Key: 'a', Body, SSECustomerAlgorithm: 'AES256', SSECustomerKey: key });
  const copy = { Bucket: 'into', Key: 'a', CopySource: 'from/a' };
  t.not(await codeOf(s3.copyObject(copy)), 'none');
  await s3.copyObject({ ...copy, CopySourceSSECustomerAlgorithm: 'AES256', CopySourceSSECustomerKey: key });
  t.ok(
    Body.equals(
      (await (await s3.getObject({ Bucket: 'into', Key: 'a' })).Body?.transformToByteArray()) ?? Buffer.alloc(0),
    ),
  );
});
