/** A cluster, through the command line, whose etcd is restored from a snapshot or runs out of space. */
import { randomBytes } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { CreateBucketCommand, DeleteObjectCommand, GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, FIRST, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { s3ClientOf } from '../../support/cluster/rig/load.js';
import { until, type Teardown } from '../../support/pool.js';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';

const options = { skip: lacksEtcd(), timeout: 2_400_000 };
const content = randomBytes(400_000);

interface Client {
  create(Bucket: string): Promise<unknown>;
  put(Bucket: string, Key: string): Promise<unknown>;
  remove(Bucket: string, Key: string): Promise<unknown>;
  has(Bucket: string, Key: string): Promise<boolean>;
}

async function clientOf(t: Teardown, node: LoopbackNode): Promise<Client> {
  const key = await node.json<NewKeyReport>('key', 'create', CLUSTER, 'admin', '--admin');
  const s3 = s3ClientOf(node.endpoint, { accessKeyId: key.access_key, secretAccessKey: key.secret_key });
  t.teardown(async () => s3.destroy());
  return {
    create: (Bucket) => s3.send(new CreateBucketCommand({ Bucket })),
    put: (Bucket, Key) => s3.send(new PutObjectCommand({ Bucket, Key, Body: content })),
    remove: (Bucket, Key) => s3.send(new DeleteObjectCommand({ Bucket, Key })),
    async has(Bucket, Key) {
      const { Body } = await s3.send(new GetObjectCommand({ Bucket, Key }));
      return content.equals((await Body?.transformToByteArray()) ?? Buffer.alloc(0));
    },
  };
}

async function checkCodes(node: LoopbackNode): Promise<(number | null)[]> {
  const commands = [['status'], ['cluster', 'status']];
  return Promise.all(
    commands.map(async (command) => (await node.ostraka([...command, CLUSTER, '--check'], true)).code),
  );
}

void t.test('etcd is restored under running nodes, across a change of the leader', options, async (t) => {
  const { etcd, nodes } = await loopbackCluster(t, 2, ['--partitions', '2']);
  const [first, second] = nodes as [LoopbackNode, LoopbackNode];
  for (const partition of [0, 1]) await first.lead(partition);
  const s3 = await clientOf(t, first);
  await s3.create('early');
  await s3.put('early', 'old');
  const snapshot = await etcd.snapshot();
  await second.lead(0);
  await s3.create('late');
  for (const bucket of ['early', 'late']) await s3.put(bucket, 'new');
  await etcd.restore(snapshot);

  await until('both nodes are halted', async () => (await first.report()).nodes.every(({ halted }) => halted), 200_000);
  await t.rejects(s3.has('early', 'old'), { name: 'ServiceUnavailable', message: /etcd was rolled back/ });
  await t.rejects(s3.has('late', 'new'), { name: 'ServiceUnavailable' });
  const problems = [{ code: 'etcd-rolled-back', message: /ostraka recover/ }];
  t.match(await first.json<StatusReport>('status', FIRST), { health: 'failing', problems });
  t.match((await second.ostraka(['cluster', 'status', CLUSTER])).stdout, /node1 +halted.*rolled back/s);
  t.same(await checkCodes(first), [7, 7]);
  await first.ostraka(['stop', CLUSTER]);
  t.match((await first.ostraka(['recover', CLUSTER, '--yes'], true)).stderr, /are running.*node2/s);
  await second.ostraka(['stop', CLUSTER]);
  t.match((await first.ostraka(['check', FIRST, '--repair'], true)).stderr, /rolled back/);

  // Both machines reboot.
  for (const { folder } of nodes) await rm(join(folder, 'state', 'working'), { recursive: true });
  const partition = { plan: { source: 'checkpoint' }, result: { lost_blob_count: 0, unknown_blobs: 0 } };
  t.match(await first.json('recover', CLUSTER, '--yes'), { rolled_back: true, partitions: [partition, partition] });
  const listed = (await first.ostraka(['index', 'import', FIRST, 'checkpoint:'], true)).stderr;
  const [, saved = ''] = /(0000\d{3}-\d{10})/.exec(listed) ?? [];
  const imported = await first.json('index', 'import', FIRST, `checkpoint:${saved}`, '--yes');
  t.match(imported, { result: { lost_blob_count: 0 } }, 'the last state before the recovery can be imported');
  for (const node of nodes) await node.ostraka(['serve', CLUSTER]);
  t.same([await s3.has('early', 'old'), await s3.has('early', 'new'), await s3.has('late', 'new')], [true, true, true]);
  await s3.put('late', 'newest');
  for (const pool of [FIRST, `${CLUSTER}.1`]) t.match(await second.json('check', pool, '--data'), { total: 0 });
});

void t.test('reads continue while etcd is full, and writes resume afterwards', options, async (t) => {
  const { etcd, nodes } = await loopbackCluster(t, 2, ['--partitions', '2'], {
    flags: ['--quota-backend-bytes', '8000000'],
  });
  const [first, second] = nodes as [LoopbackNode, LoopbackNode];
  await first.lead(0);
  await second.lead(1);
  const s3 = await clientOf(t, first);
  const buckets = ['one', 'two'];
  for (const bucket of buckets) await s3.create(bucket).then(() => s3.put(bucket, 'old'));
  await etcd.fill();
  for (const bucket of buckets) {
    t.ok(await s3.has(bucket, 'old'));
    await t.rejects(s3.remove(bucket, 'old'), { message: /quota \(NOSPACE\)/ });
    t.ok(await s3.has(bucket, 'old'), 'a refused change is not visible');
    await t.rejects(s3.put(bucket, 'new'), { message: /quota \(NOSPACE\)/ });
  }
  t.match(await first.json<StatusReport>('status', FIRST), {
    health: 'failing',
    problems: [{ code: 'read-only', message: /NOSPACE/ }],
  });
  t.match(await first.report(), { problems: [/alarm disarm/], etcd: [{ alarms: ['NOSPACE'] }] });
  await etcd.relieve();
  for (const bucket of buckets) {
    await until('writes resume', () => s3.put(bucket, 'new').then(Boolean, () => false), 200_000);
  }
  for (const bucket of buckets) t.same([await s3.has(bucket, 'old'), await s3.has(bucket, 'new')], [true, true]);
  await until('the cluster is healthy', async () => (await checkCodes(first)).every((code) => code === 0), 200_000);
  await etcd.members[0]?.kill();
  t.same(await checkCodes(first), [7, 7]);
});
