/**
 * Tests that all processes of a server together stay below 600 MiB during a PUT and a GET of 5 GiB, and during 64
 * parallel uploads.
 */
import { createHash, randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import * as s3 from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { peakMemory } from '../../bench/s3/usage.js';
import { S3Pool } from '../../support/s3-pool.js';
import { bySoak } from '../../support/tier.js';

// The bounds on memory are those of a small machine. A larger one has larger caches.
process.env.OSTRAKA_MEMORY = '512MiB';

const LIMIT_BYTES = 600 * MiB;
const DAEMON_LIMIT_BYTES = 450 * MiB;
/** Each upload is larger than a blob, and all together are more than twice the limit. */
const PARALLEL_MEBIBYTES = bySoak(24, 40);
const Bucket = 'memory';
const PIECE = randomBytes(MiB);

const served = await S3Pool.create(t);
const { pool } = served;
const client = served.clientFor(served.credentials, { requestHandler: { httpAgent: { maxSockets: 64 } } });
await client.send(new s3.CreateBucketCommand({ Bucket }));

function streamOf(mebibytes: number): { Body: Readable; ContentLength: number } {
  return { Body: Readable.from(new Array<Buffer>(mebibytes).fill(PIECE)), ContentLength: mebibytes * MiB };
}

async function md5Of(stream: Readable): Promise<string> {
  const digest = createHash('md5');
  for await (const piece of stream) digest.update(piece as Buffer);
  return `"${digest.digest('hex')}"`;
}

async function download(Key: string): Promise<string> {
  return md5Of((await client.send(new s3.GetObjectCommand({ Bucket, Key }))).Body as Readable);
}

async function staysSmall<T>(t: Test, what: string, act: () => Promise<T>): Promise<T> {
  const [result, peakBytes] = await peakMemory(pool.root, act);
  t.ok(peakBytes > 0 && peakBytes < LIMIT_BYTES, `${what}: a peak of ${Math.round(peakBytes / MiB)} MiB`);
  const daemonBytes = (await pool.memory()).peakBytes;
  t.ok(daemonBytes < DAEMON_LIMIT_BYTES, `the daemon alone: ${Math.round(daemonBytes / MiB)} MiB`);
  return result;
}

const upload = (Key: string, mebibytes: number) =>
  client.send(new s3.PutObjectCommand({ Bucket, Key, ...streamOf(mebibytes) }));

t.test('one large object', async (t) => {
  const { ETag } = await staysSmall(t, 'a PUT of 5 GiB', () => upload('large', 5 * 1024));
  t.equal(await staysSmall(t, 'its GET', () => download('large')), ETag);
  await client.send(new s3.DeleteObjectCommand({ Bucket, Key: 'large' }));
});

t.test('many objects at once', async (t) => {
  const keys = Array.from({ length: 64 }, (_, i) => `parallel/${i}`);
  const stored = await staysSmall(t, '64 parallel uploads', () =>
    Promise.all(keys.map((key) => upload(key, PARALLEL_MEBIBYTES))),
  );
  const read = await staysSmall(t, 'their parallel GETs', () => Promise.all(keys.map(download)));
  t.same(
    new Set([...stored.map((each) => each.ETag), ...read]),
    new Set([await md5Of(streamOf(PARALLEL_MEBIBYTES).Body)]),
  );
});
