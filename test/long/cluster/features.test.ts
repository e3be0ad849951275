/**
 * Tests the features of S3 and the commands on a real cluster: through a follower, and again after its leaders have
 * moved under load.
 */
import { GetObjectCommand, PutObjectCommand, type S3 } from '@aws-sdk/client-s3';
import { createPresignedPost } from '@aws-sdk/s3-presigned-post';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import t, { type Test } from 'tap';
import type { ShareReport } from '../../../src/admin/access/reports.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { EncryptedCluster, NAME, FIRST, NODES } from '../../support/cluster/encrypted-cluster.js';
import { bytesOf, codeOf } from '../../frontend/s3/operations/fixture.js';
import { assuming, callSts } from '../../frontend/s3/sts/fixture.js';
import type { BucketReport } from '../../../src/admin/buckets/reports.js';

const BUCKETS = ['salaries', 'invoices'] as const;
const PART = bytesOf(5 << 20);
const TAIL = bytesOf(1000);

async function get(s3: S3, Bucket: string, Key: string, more = {}): Promise<Buffer> {
  return Buffer.from((await (await s3.getObject({ Bucket, Key, ...more })).Body?.transformToByteArray()) ?? []);
}

/** Uses each feature in a bucket. The result checks what was written, and may complete a multipart upload. */
async function useFeatures(
  s3: S3,
  Bucket: string,
  endpoint: string,
): Promise<(t: Test, s3: S3, completes?: true) => Promise<void>> {
  const { VersionId: first } = await s3.putObject({ Bucket, Key: 'versioned', Body: 'first' });
  await s3.putObject({ Bucket, Key: 'versioned', Body: 'second' });
  const lock = { ObjectLockMode: 'COMPLIANCE', ObjectLockRetainUntilDate: new Date(Date.now() + 86_400_000) } as const;
  const { VersionId: locked } = await s3.putObject({ Bucket, Key: 'locked', Body: 'locked', ...lock });
  const statement = {
    Effect: 'Allow',
    Principal: '*',
    Action: 's3:GetObject',
    Resource: `arn:aws:s3:::${Bucket}/public`,
  };
  await s3.putBucketPolicy({ Bucket, Policy: JSON.stringify({ Version: '2012-10-17', Statement: [statement] }) });
  await fetch(await getSignedUrl(s3, new PutObjectCommand({ Bucket, Key: 'public' })), {
    method: 'PUT',
    body: 'presigned',
  });
  const { url, fields } = await createPresignedPost(s3, { Bucket, Key: 'form' });
  const form = new FormData();
  for (const [name, value] of Object.entries(fields)) form.set(name, value);
  form.set('file', new Blob([Uint8Array.from(bytesOf(300_000))]), 'form');
  await fetch(url, { method: 'POST', body: form });
  await s3.putObject({ Bucket, Key: 'sealed', Body: bytesOf(200_000), ServerSideEncryption: 'AES256' });
  const upload = {
    Bucket,
    Key: 'parts',
    UploadId: (await s3.createMultipartUpload({ Bucket, Key: 'parts' })).UploadId,
  };
  const { ETag } = await s3.uploadPart({ ...upload, PartNumber: 1, Body: PART });
  return async (t, s3, completes) => {
    t.same(
      [String(await get(s3, Bucket, 'versioned')), String(await get(s3, Bucket, 'versioned', { VersionId: first }))],
      ['second', 'first'],
    );
    t.equal(await codeOf(s3.deleteObject({ Bucket, Key: 'locked', VersionId: locked })), 'AccessDenied');
    t.same(
      [await (await fetch(`${endpoint}/${Bucket}/public`)).text(), (await fetch(`${endpoint}/${Bucket}/form`)).status],
      ['presigned', 403],
    );
    const download = await fetch(await getSignedUrl(s3, new GetObjectCommand({ Bucket, Key: 'form' })));
    t.ok(Buffer.from(await download.arrayBuffer()).equals(bytesOf(300_000)), 'a form was uploaded');
    t.ok((await get(s3, Bucket, 'sealed')).equals(bytesOf(200_000)));
    if (completes !== true) return;
    const Parts = [ETag, (await s3.uploadPart({ ...upload, PartNumber: 2, Body: TAIL })).ETag].map((ETag, index) => ({
      ETag,
      PartNumber: index + 1,
    }));
    await s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts } });
    t.ok((await get(s3, Bucket, 'parts')).equals(Buffer.concat([PART, TAIL])), 'an upload outlives its leader');
  };
}

let loads = 0;

/**
 * Writes, copies between the partitions, reads and lists until `during` has ended. Returns the failures and the number
 * of rounds.
 */
