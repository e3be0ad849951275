/** A change of the S3 settings interrupts no transfer of a cluster, and holds on all nodes when the command returns. */
import { PutObjectCommand } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import t from 'tap';
import type { S3Report } from '../../../src/admin/monitoring/api/server-report.js';
import { EncryptedCluster, NAME, NODES } from '../../support/cluster/encrypted-cluster.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { holdUpload } from '../../support/held-upload.js';
import { freePort } from '../../support/ports.js';

/** Each partition gets one. */
const BUCKETS = ['first', 'second'];
/** The nodes also find a change by themselves, so one round could pass by chance. */
const ROUNDS = 3;

t.test('s3 set during uploads', { skip: lacksEtcd() }, async (t) => {
  const cluster = await EncryptedCluster.start(t);
  const key = await cluster.createKey('ann', '--admin');
  const s3 = cluster.client('one', key);
  for (const Bucket of BUCKETS) {
    await cluster.json('one', 'bucket', 'create', NAME, Bucket);
    await cluster.json('one', 'bucket', 'set', NAME, Bucket, '--acls');
    await s3.putObject({ Bucket, Key: 'page', Body: 'page', ACL: 'public-read' });
  }
  const uploads: (() => Promise<string>)[] = [];
  for (const node of NODES) {
    const signer = cluster.client(node, key, { requestChecksumCalculation: 'WHEN_REQUIRED' });
    for (const Bucket of BUCKETS) {
      uploads.push(await holdUpload(t, await getSignedUrl(signer, new PutObjectCommand({ Bucket, Key: node }))));
    }
  }
  const set = (...options: string[]): Promise<S3Report> => cluster.json('two', 's3', 'set', NAME, ...options);
  /** `fetch` keeps its connections alive. */
  const statuses = async (): Promise<number[]> => {
    const urls = NODES.flatMap((node) => BUCKETS.map((bucket) => `${cluster.endpoints[node]}/${bucket}/page`));
    const responses = await Promise.all(urls.map((url) => fetch(url, { method: 'HEAD' })));
    return [...new Set(responses.map(({ status }) => status))];
  };

  for (let round = 0; round < ROUNDS; round++) {
    const report = await set('--block-public-access');
    t.same(await statuses(), [403]);
    t.equal(report.unconfirmed, undefined);
    await set('--no-block-public-access');
    t.same(await statuses(), [200]);
  }
  await set('--workers', '2');
  t.same(await statuses(), [200]);
  const listen = `127.0.0.1:${await freePort()}`;
  await set('--listen', listen);
  cluster.endpoints.two = `http://${listen}`;
  t.same(await statuses(), [200]);

  t.same(await Promise.all(uploads.map((finish) => finish())), ['ok', 'ok', 'ok', 'ok']);
});
