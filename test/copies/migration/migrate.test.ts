/** Migrates buckets from one pool to another, through a proxy that can damage the answers. */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import * as s3 from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import { migrationFraction } from '../../../src/copies/migration/progress.js';
import type { Migration } from '../../../src/copies/migration/reports.js';
import { run as execute } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { longOnly } from '../../support/tier.js';
import { FaultyProxy, historiesOf, keysIn, migrate, settingsOf } from './support.js';

const [old, fresh] = await Promise.all([
  S3Pool.create(t, { mounted: false, disks: 3, s3Arguments: ['--trusted-proxy', '127.0.0.1'] }),
  S3Pool.create(t, { mounted: false, disks: 3 }),
]);
const proxy = await FaultyProxy.before(t, old.endpoint);
const run = (...more: string[]) => migrate(fresh.pool, proxy.endpoint, old.credentials, ...more);
const put = (
  Bucket: string,
  Key: string,
  Body: string | Buffer,
  more: Partial<s3.PutObjectCommandInput> = {},
  to = old,
) =>
  to.client.send(new s3.PutObjectCommand({ Bucket, Key, Body: Buffer.from(Body), ContentType: 'text/plain', ...more }));
const remove = (Bucket: string, Key: string, VersionId?: string) =>
  old.client.send(new s3.DeleteObjectCommand({ Bucket, Key, VersionId }));
const versioning = (Bucket: string, Status: 'Enabled' | 'Suspended') =>
  old.client.send(new s3.PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status } }));
const tag = (Bucket: string, Key: string, Value: string, to = old) =>
  to.client.send(new s3.PutObjectTaggingCommand({ Bucket, Key, Tagging: { TagSet: [{ Key: 'state', Value }] } }));
const read = async (Bucket: string, Key: string) =>
  (await fresh.client.send(new s3.GetObjectCommand({ Bucket, Key }))).Body?.transformToString();
const inDays = (days: number): Date => new Date(Date.now() + days * 86_400_000);

async function agree(test: Test, ...buckets: string[]): Promise<void> {
  for (const bucket of buckets) {
    test.strictSame(
      await historiesOf(fresh.client, bucket),
      await historiesOf(old.client, bucket, /^secret/),
      `the versions of ${bucket}`,
    );
    test.strictSame(
      await settingsOf(fresh.client, bucket),
      await settingsOf(old.client, bucket),
      `the settings of ${bucket}`,
    );
  }
}