async function underLoad(
  clients: readonly S3[],
  during: () => Promise<void>,
): Promise<{ failures: string[]; rounds: number }> {
  const series = loads++;
  const state = { running: true, failures: [] as string[], rounds: 0 };
  const workers = [10, 10, 100_000, 1_500_000].map(async (size, worker) => {
    const s3 = clients[worker % 2] as S3;
    const Body = bytesOf(size);
    const [from, into] = worker < 2 ? BUCKETS : [BUCKETS[1], BUCKETS[0]];
    for (let round = 0; state.running && round < 2000; round++, state.rounds++) {
      try {
        const Key = `load/${series}/${worker}/${round}`;
        await s3.putObject({ Bucket: from, Key, Body, IfNoneMatch: '*' });
        await s3.copyObject({ Bucket: into, Key, CopySource: `${from}/${Key}` });
        if (!(await get(s3, into, Key)).equals(Body)) state.failures.push(`${Key} differs`);
        await s3.listBuckets({});
      } catch (error) {
        state.failures.push(String(error));
      }
    }
  });
  await during().finally(() => (state.running = false));
  await Promise.all(workers);
  return state;
}

t.test('the features of a pool work in a cluster', { skip: lacksEtcd() }, async (t) => {
  const cluster = await EncryptedCluster.start(t);
  const admin = await cluster.createKey('admin', '--admin');
  const leader = cluster.client('one', admin);
  const follower = cluster.client('two', admin);
  await follower.createBucket({ Bucket: BUCKETS[0], ObjectLockEnabledForBucket: true });
  await cluster.json('two', 'bucket', 'create', NAME, BUCKETS[1], '--object-lock', '--owner', 'admin');
  const listed = await cluster.json<BucketReport[]>('two', 'bucket', 'list', NAME);
  t.same(listed.map(({ partition }) => partition).sort(), [0, 1], 'each partition has one bucket');
  const checks = await Promise.all(BUCKETS.map((bucket) => useFeatures(follower, bucket, cluster.endpoints.two)));
  for (const check of checks) await check(t, follower);
  for (const pool of [FIRST, `${NAME}.1`]) await cluster.json('two', 'snapshot', 'create', pool, 'before');

  const { failures, rounds } = await underLoad([leader, follower], async () => {
    for (const node of ['two', 'one', 'two'] as const) await cluster.move(node);
  });
  t.same(failures, [], `no request of ${rounds} rounds has failed`);
  for (const check of checks) await check(t, leader, true);
  for (const pool of [FIRST, `${NAME}.1`]) {
    t.match(JSON.stringify(await cluster.json('one', 'snapshot', 'diff', pool, 'before')), /\/parts"/);
  }

  await t.test('commands find the partition of a bucket', async (t) => {
    for (const bucket of BUCKETS) {
      const { url } = await cluster.json<ShareReport>(
        'one',
        'share',
        '--pool',
        NAME,
        `s3://${bucket}/versioned`,
        '--user',
        'admin',
      );
      t.equal(await (await fetch(url)).text(), 'second');
    }
    t.match(await cluster.json('one', 'user', 'show', NAME, 'admin'), { buckets: [...BUCKETS].sort() });
    t.notMatch(
      await cluster.etcd.etcdctl(['get', '--prefix', '/']),
      /salaries|invoices/,
      'etcd holds no name of a bucket',
    );
  });

  await t.test('temporary credentials work, and are revoked, in all partitions', async (t) => {
    const reader = await cluster.createKey('reader');
    await cluster.json('one', 'role', 'create', NAME, 'viewer', '--policy', 'read-only', '--trust-user', 'reader');
    const { credentials: session } = await callSts(
      { url: cluster.endpoints.one },
      cluster.client('one', reader),
      'AssumeRole',
      assuming('viewer'),
    );
    const clients = NODES.map((node) => cluster.client(node, session));
    const outcomes = async (): Promise<Set<string>> =>
      new Set(
        await Promise.all(clients.flatMap((s3) => BUCKETS.map((bucket) => codeOf(get(s3, bucket, 'versioned'))))),
      );
    t.same(await outcomes(), new Set(['none']));
    await cluster.json('one', 'key', 'disable', NAME, reader.accessKeyId);
    t.same(await outcomes(), new Set(['InvalidToken']));
  });

  await t.test('a clean stop of the leader fails no request through another node', async (t) => {
    const stop = async (): Promise<void> => {
      await cluster.json('two', 'stop', NAME);
      await leader.listBuckets({});
    };
    t.same((await underLoad([leader, leader], stop)).failures, []);
  });
});
