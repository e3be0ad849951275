/**
 * Tests what browsers and the clients of other servers rely on: ignored parameters, listed metadata, ids as text and
 * content types.
 */
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import t from 'tap';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { randomIdText } from '../../../../src/base/data/ids.js';
import { refuse } from '../../../../src/base/errors.js';
import { isSubResource } from '../../../../src/frontend/s3/protocol/parameters.js';
import { Bucket, codeOf, ServedRig } from './fixture.js';

const rig = await ServedRig.open(t);
const { s3, objects } = rig;

const isNumber = (text = '0'): boolean => !Number.isNaN(Number(text));
const allow = (Action: string, resource: string, Condition?: object): object => ({
  Effect: 'Allow',
  Principal: '*',
  Action,
  Condition,
  Resource: `arn:aws:s3:::${resource}`,
});
const policyOf = (...Statement: object[]): string => JSON.stringify({ Version: '2012-10-17', Statement });
const anonymous = (target: string, method = 'GET'): Promise<Response> => fetch(rig.url + target, { method });

t.test('unknown parameters are ignored', async (t) => {
  await s3.putObject({ Bucket, Key: 'site.css', Body: 'p{}', ACL: 'public-read' });
  for (const query of ['v=3', '1712345678', 'utm_source=a&fbclid=1', 'v=1&v=2', 'session=7&prefix=a', 'constructor']) {
    t.equal(await (await anonymous(`/photos/site.css?${query}`)).text(), 'p{}', query);
  }
  t.equal((await anonymous('/photos/site.css?partNumber=1&partNumber=2')).status, 400);
  t.equal((await anonymous('/photos/site.css?torrent')).status, 501);
  t.equal(
    await rig.raw({ method: 'PUT', path: '/photos/new', query: { trace: ['b', 'a'] } }),
    'none',
    'a signature covers every value',
  );
  t.equal(await rig.text('new'), '');
  t.equal(await rig.raw({ method: 'GET', path: '/photos', query: { metrics: ['a', 'b'] } }), 'NotImplemented');
});

t.test('an ignored parameter satisfies no condition', async (t) => {
  await s3.putBucketPolicy({
    Bucket,
    Policy: policyOf(allow('s3:ListBucket', Bucket, { StringEquals: { 's3:prefix': 'open/' } })),
  });
  t.equal((await anonymous('/photos?prefix=open/')).status, 200);
  t.equal((await anonymous('/photos?prefix=open/', 'HEAD')).status, 403);
  await s3.deleteBucketPolicy({ Bucket });
});

t.test('every sub-resource with which the AWS SDK writes is known', async (t) => {
  const sdk = dirname(createRequire(import.meta.url).resolve('@aws-sdk/client-s3/package.json'));
  const schemas = await readFile(join(sdk, 'dist-es/schemas/schemas_0.js'), 'utf8');
  const names = [...schemas.matchAll(/"(?:PUT|POST|DELETE)", "\/[^"?]*\?(?!x-id)([\w-]+)/g)].map(
    ([, name = '']) => name,
  );
  t.ok(names.length > 40);
  t.same(
    names.filter((name) => !isSubResource(name)),
    [],
  );
});

t.test('a listing with metadata=true shows what the sender may read', async (t) => {
  const described = {
    Metadata: { 'mc-attrs': 'mode:<1>', 'a*b': 'odd' },
    ContentType: 'text/x-note',
    Tagging: 'k=v%20w',
  };
  for (const Key of ['m/both', 'm/none', 'm/read']) await s3.putObject({ Bucket, Key, Body: 'x', ...described });
  const Policy = policyOf(
    ...['s3:ListBucket', 's3:ListBucketVersions'].map((action) => allow(action, Bucket)),
    ...['s3:GetObject', 's3:GetObjectTagging', 's3:GetObjectVersion'].map((action) => allow(action, 'photos/m/both')),
    allow('s3:GetObject', 'photos/m/read'),
  );
  await s3.putBucketPolicy({ Bucket, Policy });
  const extras = async (query: string): Promise<(string | undefined)[]> => {
    const xml = await (await anonymous(`/photos?prefix=m/&${query}`)).text();
    return [...xml.matchAll(/<\/StorageClass>(.*?)<\/(?:Contents|Version)>/g)].map(([, extra]) => extra);
  };
  const shown =
    '<UserMetadata><content-type>text/x-note</content-type><X-Amz-Meta-Mc-Attrs>mode:&lt;1&gt;</X-Amz-Meta-Mc-Attrs></UserMetadata>';
  t.same(await extras('list-type=2&metadata=true'), [`${shown}<UserTags>k=v%20w</UserTags>`, '', shown]);
  t.same(await extras('versions&metadata=true'), [shown, '', '']);
  t.same(await extras('list-type=2'), ['', '', '']);
  await s3.deleteBucketPolicy({ Bucket });
});