await t.test('the first run copies histories, locks and settings, and lists what it leaves out', async (t) => {
  await old.client.send(new s3.CreateBucketCommand({ Bucket: 'mixed' }));
  await put('mixed', 'a', 'before versioning');
  await versioning('mixed', 'Enabled');
  await put('mixed', 'a', 'second', {
    Tagging: 'k=v w&x=',
    Metadata: { colour: 'red' },
    CacheControl: 'no-store',
    WebsiteRedirectLocation: '/b',
  });
  await remove('mixed', 'a');
  await remove('mixed', 'only a marker');
  for (const key of ['d/', 'd', 'd/f', '../+ü%&\n', 'twice', 'twice']) {
    await put('mixed', key, key === 'd/' ? '' : 'same');
  }
  await versioning('mixed', 'Suspended');
  await remove('mixed', 'd/f');
  await put('mixed', 'twice', 'null');
  const key = randomBytes(16).toString('hex');
  const secret = new s3.PutObjectCommand({
    Bucket: 'mixed',
    Key: 'secret',
    Body: 'x',
    SSECustomerAlgorithm: 'AES256',
    SSECustomerKey: key,
  });
  secret.middlewareStack.add(
    (next) => (args) => {
      Object.assign((args.request as { headers: object }).headers, { 'x-forwarded-proto': 'https' });
      return next(args);
    },
    { step: 'build' },
  );
  await old.client.send(secret);
  const upload = { Bucket: 'mixed', Key: 'parts' };
  const { UploadId } = await old.client.send(
    new s3.CreateMultipartUploadCommand({ ...upload, ContentType: 'a/b', ChecksumAlgorithm: 'CRC32' }),
  );
  const Parts: s3.CompletedPart[] = [];
  for (const Body of [randomBytes(5 * 2 ** 20 + 1), randomBytes(7)]) {
    const PartNumber = Parts.length + 1;
    const { ETag, ChecksumCRC32 } = await old.client.send(
      new s3.UploadPartCommand({ ...upload, UploadId, PartNumber, Body }),
    );
    Parts.push({ PartNumber, ETag, ChecksumCRC32 });
  }
  await old.client.send(new s3.CompleteMultipartUploadCommand({ ...upload, UploadId, MultipartUpload: { Parts } }));
  const CORSRules = [{ AllowedOrigins: ['https://a.example'], AllowedMethods: ['GET'] }];
  await old.client.send(new s3.PutBucketCorsCommand({ Bucket: 'mixed', CORSConfiguration: { CORSRules } }));
  await old.client.send(
    new s3.PutBucketWebsiteCommand({ Bucket: 'mixed', WebsiteConfiguration: { IndexDocument: { Suffix: 'a.html' } } }),
  );
  const Rules = [{ ID: 'old', Status: 'Enabled', Filter: { Prefix: 'tmp/' }, Expiration: { Days: 9 } } as const];
  await old.client.send(
    new s3.PutBucketLifecycleConfigurationCommand({ Bucket: 'mixed', LifecycleConfiguration: { Rules } }),
  );

  await old.client.send(new s3.CreateBucketCommand({ Bucket: 'locked', ObjectLockEnabledForBucket: true }));
  await put('locked', 'free', 'from before the default retention');
  await put('locked', 'held', 'x', {
    ObjectLockLegalHoldStatus: 'ON',
    ObjectLockMode: 'COMPLIANCE',
    ObjectLockRetainUntilDate: inDays(1),
  });
  const ObjectLockConfiguration = {
    ObjectLockEnabled: 'Enabled',
    Rule: { DefaultRetention: { Mode: 'GOVERNANCE', Days: 3 } },
  } as const;
  await old.client.send(new s3.PutObjectLockConfigurationCommand({ Bucket: 'locked', ObjectLockConfiguration }));

  // A damaged version stops its key, and keeps the lifecycle rules back. A broken connection is continued.
  let cuts = 1;
  let reads = 0;
  const damage = (body: Buffer): void => {
    body.writeUint8(reads);
    reads++;
  };
  proxy.fault = ({ method, url = '' }) => {
    if (/\/a\?versionId=0/.test(url)) return damage;
    if (method !== 'GET' || !url.includes('partNumber=1') || cuts === 0) return undefined;
    cuts--;
    return 'cut';
  };
  const damaged = await run();
  t.equal(damaged.code, 1);
  t.match(damaged.problems, [/^mixed\/a: the bytes from the source do not match/, /^mixed\/secret: .*SSE-C/]);
  t.equal(await read('mixed', 'a'), 'before versioning');
  t.equal((await settingsOf(fresh.client, 'mixed')).lifecycle, undefined);

  proxy.fault = () => undefined;
  t.match(await run(), { code: 10, copied: 2, problems: { length: 1 }, buckets: { locked: { state: 'complete' } } });
  await agree(t, 'mixed', 'locked');
  t.notOk(
    proxy.requests.some((each) => !/^(GET|HEAD) /.test(each)),
    'the source was only read',
  );
});

