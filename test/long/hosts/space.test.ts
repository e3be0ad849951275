/** A cluster reclaims the space of partly unused blobs, also for a write to another partition (I18). */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { randomBytes } from 'node:crypto';
import { getPriority } from 'node:os';
import * as s3 from '@aws-sdk/client-s3';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { MiB } from '../../../src/base/limits.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { Machines } from '../../support/cluster/rig/machines.js';

const own = (host: string): string => `--advertise ${host} --listen :9000 --disk /mnt/a`;
const HOSTS = ['h1', 'h2', 'h3'];
const CONTENT = randomBytes(8 * MiB);
const KEPT_BYTES = 5 * MiB;

t.test('a cluster that is nearly full', { skip: lacksOwnNetwork || lacksEtcd(), bail: true }, async (t) => {
  const machines = await Machines.create(t, HOSTS.length);
  for (const host of HOSTS) await machines.limitDisks(t, host, '192M');
  await machines.run('h1', `ostraka cluster create big ${own('h1')} --partitions 2 --lease 20s`);
  const join = (host: string) =>
    machines.run(host, `ssh h1 ostraka cluster invite big | ostraka cluster join big --invite-file - ${own(host)}`);
  for (const host of HOSTS.slice(1)) await join(host);
  const { daemon_pid: pid } = await machines.json<{ daemon_pid: number }>('h1', 'ostraka status big-store');
  t.ok(pid > 0 && getPriority(pid) === getPriority(), 'the store does not outrank etcd, with which it shares a unit');
  const key = await machines.json<{ access_key: string; secret_key: string }>('h1', 'ostraka key create big alice');
  const credentials = { accessKeyId: key.access_key, secretAccessKey: key.secret_key };
  const endpoint = `http://${machines.place('h1').address}:9000`;
  const client = new s3.S3Client({
    endpoint,
    region: 'us-east-1',
    forcePathStyle: true,
    credentials,
    defaultsMode: 'legacy',
  });
  t.teardown(() => client.destroy());
  for (const [partition, bucket] of ['sparse', 'whole'].entries()) {
    await machines.run('h1', `ostraka bucket create big.${partition} ${bucket} --owner alice`);
  }
  const { usable_bytes: usableBytes } = await machines.json<StatusReport>('h1', 'ostraka status big.0');
  t.ok(
    usableBytes > 200 * MiB && usableBytes < 384 * MiB,
    `the partition knows the size of the stores: ${usableBytes}`,
  );

  /** Leaves a blob of which an object uses five eighths. */
  const putSparse = async (Key: string): Promise<void> => {
    const Bucket = 'sparse';
    await client.send(new s3.PutObjectCommand({ Bucket, Key: 'source', Body: CONTENT }));
    const { UploadId } = await client.send(new s3.CreateMultipartUploadCommand({ Bucket, Key }));
    const part = {
      Bucket,
      Key,
      UploadId,
      PartNumber: 1,
      CopySource: `${Bucket}/source`,
      CopySourceRange: `bytes=0-${KEPT_BYTES - 1}`,
    };
    const { CopyPartResult } = await client.send(new s3.UploadPartCopyCommand(part));
    const MultipartUpload = { Parts: [{ PartNumber: 1, ETag: CopyPartResult?.ETag }] };
    await client.send(new s3.CompleteMultipartUploadCommand({ Bucket, Key, UploadId, MultipartUpload }));
    await client.send(new s3.DeleteObjectCommand({ Bucket, Key: 'source' }));
  };
  const sparseObjects = Math.floor((0.5 * usableBytes) / KEPT_BYTES);
  for (let count = 0; count < sparseObjects; count++) await putSparse(String(count));
  const { space } = await machines.json<StatusReport>('h1', 'ostraka status big.0');
  t.ok(must(space ?? undefined, 'the partition is open').reclaimable_bytes > 0.15 * usableBytes, JSON.stringify(space));

  // This is more than is free, and the partition that writes it has nothing to reclaim.
  const Body = randomBytes(Math.floor(0.33 * usableBytes));
  await t.resolves(client.send(new s3.PutObjectCommand({ Bucket: 'whole', Key: 'large', Body })));
  for (let count = 0; count < sparseObjects; count++) {
    const found = await client.send(new s3.GetObjectCommand({ Bucket: 'sparse', Key: String(count) }));
    t.ok(CONTENT.subarray(0, KEPT_BYTES).equals(await must(found.Body, 'it has a body').transformToByteArray()));
  }
  t.match((await machines.run('h1', 'ostraka compact big --watch')).stdout, /Compact freed/);
  t.match(await machines.run('h1', 'ostraka check big'), { code: 0 });

  await machines.fill('h2', MiB);
  await machines.reinstall('h2');
  t.match((await join('h2')).stdout, /taken its disks back/, 'a reinstalled host returns although its store is full');
});