t.test('no id looks like a number', async (t) => {
  const object = { Bucket: '123', Key: 'k' };
  await s3.createBucket({ Bucket: '123' });
  await s3.putBucketVersioning({ Bucket: '123', VersioningConfiguration: { Status: 'Enabled' } });
  const ids: (string | undefined)[] = [];
  for (let count = 0; count < 20; count++) {
    for (const id of [
      (await s3.createMultipartUpload(object)).UploadId,
      (await s3.putObject({ ...object, Body: '' })).VersionId,
      (await s3.deleteObject(object)).VersionId,
    ]) {
      ids.push(id);
    }
  }
  const random = seededRandom(1);
  ids.push(...Array.from({ length: 500 }, () => randomIdText(random, 4)));
  // The base64 of this key is "0400".
  for (const Key of ['\u04cd4', '\u04cd5']) await s3.putObject({ Bucket, Key, Body: '' });
  const listing = { Bucket, Prefix: '\u04cd', MaxKeys: 1 };
  const { NextContinuationToken } = await s3.listObjectsV2(listing);
  const { ContinuationToken: afterBucket } = await s3.listBuckets({ MaxBuckets: 1 });
  t.same([...ids, NextContinuationToken, afterBucket].filter(isNumber), []);
  for (const ContinuationToken of [NextContinuationToken, '0400']) {
    t.has((await s3.listObjectsV2({ ...listing, ContinuationToken })).Contents, [{ Key: '\u04cd5' }]);
  }
  for (const ContinuationToken of [afterBucket, '123']) {
    t.has((await s3.listBuckets({ ContinuationToken })).Buckets, [{ Name: Bucket }]);
  }
});

t.test('an object without a content type gets that of its extension', async (t) => {
  const expected = {
    'a/Index.HTML': 'text/html',
    'b.svg': 'image/svg+xml',
    html: 'binary/octet-stream',
    'c.css/': 'binary/octet-stream',
  };
  for (const [Key, type] of Object.entries(expected)) {
    await objects.put(Key, '');
    t.equal((await s3.headObject({ Bucket, Key })).ContentType, type, Key);
  }
  await s3.putObject({ Bucket, Key: 'b.svg', Body: '', ContentType: 'text/plain' });
  t.equal((await s3.headObject({ Bucket, Key: 'b.svg' })).ContentType, 'text/plain');
});

t.test('PutBucketTagging answers 200', async (t) => {
  t.equal(
    (await s3.putBucketTagging({ Bucket, Tagging: { TagSet: [{ Key: 'a', Value: 'b' }] } })).$metadata.httpStatusCode,
    200,
  );
});

t.test('a document may begin with a byte order mark', async (t) => {
  const Policy = policyOf(allow('s3:GetObject', 'photos/site.css'));
  await s3.putBucketPolicy({ Bucket, Policy: `\ufeff${Policy}` });
  t.equal((await s3.getBucketPolicy({ Bucket })).Policy, Policy);
  await s3.putBucketPolicy({ Bucket, Policy: policyOf(allow('s3:PutObjectTagging', 'photos/site.css')) });
  const body = '\ufeff<?xml version="1.0"?><Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>';
  t.equal((await fetch(`${rig.url}/photos/site.css?tagging`, { method: 'PUT', body })).status, 200);
  t.equal(await codeOf(s3.putBucketPolicy({ Bucket, Policy: `\ufeff\ufeff${Policy}` })), 'MalformedPolicy');
});

t.test("MinIO's health checks work, also if a bucket has their path", async (t) => {
  for (const check of ['live', 'ready', 'cluster']) t.equal((await anonymous(`/minio/health/${check}`)).status, 200);
  t.equal((await anonymous('/minio/admin/v3/info')).status, 501);
  t.capture(objects.store, 'checkWritable', () => refuse('EROFS', 'read-only'));
  t.same(
    [(await anonymous('/minio/health/cluster')).status, (await anonymous('/minio/health/live')).status],
    [503, 200],
  );
  await s3.createBucket({ Bucket: 'minio' });
  await s3.putObject({ Bucket: 'minio', Key: 'health/live', Body: 'mine' });
  for (const method of ['GET', 'HEAD']) t.match(await anonymous('/minio/health/live', method), { status: 200 });
  t.same(
    [await (await anonymous('/minio/health/live')).text(), await rig.text('health/live', { Bucket: 'minio' })],
    ['', 'mine'],
  );
  t.equal((await anonymous('/minio/other')).status, 403);
});