await t.test(
  'a later run follows the source, but keeps what clients have written here',
  { skip: longOnly },
  async (t) => {
    await old.client.send(new s3.CreateBucketCommand({ Bucket: 'plain' }));
    for (const key of ['replaced', 'deleted', 'both', 'tagged', 'tagged here', 'raced']) {
      await put('plain', key, 'first');
    }
    t.match(await run('--bucket', 'plain'), { code: 0, copied: 6 });
    for (const key of ['both', 'own']) await put('plain', key, 'written here', {}, fresh);
    for (const key of ['replaced', 'both', 'raced']) await put('plain', key, 'second');
    await remove('plain', 'deleted');
    await tag('plain', 'tagged', 'new');
    await tag('plain', 'tagged here', 'mine', fresh);
    await tag('locked', 'held', 'new');
    await old.client.send(
      new s3.PutObjectLegalHoldCommand({ Bucket: 'locked', Key: 'held', LegalHold: { Status: 'OFF' } }),
    );
    await old.client.send(
      new s3.PutBucketTaggingCommand({ Bucket: 'locked', Tagging: { TagSet: [{ Key: 'team', Value: 'a' }] } }),
    );
    await old.client.send(new s3.DeleteBucketCorsCommand({ Bucket: 'mixed' }));
    const { DeleteMarkers = [] } = await old.client.send(
      new s3.ListObjectVersionsCommand({ Bucket: 'mixed', Prefix: 'a' }),
    );
    await remove('mixed', 'a', DeleteMarkers[0]?.VersionId);
    await put('mixed', 'twice', 'another null version');

    proxy.fault = async ({ url }) =>
      void (url === '/plain/raced' && (await put('plain', 'raced', 'written here', {}, fresh)));
    const kept = await run();
    proxy.fault = () => undefined;
    t.match(kept.problems, [
      /^mixed\/a: .*--delete/,
      /SSE-C/,
      /^plain\/both: a client has written.*only at the source/,
      /^plain\/deleted: .*--delete/,
      /^plain\/raced: a client has changed/,
    ]);
    t.equal(await read('plain', 'deleted'), 'first');

    t.match(await run('--delete'), { code: 10, copied: 0, buckets: { plain: { removed_versions: 1, left_out: 2 } } });
    await agree(t, 'mixed', 'locked');
    const here = await historiesOf(fresh.client, 'plain');
    const there = await historiesOf(old.client, 'plain');
    t.strictSame([here.replaced, here.tagged, here.deleted], [there.replaced, there.tagged, undefined]);
    t.match(here['tagged here'], [{ tags: ['state=mine'] }]);
    for (const key of ['both', 'own', 'raced']) t.equal(await read('plain', key), 'written here');
  },
);

await t.test('a pool that has taken over the address of its source loses nothing', { skip: longOnly }, async (t) => {
  const before = await historiesOf(fresh.client, 'mixed');
  const { problems, copied } = await migrate(
    fresh.pool,
    fresh.endpoint,
    fresh.credentials,
    '--delete',
    '--new-address',
  );
  t.strictSame([problems, copied], [[], 0]);
  t.strictSame(await historiesOf(fresh.client, 'mixed'), before);
  await fresh.pool.ostraka(['check', fresh.pool.name]);
});

await t.test('bytes that the source has damaged are kept, and listed by every run', { skip: longOnly }, async (t) => {
  await old.client.send(new s3.CreateBucketCommand({ Bucket: 'rotten' }));
  await put('rotten', 'a', 'abc');
  proxy.fault = ({ url }) => (url === '/rotten/a' ? (body) => body.write('x') : undefined);
  for (const copied of [1, 0]) {
    t.match(await run('--bucket', 'rotten'), { code: 10, copied, problems: [/copied as the source sends it/] });
  }
  t.equal(await read('rotten', 'a'), 'xbc');
});

