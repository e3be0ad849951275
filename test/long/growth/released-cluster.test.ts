/**
 * Tests that clusters of releases open intact. Each archive holds a snapshot of etcd, the objects of the stores, and
 * the keys and ids that clients were given. The leaders were killed, so the last changes are only in etcd. Never
 * regenerate an archive with a later version.
 * - Commit 89bcf40b wrote `golden/clusters-0.2.0.tar.xz`. It has two clusters, in each of which a second node was
 *   stopped.
 * - Commit 7e19a934 wrote `golden/cluster-ranges.tar.xz`. It moved one bucket to partition 0, and the keys of another
 *   from "m" on to 1.
 */
import { readRegistry } from '../../../src/cluster/registry/registry.js';
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { mkdir, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { S3, type GetObjectCommandInput } from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import { readCheckpoint } from '../../../src/cluster/log/checkpoint-record.js';
import { killAllIn, TestStore } from '../../data/disk/s3/test-store.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { extract, fillStore, STORE_ADDRESS } from '../../support/golden.js';
import { leaveNothing } from '../../support/janitor.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import type { Credentials } from '../../support/s3-pool.js';

const S3_ADDRESS = '127.0.0.1:9001';
const LIMIT_MS = 200_000;

const partitionNamed = (pool: string): string => (pool.includes('.') ? pool : `${pool}.0`);

interface OldBucket {
  readonly Bucket: string;
  readonly pool: string;
  readonly UploadId: string;
  /** The versions of `report`: one under retention, one under a legal hold, and one that follows the delete marker. */
  readonly versions: readonly string[];
  readonly marker: string;
}

interface Answers {
  readonly admin: Credentials;
  readonly alice: Credentials;
  readonly buckets: readonly OldBucket[];
}

const filled = (what: string, bucket: string, bytes = 150_000): string =>
  Buffer.alloc(bytes, `${what} in ${bucket}\n`).toString();
const read = async (s3: S3, input: GetObjectCommandInput): Promise<unknown> =>
  (await s3.getObject(input)).Body?.transformToString();

function clientOf(t: Test, credentials: Credentials): S3 {
  const settings = { region: 'us-east-1', forcePathStyle: true, requestChecksumCalculation: 'WHEN_REQUIRED' } as const;
  const client = new S3({ ...settings, endpoint: `http://${S3_ADDRESS}`, credentials });
  t.teardown(() => client.destroy());
  return client;
}

async function unpack(t: Test, store: TestStore, archive: string): Promise<{ root: string; etcd: TestEtcd }> {
  const root = await mkdtemp(join(tmpdir(), 'ostraka-released-'));
  leaveNothing(root);
  t.teardown(() => rm(root, { recursive: true, force: true, maxRetries: 5 }));
  await extract(archive, root);
  const etcd = await TestEtcd.start(t);
  await etcd.restore(join(root, 'etcd.db'));
  await fillStore(store, join(root, 'store'));
  return { root, etcd };
}

async function expectOldObjects(t: Test, admin: S3, alice: S3, { Bucket, versions, marker }: OldBucket): Promise<void> {
  const report = { Bucket, Key: 'report' };
  const { Versions = [], DeleteMarkers = [] } = await admin.listObjectVersions({ Bucket, Prefix: 'report' });
  t.same([...DeleteMarkers, ...Versions].map(({ VersionId }) => VersionId).reverse(), [...versions, marker]);
  for (const [at, VersionId] of versions.entries()) {
    t.ok((await read(admin, { ...report, VersionId })) === filled(`version ${at + 1}`, Bucket));
  }
  for (const VersionId of versions.slice(0, 2)) {
    await t.rejects(admin.deleteObject({ ...report, VersionId }), { name: 'AccessDenied' });
  }
  const small = { Bucket, Key: 'a/small' };
  t.match(await admin.headObject(small), { ContentType: 'text/plain', Metadata: { colour: 'blue' } });
  t.same((await admin.getObjectTagging(small)).TagSet, [{ Key: 'kind', Value: 'test' }]);
  t.equal(await read(alice, small), filled('small', Bucket, 100), "the bucket's policy lets a user read");
  await t.rejects(alice.deleteObject(small), { name: 'AccessDenied' });
}

/** Returns the content of the object. */
async function finishUpload(s3: S3, { Bucket, UploadId }: OldBucket): Promise<string> {
  const upload = { Bucket, Key: 'unfinished', UploadId };
  const Body = filled('part 1', Bucket, 5 * 2 ** 20);
  await s3.uploadPart({ ...upload, PartNumber: 1, Body });
  const Parts = (await s3.listParts(upload)).Parts?.map(({ PartNumber, ETag }) => ({ PartNumber, ETag }));
  await s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts } });
  return Body + filled('part 2', Bucket);
}

