/** An encrypted cluster gains partitions under load, and is then recovered, through the command line. */
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { CopyObjectCommand, ListBucketsCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import type { BucketReport } from '../../../src/admin/buckets/reports.js';
import { must } from '../../../src/base/assert.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, FIRST, loopbackCluster, LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { Writer } from '../../support/cluster/writer.js';
import { TestPool, until } from '../../support/pool.js';
import { Hook } from '../targets/rig.js';

const LIMIT_MS = 200_000;

void t.test('a cluster grows from one partition to three', { skip: lacksEtcd(), timeout: 1_100_000 }, async (t) => {
  const { root } = await TestPool.create(t, { disks: 0, raw: true });
  const hook = await Hook.start(t);
  const key = ['--key-file', join(root, 'key')];
  await writeFile(join(root, 'key'), randomBytes(256), { mode: 0o600 });
  const { etcd, store, nodes } = await loopbackCluster(t, 2, ['--lease', '15', '--encrypt', ...key]);
  const one = must(nodes[0], 'it has joined');
  const two = must(nodes[1], 'it has joined');
  const add = (...more: string[]): Promise<unknown> =>
    two.json('cluster', 'partition', 'add', CLUSTER, ...key, ...more);
  const storesOf = async (pool: string): Promise<string[]> =>
    (await one.json<StatusReport>('status', pool)).disks.map(({ number, path, zone }) =>
      [number, path.replace(/partition-\d/, ''), zone].join(),
    );
  const writer = await Writer.create(t, two, ['first', 'second']);
  // The second command would be refused if the first had added the store.
  t.match(
    (await one.ostraka(['disk', 'add', CLUSTER, store.address('d'), '--dry-run'])).stdout,
    /in use, now/,
    'a dry run',
  );
  await one.ostraka(['disk', 'add', CLUSTER, store.address('d'), '--zone', 'd']);
  await one.ostraka(['disk', 'replace', CLUSTER, '1', store.address('e'), '--watch']);
  await one.ostraka(['disk', 'remove', CLUSTER, '1'], true);
  await one.ostraka(['quota', 'set', FIRST, '--user', 'writer', '--bytes', '1M']);
  await one.ostraka(['target', 'add', CLUSTER, 'hook', '--webhook', hook.url]);
  await one.ostraka(['settings', FIRST, 'compression=zstd:7']);
  await one.ostraka(['class', 'define', FIRST, 'ARCHIVE', '--code', '3+1']);

  await t.test('the second one, under load', async (t) => {
    const failures = await writer.during(async () => {
      t.match(await add(), { partitions: 2, added: [1] });
      await writer.addBucket('third');
      await writer.progress(30);
    });
    t.same(failures, []);
    t.match(await add('--total', '2'), { partitions: 2, added: { length: 0 } });
    t.match(await one.json<BucketReport[]>('bucket', 'list', CLUSTER), [
      { partition: 0 },
      { partition: 0 },
      { partition: 1 },
    ]);
    for (let round = 0; round < 10; round++) {
      t.equal((await writer.client.send(new ListBucketsCommand({}))).Buckets?.length, 3);
    }
    await t.rejects(one.ostraka(['bucket', 'create', `${CLUSTER}.1`, 'first']), /exists/);
    t.same(await storesOf(`${CLUSTER}.1`), await storesOf(FIRST));
    t.match((await one.ostraka(['settings', `${CLUSTER}.1`])).stdout, /zstd:7/);
    t.match((await one.ostraka(['class', 'list', `${CLUSTER}.1`])).stdout, /ARCHIVE/);
    await one.ostraka(['target', 'test', `${CLUSTER}.1`, 'hook']);
    await writer.client.send(new PutObjectCommand({ Bucket: 'third', Key: 'large', Body: randomBytes(400_000) }));
    const copy = (Bucket: string, Key: string) =>
      writer.client.send(new CopyObjectCommand({ Bucket, Key, CopySource: 'third/large' }));
    await copy('first', 'copy');
    for (const [pool, bucket] of [
      [FIRST, 'first'],
      [`${CLUSTER}.1`, 'third'],
    ] as const) {
      await until(
        'the usage is shared',
        async () => ((await one.json<StatusReport>('status', pool)).quotas?.fullest[0]?.bytes_used ?? 0) > 800_000,
        LIMIT_MS,
      );
      await t.rejects(copy(bucket, 'more'), { name: 'QuotaExceeded' });
    }
  });

  await t.test('etcd goes back to before the third one', async (t) => {
    const snapshot = await etcd.snapshot();
    await add();
    await writer.addBucket('fourth');
    for (const node of nodes) await node.ostraka(['stop', CLUSTER]);
    await etcd.restore(snapshot);
    for (const node of nodes) await node.ostraka(['serve', CLUSTER, ...key]);
    await until(
      'the nodes have halted',
      async () => (await one.report()).nodes.every(({ halted }) => halted),
      LIMIT_MS,
    );
    for (const node of nodes) await node.ostraka(['stop', CLUSTER]);
    t.match(await one.json('recover', CLUSTER, '--yes', ...key), { partitions: { length: 3 } });
    await one.ostraka(['serve', CLUSTER, ...key]);
    for (const partition of [0, 1, 2]) await one.leads(partition);
    t.same(await writer.missingOn(one), []);
    await one.ostraka(['stop', CLUSTER]);
  });

  await t.test('a new machine finds all partitions from one store', async (t) => {
    await etcd.wipe();
    const given = [...etcd.arguments, '--disk', store.address('e'), '--yes', ...key];
    const partitions = [['first', 'second'], ['third'], ['fourth']].map((buckets) => ({
      result: { lost_blob_count: 0, buckets },
    }));
    t.match(await new LoopbackNode(root, 'new').json('recover', CLUSTER, ...given), { partitions });
  });
});