await t.test(
  'lifecycle rules see the ages that the versions had, and equal times keep their order',
  { skip: longOnly },
  async (t) => {
    await old.client.send(new s3.CreateBucketCommand({ Bucket: 'aged' }));
    await versioning('aged', 'Enabled');
    await put('aged', 'a', 'same', { Tagging: 'n=1' });
    await remove('aged', 'a');
    await put('aged', 'a', 'same', { Tagging: 'n=2' });
    const Rules = [
      {
        Status: 'Enabled',
        Filter: {},
        Expiration: { Days: 30 },
        NoncurrentVersionExpiration: { NoncurrentDays: 30 },
      } as const,
    ];
    await old.client.send(
      new s3.PutBucketLifecycleConfigurationCommand({ Bucket: 'aged', LifecycleConfiguration: { Rules } }),
    );
    const backdate = (body: Buffer): number =>
      body.write(body.toString().replace(/(?<=<LastModified>)[^<]+/g, '2020-02-02T20:20:20.000Z'));
    proxy.fault = ({ url = '' }) => (url.includes('versions=') ? backdate : undefined);
    // The pool would apply the rules within a minute, so a disabled copy of them stays until the test has looked.
    await fresh.client.send(new s3.CreateBucketCommand({ Bucket: 'aged' }));
    const disabled = { Rules: Rules.map((rule) => ({ ...rule, Status: 'Disabled' as const })) };
    await fresh.client.send(
      new s3.PutBucketLifecycleConfigurationCommand({ Bucket: 'aged', LifecycleConfiguration: disabled }),
    );
    for (const copied of [3, 0]) {
      t.match(await run('--bucket', 'aged'), { copied, problems: [/lifecycle rules: .*a setting of its own/] });
    }
    t.match((await historiesOf(fresh.client, 'aged')).a, [{ tags: ['n=2'] }, { ETag: undefined }, { tags: ['n=1'] }]);
    await fresh.client.send(
      new s3.PutBucketLifecycleConfigurationCommand({ Bucket: 'aged', LifecycleConfiguration: { Rules } }),
    );
    await fresh.pool.ostraka(['lifecycle', 'run', fresh.pool.name, 'aged']);
    t.equal(
      (await fresh.client.send(new s3.ListObjectsV2Command({ Bucket: 'aged' }))).KeyCount,
      0,
      'the current version has expired',
    );
    t.notMatch(JSON.stringify(await historiesOf(fresh.client, 'aged')), /n=1/, 'and so has the older one');
  },
);

await t.test(
  'a delete marker on either side neither hides nor removes a copy silently',
  { skip: longOnly },
  async (t) => {
    proxy.fault = () => undefined;
    await old.client.send(new s3.CreateBucketCommand({ Bucket: 'markers' }));
    await put('markers', 'null', 'only copy');
    await versioning('markers', 'Enabled');
    await put('markers', 'live', 'x');
    t.match(await run('--bucket', 'markers'), { code: 0, copied: 2 });
    const live = { Bucket: 'markers', Key: 'live' };
    const { VersionId } = await fresh.client.send(new s3.DeleteObjectCommand(live));
    t.match(await run('--bucket', 'markers'), { code: 10, problems: [/live: .*delete marker hides/] });
    await fresh.client.send(new s3.DeleteObjectCommand({ ...live, VersionId }));
    await versioning('markers', 'Suspended');
    await remove('markers', 'null');
    t.match(await run('--bucket', 'markers'), { code: 10, copied: 0, problems: [/null: .*--delete/] });
    t.equal(await read('markers', 'null'), 'only copy');
    t.match(await run('--bucket', 'markers', '--delete'), { code: 0, buckets: { markers: { removed_versions: 1 } } });
    await agree(t, 'markers');
  },
);

