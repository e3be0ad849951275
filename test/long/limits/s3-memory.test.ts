/** Tests that the daemon stays below 450 MiB resident during a PUT and a GET of 5 GiB, and during 64 parallel uploads. */
import { createHash, randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import * as s3 from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { S3Pool } from '../../support/s3-pool.js';

const LIMIT_BYTES = 450 * MiB;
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

async function staysSmall(t: Test, what: string): Promise<void> {
  const { peakBytes } = await pool.memory();
  t.ok(peakBytes < LIMIT_BYTES, `${what}: a peak of ${Math.round(peakBytes / MiB)} MiB`);
}

t.test('one large object', async (t) => {
  const { ETag } = await client.send(new s3.PutObjectCommand({ Bucket, Key: 'large', ...streamOf(5 * 1024) }));
  await staysSmall(t, 'a PUT of 5 GiB');
  t.equal(await download('large'), ETag);
  await staysSmall(t, 'its GET');
  await client.send(new s3.DeleteObjectCommand({ Bucket, Key: 'large' }));
});

t.test('many objects at once', async (t) => {
  const keys = Array.from({ length: 64 }, (_, i) => `parallel/${i}`);
  const stored = await Promise.all(keys.map((Key) => client.send(new s3.PutObjectCommand({ Bucket, Key, ...streamOf(40) }))));
  await staysSmall(t, '64 parallel uploads');
  const expected = await md5Of(streamOf(40).Body);
  t.same(new Set([...stored.map((each) => each.ETag), ...(await Promise.all(keys.map(download)))]), new Set([expected]));
  await staysSmall(t, 'their parallel GETs');
});
