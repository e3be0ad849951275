/**
 * The maintenance commands on an encrypted cluster, and its recovery after the loss of etcd, through the command line.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, mkdtemp, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { CreateBucketCommand, GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, FIRST, LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { s3ClientOf } from '../../support/cluster/rig/load.js';
import { killAllIn, TestStore } from '../../data/disk/s3/test-store.js';
import { leaveNothing } from '../../support/janitor.js';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';
import { freePort } from '../../support/ports.js';

void t.test('a cluster is maintained, and recovered twice', { skip: lacksEtcd(), timeout: 1_100_000 }, async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'ostraka-recover-'));
  leaveNothing(root);
  const [etcd, store] = await Promise.all([TestEtcd.start(t), TestStore.create(t)]);
  const first = new LoopbackNode(root, 'first');
  const second = new LoopbackNode(root, 'second');
  const firstKey = join(root, 'first.key');
  const secondKey = join(root, 'second.key');
  const exported = join(first.folder, 'export');
  for (const node of [first, second]) t.teardown(() => killAllIn(node.folder));
  for (const file of [firstKey, secondKey]) await writeFile(file, randomBytes(256), { mode: 0o600 });
  await mkdir(dirname(exported));
  const key = ['--key-file', secondKey];
  const failure = async (node: LoopbackNode, ...args: string[]): Promise<string> => {
    const { code, stderr } = await node.ostraka(args, true);
    return code === 0 ? 'succeeded' : stderr;
  };
  const start = async (node: LoopbackNode, keyFile = secondKey): Promise<void> => {
    const listen = `127.0.0.1:${await freePort()}`;
    const addresses = ['--advertise', `https://127.0.0.1:${await freePort()}`, '--listen', listen, '--node', node.name];
    await node.ostraka(['cluster', 'join', CLUSTER, ...etcd.arguments, ...addresses, '--key-file', keyFile]);
    node.endpoint = `http://${listen}`;
    for (const partition of [0, 1]) await node.leads(partition);
  };
  const disks = ['a', 'b', 'c'].flatMap((zone) => ['--disk', store.address(zone)]);
  await first.ostraka([
    'cluster',
    'init',
    CLUSTER,
    ...etcd.arguments,
    ...disks,
    '--partitions',
    '2',
    '--encrypt',
    '--key-file',
    firstKey,
  ]);
  await start(first, firstKey);
  const admin = await first.json<NewKeyReport>('key', 'create', CLUSTER, 'admin', '--admin');
  const credentials = { accessKeyId: admin.access_key, secretAccessKey: admin.secret_key };
  const content = randomBytes(500_000);
  const buckets = ['first-bucket', 'second-bucket'];
  const writer = s3ClientOf(first.endpoint, credentials);
  for (const Bucket of buckets) {
    await writer.send(new CreateBucketCommand({ Bucket }));
    await writer.send(new PutObjectCommand({ Bucket, Key: 'object', Body: content }));
  }
  writer.destroy();
  const readsAll = async ({ endpoint }: LoopbackNode): Promise<boolean> => {
    const reader = s3ClientOf(endpoint, credentials);
    const read = async (Bucket: string): Promise<boolean> => {
      const { Body } = await reader.send(new GetObjectCommand({ Bucket, Key: 'object' }));
      return content.equals((await Body?.transformToByteArray()) ?? Buffer.alloc(0));
    };
    return (await Promise.all(buckets.map(read)).finally(() => reader.destroy())).every(Boolean);
  };

  await t.test('while it runs', async (t) => {
    await first.ostraka(['encryption', 'add-key', CLUSTER, '--key-file', firstKey, '--new-key-file', secondKey]);
    await first.ostraka(['encryption', 'remove-key', CLUSTER, '--key-file', firstKey]);
    await first.ostraka(['disk', 'add', CLUSTER, store.address('d')]);
    await first.ostraka(['index', 'backup', `${CLUSTER}.1`]);
    await first.ostraka(['index', 'export', `${CLUSTER}.1`, exported]);
    t.match(await first.json('check', `${CLUSTER}.1`, '--data'), {
      total: 0,
      health: 'good',
      // Each backup has two copies. A slow machine has made the first daily one by now.
      metadata: { verified: { backup: /^[24]$/ } },
    });
    t.match(await first.json<StatusReport>('status', FIRST), {
      health: 'good',
      disks_may_fail: 1,
      voters: [{ path: /^etcd:/, state: 'online' }],
    });
    t.match(await failure(first, 'disk', 'offline', CLUSTER, '1'), /Stop or start the store itself/);
    t.match(await failure(first, 'recover', CLUSTER, '--yes', ...key), /node is running/);
    t.match(
      await failure(second, 'recover', CLUSTER, ...etcd.arguments, ...disks, '--yes', ...key),
      /needs no recovery/,
    );
    const stores = ['a', 'b', 'c'].flatMap((zone) => ['--disk', store.address(`${zone}/partition-0`)]);
    t.match(await failure(second, 'import', ...stores, ...key), /cannot be imported/);
    t.match(await failure(second, 'destroy', CLUSTER, '--confirm', CLUSTER, ...stores), /belongs to cluster/);
  });

  await t.test('a node restores the cluster', async (t) => {
    await first.ostraka(['stop', CLUSTER]);
    await etcd.wipe();
    t.match(await failure(first, 'recover', CLUSTER, '--key-file', firstKey), /wrong key/);
    t.match(await failure(first, 'recover', CLUSTER, ...key), /only the plan/);
    const { stdout } = await first.ostraka(['recover', CLUSTER, '--yes', ...key]);
    t.match(stdout, /Partition 0: .*Partition 1: .*No file has lost data.*is restored/s);
    await start(first);
    t.ok(await readsAll(first));
  });

  await t.test('a stopped cluster is repaired, and an index is imported', async (t) => {
    await first.ostraka(['stop', CLUSTER]);
    t.match(await first.json('check', `${CLUSTER}.1`, '--repair', ...key), { total: 0 });
    t.match(await first.json('index', 'import', `${CLUSTER}.1`, exported, '--yes', ...key), {
      result: { lost_blob_count: 0 },
    });
    t.match(await first.json('recover', FIRST, '--discard-unknown', '--yes', ...key), { discarded: true });
  });

  await t.test('a new machine restores the checkpoints', async (t) => {
    await etcd.wipe();
    const partition = { plan: { source: 'checkpoint' }, result: { lost_blob_count: 0, buckets: { length: 1 } } };
    // One store names the others.
    const given = [...etcd.arguments, '--disk', store.address('c'), '--yes', ...key];
    t.match(await second.json('recover', CLUSTER, ...given), { partitions: [partition, partition] });
    await start(second);
    t.ok(await readsAll(second));
    t.match(await second.json('check', FIRST, '--data'), {
      total: 0,
      health: 'degraded',
      problems: [{ code: 'undecided' }],
    });
    await second.ostraka(['stop', CLUSTER]);
    const accepted = await second.json('recover', CLUSTER, '--discard-unknown', '--yes', ...key);
    t.match(accepted, { partitions: [{ discarded: true }, { discarded: true }] });
  });
});