await t.test('a run shows its progress while it copies', { skip: longOnly }, async (t) => {
  await old.client.send(new s3.CreateBucketCommand({ Bucket: 'slow' }));
  for (const key of 'abcd') await put('slow', key, '12345');
  let release = (): void => undefined;
  const held = new Promise<undefined>((resolve) => (release = () => resolve(undefined)));
  proxy.fault = ({ url }) => (url === '/slow/d' ? held : undefined);
  const ended = run('--bucket', 'slow');
  let shown: Migration[] = [];
  while (!shown.some((each) => each.total_versions !== null && each.done_versions >= 3)) {
    const { stdout } = await fresh.pool.ostraka(['migrate', fresh.pool.name, '--json'], { mayFail: true });
    shown = (JSON.parse(stdout) as { buckets: Migration[] }).buckets.filter(({ bucket }) => bucket === 'slow');
  }
  release();
  t.match(shown, [{ state: 'copying', done_versions: 3, done_bytes: 15, total_versions: 4, total_bytes: 20 }]);
  t.equal(migrationFraction(shown), 0.75);
  t.match(await ended, { code: 0, buckets: { slow: { done_versions: 4, done_bytes: 20 } } });
});

await t.test('a dry run changes nothing, and wrong input is explained', { skip: longOnly }, async (t) => {
  await old.client.send(new s3.CreateBucketCommand({ Bucket: 'later' }));
  await put('later', 'a', 'abc');
  t.match(await run('--bucket', 'later', '--dry-run'), {
    code: 0,
    buckets: { later: { copied_versions: 1, copied_bytes: 3 } },
  });
  const fails = (args: string[], keys = old.credentials) =>
    fresh.pool.ostraka(['migrate', fresh.pool.name, ...args], { env: keysIn(fresh.pool, keys), mayFail: true });
  t.match(await fails(['--from', old.endpoint, '--bucket', 'absent']), { code: 3, stderr: /NoSuchBucket/ });
  t.match(await fails(['--from', old.endpoint], { ...old.credentials, secretAccessKey: 'wrong' }), {
    code: 6,
    stderr: /SignatureDoesNotMatch/,
  });
  t.match(await fails(['--from', `${old.endpoint}/later`]), { code: 2, stderr: /--bucket/ });
  t.notMatch((await fails(['--from', old.endpoint.replace('//', '//me:hunter2@')])).stderr, /hunter2/);
  const { Buckets = [] } = await fresh.client.send(new s3.ListBucketsCommand({}));
  t.notOk(Buckets.some(({ Name }) => Name === 'later' || Name === 'absent'));
});

await t.test(
  'a source with a private authority is read over TLS, and a full quota ends the run',
  { skip: longOnly },
  async (t) => {
    const cert = join(old.pool.root, 'cert.pem');
    const key = join(old.pool.root, 'key.pem');
    const subject = ['-subj', '/CN=source', '-addext', 'subjectAltName=IP:127.0.0.1'];
    await execute('openssl', [
      'req',
      '-x509',
      '-newkey',
      'rsa:2048',
      '-nodes',
      '-days',
      '2',
      ...subject,
      '-keyout',
      key,
      '-out',
      cert,
    ]);
    for (const { client } of [old, fresh]) await client.send(new s3.CreateBucketCommand({ Bucket: 'secure' }));
    await put('secure', 'large', randomBytes(20_000_000));
    const expected = await historiesOf(old.client, 'secure');
    await old.pool.ostraka(['s3', 'enable', old.pool.name, '--listen', '127.0.0.1:0', '--cert', cert, '--key', key]);
    const endpoint = await old.findEndpoint();
    const over = (...more: string[]) => migrate(fresh.pool, endpoint, old.credentials, '--bucket', 'secure', ...more);
    await t.rejects(over(), /TLS connection[^]*--ca/);
    const limit = (bytes: string) =>
      fresh.pool.ostraka(['quota', 'set', fresh.pool.name, '--bucket', 'secure', '--bytes', bytes]);
    await limit('1M');
    t.match(await over('--ca', cert), { code: 1, buckets: { secure: { state: 'failed', error: /quota/ } } });
    await limit('1G');
    t.match(await over('--ca', cert), { code: 0, copied: 1 });
    t.strictSame(await historiesOf(fresh.client, 'secure'), expected);
  },
);