/** Starts a node of the cluster. Each `start` is that of a new machine. */
async function open(t: Test, root: string, etcd: TestEtcd, name: string) {
  const { buckets, ...keys } = JSON.parse(await readFile(join(root, `${name}.json`), 'utf8')) as Answers;
  const admin = clientOf(t, keys.admin);
  const alice = clientOf(t, keys.alice);
  const node = new LoopbackNode(join(root, name), 'node1');
  t.teardown(() => killAllIn(node.folder));
  const key = name === 'encrypted' ? ['--key-file', join(root, 'key')] : [];
  const start = async (): Promise<void> => {
    await rm(node.folder, { recursive: true, force: true });
    await mkdir(node.folder, { recursive: true });
    const addresses = ['--advertise', 'https://127.0.0.1:9401', '--listen', S3_ADDRESS, '--node', node.name];
    await node.ostraka(['cluster', 'join', name, ...etcd.arguments, ...addresses, ...key]);
    await until('all partitions are served', async () => (await admin.listBuckets()).Buckets?.length === 2, LIMIT_MS);
  };
  // A restored etcd revives the lease of the killed node, which holds its name.
  const kv = await etcd.connect(name);
  await until('the old lease has expired', async () => (await readRegistry(kv)).alive.size === 0, LIMIT_MS);
  await start();
  return { buckets, admin, alice, node, key, start };
}

async function upgrade(t: Test, root: string, etcd: TestEtcd, name: string): Promise<void> {
  const { buckets, admin, alice, node, key, start } = await open(t, root, etcd, name);
  const written = new Map<string, string>();
  for (const bucket of buckets) {
    await expectOldObjects(t, admin, alice, bucket);
    await t.rejects(read(admin, { Bucket: bucket.Bucket, Key: 'deleted' }), { name: 'NoSuchKey' });
    written.set(bucket.Bucket, await finishUpload(admin, bucket));
  }
  const kv = await etcd.connect(name);
  const refused = await node.ostraka(['quota', 'set', name, '--uid', '1234', '--bytes', '1G', ...key], true);
  t.match(refused.stderr, /earlier release.*node2 \(stopped\)/);

  await node.ostraka(['cluster', 'leave', name, '--node', 'node2']);
  for (const [partition, { Bucket, pool }] of buckets.entries()) {
    await node.ostraka(['snapshot', 'restore', partitionNamed(pool), 'monday', `/${Bucket}/deleted`]);
    const increments = async (): Promise<boolean> => {
      await admin.putObject({ Bucket, Key: 'new', Body: 'new' });
      return (await readCheckpoint({ kv, partition })).incremental;
    };
    await until('increments have begun', increments, LIMIT_MS, 500);
  }
  await node.ostraka(['cluster', 'partition', 'add', name, ...key]);
  t.match(
    (await node.ostraka(['settings', `${name}.2`, 'upload-expiry'])).stdout,
    /\boff\b/,
    'uploads last as in partition 0',
  );
  await node.ostraka(['stop', name]);
  await start();
  for (const bucket of buckets) {
    const { Bucket, pool } = bucket;
    await expectOldObjects(t, admin, alice, bucket);
    for (const [Key, content] of Object.entries({
      deleted: filled('deleted', Bucket),
      unfinished: written.get(Bucket),
      new: 'new',
    })) {
      t.ok((await read(admin, { Bucket, Key })) === content, Key);
    }
    t.match(await node.json('check', partitionNamed(pool), '--data'), {
      total: 0,
      metadata: { damaged: 0, unverified: 0 },
    });
  }
}

async function continueRanges(t: Test, store: TestStore): Promise<void> {
  const name = 'ranges';
  const { root, etcd } = await unpack(t, store, 'cluster-ranges');
  const kv = await etcd.connect(name);
  for (const partition of [0, 1]) {
    t.ok((await readCheckpoint({ kv, partition })).runs.length > 1, 'the checkpoint has increments');
  }
  const { buckets, admin, alice, node, start } = await open(t, root, etcd, name);
  t.match(await node.json('where', `${name}.0`, '/moved/z/large'), { blobs: [{ lender: 1 }] });
  t.match(await node.json('where', `${name}.1`, '/split/z/large'), { blobs: [{ lender: 0 }] });
  const written = new Map<string, string>();
  for (const bucket of buckets) written.set(bucket.Bucket, await finishUpload(admin, bucket));
  const expectAll = async (): Promise<void> => {
    for (const bucket of buckets) {
      const { Bucket, pool } = bucket;
      await expectOldObjects(t, admin, alice, bucket);
      const keys = (await admin.listObjectsV2({ Bucket })).Contents?.map(({ Key }) => Key);
      t.same(keys, ['a/small', 'new', 'newest', 'report', 'unfinished', 'z/large']);
      const contents = {
        newest: filled('newest', Bucket),
        unfinished: written.get(Bucket),
        'z/large': filled('large', Bucket, 5 * 2 ** 20),
      };
      for (const [Key, content] of Object.entries(contents)) {
        t.ok((await read(admin, { Bucket, Key })) === content, Key);
      }
      t.match(await node.json('check', partitionNamed(pool), '--data'), {
        total: 0,
        metadata: { damaged: 0, unverified: 0 },
      });
    }
  };
  await expectAll();
  await node.ostraka(['bucket', 'move', name, 'moved', '--to', '1']);
  await node.ostraka(['bucket', 'move', name, 'split', '--to', '0']);
  await node.ostraka(['stop', name]);
  await start();
  await expectAll();
}

t.test(
  'the clusters of releases open and go on',
  { skip: lacksOwnNetwork || lacksEtcd(), timeout: 2_400_000 },
  async (t) => {
    await run('ip', ['link', 'set', 'lo', 'up']);
    const store = await TestStore.create(t, { listen: STORE_ADDRESS });
    await t.test('a split and a moved bucket', (t) => continueRanges(t, store));
    const { root, etcd } = await unpack(t, store, 'clusters-0.2.0');
    for (const name of ['plain', 'encrypted']) await t.test(name, (t) => upgrade(t, root, etcd, name));
  },
);
