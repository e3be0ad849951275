/**
 * Splits and moves a bucket of an encrypted cluster through the command line, with the features that meet it, and then
 * recovers the cluster.
 */
import { randomBytes } from 'node:crypto';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import * as s3 from '@aws-sdk/client-s3';
import t from 'tap';
import type { RangesReport } from '../../../src/admin/buckets/ranges.js';
import { must } from '../../../src/base/assert.js';
import { inParallel } from '../../../src/base/async/in-parallel.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, FIRST, loopbackCluster } from '../../support/cluster/loopback-cluster.js';
import { Writer } from '../../support/cluster/writer.js';
import { TestPool, until } from '../../support/pool.js';
import { Hook, LIMIT_MS, listing } from '../targets/rig.js';
import { freePort } from '../../support/ports.js';

const Bucket = 'logs';
const POOLS = [FIRST, `${CLUSTER}.1`] as const;
const LARGE = randomBytes(9_000_000);

void t.test('a bucket is split, recovered and joined', { skip: lacksEtcd(), timeout: 1_100_000 }, async (t) => {
  const { root } = await TestPool.create(t, { disks: 0, raw: true });
  const hook = await Hook.start(t);
  const key = ['--key-file', join(root, 'key')];
  await writeFile(join(root, 'key'), randomBytes(256), { mode: 0o600 });
  const { etcd, store, nodes } = await loopbackCluster(t, 1, [
    '--lease',
    '15',
    '--partitions',
    '2',
    '--encrypt',
    ...key,
  ]);
  const node = must(nodes[0], 'it has joined');
  const ostraka = async (...words: string[]): Promise<string> => (await node.ostraka(words)).stdout;
  const writer = await Writer.create(t, node, [Bucket]);
  const { client } = writer;
  const put = (Key: string, Body: Buffer | string = Key) => client.send(new s3.PutObjectCommand({ Bucket, Key, Body }));
  const isWhole = async (Key: string): Promise<boolean> =>
    LARGE.equals(
      await must((await client.send(new s3.GetObjectCommand({ Bucket, Key }))).Body, 'a body').transformToByteArray(),
    );
  await ostraka('bucket', 'move', CLUSTER, Bucket, '--to', '0');
  await ostraka('bucket', 'set', CLUSTER, Bucket, '--versioning');
  await inParallel(
    [...Array(600).keys()],
    16,
    async (at) => void (await put(`many/${at}`, LARGE.subarray(at, at + 3000))),
  );
  for (const Key of ['a-large', 'z-large']) await put(Key, LARGE);
  const { UploadId } = await client.send(new s3.CreateMultipartUploadCommand({ Bucket, Key: 'z-parts' }));
  const { ETag } = await client.send(
    new s3.UploadPartCommand({ Bucket, Key: 'z-parts', UploadId, PartNumber: 1, Body: LARGE }),
  );
  await ostraka('snapshot', 'create', CLUSTER, 'before');
  await store.withClient((other) => other.send(new s3.CreateBucketCommand({ Bucket: 'copy' })));
  await ostraka(
    'target',
    'add',
    CLUSTER,
    'far',
    '--s3',
    store.address('').replace(/\/\/[^?]*/, '//copy'),
    '--bucket',
    Bucket,
  );
  await ostraka('target', 'add', CLUSTER, 'hook', '--webhook', hook.url);
  await ostraka('notification', 'add', CLUSTER, Bucket, 'hook');
  await ostraka('replication', 'add', CLUSTER, Bucket, 'far');

  await t.test('a split under load, while replication catches up', async (t) => {
    await t.rejects(ostraka('bucket', 'move', CLUSTER, Bucket, '--to', '7'), /no partition 7/);
    const split = async (): Promise<unknown> =>
      t.match(
        await ostraka('bucket', 'split', CLUSTER, Bucket, '--at', 'key-3'),
        /Partition 1 has the keys from "key-3"\./,
      );
    t.same(await writer.during(split), []);
    t.match(await node.json('bucket', 'list', CLUSTER), { length: 1 });
    t.match(await node.json('bucket', 'show', POOLS[1], Bucket), {
      ranges: { length: 2 },
      move: null,
      uploads: { count: 1 },
    });
    t.match(await ostraka('upload', 'list', CLUSTER, Bucket), /z-parts/);
    const MultipartUpload = { Parts: [{ ETag, PartNumber: 1 }] };
    await client.send(new s3.CompleteMultipartUploadCommand({ Bucket, Key: 'z-parts', UploadId, MultipartUpload }));
    t.ok(await isWhole('z-parts'));
    const storedBytes = [...(await store.objects())].reduce(
      (sum, [name, bytes]) => sum + (name.includes('partition-1/segments') ? bytes : 0),
      0,
    );
    t.ok(storedBytes < LARGE.length, `partition 1 stores ${storedBytes} bytes`);
    const listed = JSON.stringify(await listing(client, Bucket));
    await until(
      'the target has all objects',
      async () => JSON.stringify(await store.withClient((other) => listing(other, 'copy'))) === listed,
      LIMIT_MS,
    );
    await until('the webhook has the last event', async () => hook.sizes(`${Bucket}/z-parts`).length > 0, LIMIT_MS);
    t.same(hook.sizes(`${Bucket}/z-large`), [], 'a move raises no event');
    await client.send(new s3.CopyObjectCommand({ Bucket, Key: 'a-copy', CopySource: `${Bucket}/z-large` }));
    t.ok(await isWhole('a-copy'));
  });

  await t.test('commands, mounts and snapshots', async (t) => {
    await ostraka('quota', 'set', FIRST, '--bucket', Bucket, '--bytes', '30M');
    for (const Key of ['a-more', 'z-more']) {
      await until(
        'the quota holds',
        () =>
          put(Key).then(
            () => false,
            (error: unknown) => String(error).includes('QuotaExceeded'),
          ),
        LIMIT_MS,
      );
    }
    await ostraka('quota', 'clear', FIRST, '--bucket', Bucket);
    await ostraka('lifecycle', 'set', CLUSTER, Bucket, 'old', '--expire', '30d');
    t.match(await ostraka('lifecycle', 'run', CLUSTER, Bucket, '--dry-run', '--at', '90d'), /a-large[^]*z-large/);
    await client.send(new s3.CreateMultipartUploadCommand({ Bucket, Key: 'z-aborted' }));
    await ostraka('upload', 'abort', CLUSTER, Bucket, '--all');
    t.equal((await client.send(new s3.ListMultipartUploadsCommand({ Bucket }))).Uploads, undefined);
    await ostraka('mount', POOLS[1], node.mountpoint);
    const folder = join(node.mountpoint, Bucket);
    t.notOk((await readdir(folder)).includes('a-large'));
    t.ok(LARGE.equals(await readFile(join(folder, 'z-large'))));
    await t.rejects(writeFile(join(folder, 'z-new'), ''), { code: 'EROFS' });
    await ostraka('unmount', node.mountpoint);
    await t.resolves(ostraka('snapshot', 'restore', FIRST, 'before', `/${Bucket}/z-large`));
    await ostraka('snapshot', 'restore', FIRST, 'before', `/${Bucket}/z-large`, '--to', '/restored');
    await node.ostraka(['snapshot', 'rollback', POOLS[1], 'before', '--yes'], true);
    t.ok(await isWhole('z-large'), 'a rollback leaves the bucket alone');
  });

  await t.test('the ranges survive the loss of etcd, and are then joined', async (t) => {
    const before = await listing(client, Bucket);
    await ostraka('stop', CLUSTER);
    await etcd.wipe();
    await ostraka('recover', CLUSTER, '--yes', ...key);
    for (const pool of POOLS) await ostraka('recover', pool, '--discard-unknown', '--yes', ...key);
    await ostraka(
      'cluster',
      'join',
      CLUSTER,
      ...etcd.arguments,
      ...key,
      '--advertise',
      `https://127.0.0.1:${await freePort()}`,
    );
    for (const partition of [0, 1]) await node.leads(partition);
    t.same(await listing(client, Bucket), before);
    const { ranges } = await node.json<RangesReport>('bucket', 'move', CLUSTER, Bucket, '--to', POOLS[1]);
    t.same(ranges, [{ start: '', end: null, partition: 1 }]);
    t.same(await listing(client, Bucket), before);
    t.same(await writer.missingOn(node), []);
    for (const Key of ['a-large', 'z-large', 'z-parts']) t.ok(await isWhole(Key));
    for (const pool of POOLS) await ostraka('check', pool, '--data');
    t.notMatch(await node.logs(), /internal error|key-3/);
  });
});
