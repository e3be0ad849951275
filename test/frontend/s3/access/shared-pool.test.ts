/**
 * Tests the ways in which one user of a shared pool might get around a rule, learn too much, or use up what the others
 * need.
 */
import t from 'tap';
import type { S3 } from '@aws-sdk/client-s3';
import { systemClock } from '../../../../src/base/async/clock.js';
import { BUCKET_SETTINGS_CHARS } from '../../../../src/engine/objects/bucket-store.js';
import { PUBLIC_BLOCKS } from '../../../../src/frontend/s3/access/bucket-rules.js';
import { AskedRequest } from '../../../../src/frontend/s3/access/question.js';
import { ACCESS_SETTINGS } from '../../../../src/engine/namespace/api/access-settings.js';
import { versionIdText } from '../../../../src/engine/namespace/api/version-ids.js';
import { owner } from '../../../engine/objects/fixture.js';
import { Bucket, codeOf, type RawRequest } from '../operations/fixture.js';
import { AccessRig, allow, deny, policyOf, sendRaw, toEveryone } from './fixture.js';

const Key = 'a';
const when = (operator: string, key: string, value: unknown): object => ({
  Condition: { [operator]: { [key]: value } },
});
const outcome = async (client: S3, request: RawRequest, body?: string): Promise<string> =>
  (await sendRaw(client, request, body)).outcome;

const rig = await AccessRig.open(t);
const { store } = rig.objects;
const main = await rig.user('main', 'own-buckets');
await rig.objects.put(Key);

t.test('a header that an operation ignores satisfies no condition', async (t) => {
  const red = await rig.user('other', allow('s3:*', when('StringEquals', 's3:RequestObjectTag/team', 'red')));
  const headers = { 'x-amz-tagging': 'team=red', 'x-amz-acl': 'public-read' };
  for (const path of ['/photos/a', '/photos']) {
    t.equal(
      await outcome(red, { method: 'PUT', path, query: { acl: '' }, headers }),
      'AccessDenied',
      `the ACL of ${path}`,
    );
  }
  t.equal(await outcome(red, { method: 'PUT', path: '/fresh', headers }), 'AccessDenied', 'a new bucket');

  const locked = { Bucket: 'locked', Key };
  await main.createBucket({ Bucket: 'locked', ObjectLockEnabledForBucket: true });
  const lock = { ObjectLockMode: 'GOVERNANCE', ObjectLockRetainUntilDate: new Date(Date.now() + 86_400_000) } as const;
  const { VersionId: versionId = '' } = await main.putObject({ ...locked, Body: 'text', ...lock });
  const writer = await rig.user(
    'other',
    'read-write',
    allow('s3:*', when('StringEquals', 's3:x-amz-acl', 'public-read')),
  );
  const bypass = { ...headers, 'x-amz-bypass-governance-retention': 'true' };
  t.equal(
    await outcome(writer, { method: 'DELETE', path: '/locked/a', query: { versionId }, headers: bypass }),
    'AccessDenied',
  );
});

t.test('a Deny matches every spelling that an operation accepts', async (t) => {
  const creator = await rig.user(
    'other',
    'admin',
    deny('s3:*', when('StringEquals', 's3:x-amz-object-ownership', 'ObjectWriter')),
  );
  t.equal(
    await outcome(creator, { method: 'PUT', path: '/fresh', headers: { 'x-amz-object-ownership': 'objectwriter' } }),
    'AccessDenied',
  );
  const lister = await rig.user('other', 'admin', deny('s3:*', when('NumericGreaterThan', 's3:max-keys', 10)));
  const list = (count: string): Promise<string> =>
    outcome(lister, { method: 'GET', path: '/photos', query: { 'max-keys': count.padStart(100, '0') } });
  t.strictSame([await list('0'), await list('10'), await list('11')], ['200', '200', 'AccessDenied']);
});

t.test('a policy that demands If-None-Match prevents every replacement', async (t) => {
  const writer = await rig.user('other', 'read-write', deny('s3:PutObject', when('Null', 's3:if-none-match', true)));
  const put = (key: string, IfNoneMatch?: string): Promise<string> =>
    codeOf(writer.putObject({ Bucket, Key: key, Body: '', IfNoneMatch }));
  t.strictSame(
    [await put('new', '*'), await put(Key, '*'), await put(Key)],
    ['none', 'PreconditionFailed', 'AccessDenied'],
  );
  t.equal(await put(Key, '"another"'), 'AccessDenied');
});

t.test('such a policy can admit the start and the parts of an upload', async (t) => {
  const Condition = { Null: { 's3:if-none-match': true }, Bool: { 's3:ObjectCreationOperation': true } };
  const writer = await rig.user('careful', 'read-write', deny('s3:PutObject', { Condition }));
  const { UploadId } = await writer.createMultipartUpload({ Bucket, Key: 'large' });
  const upload = { Bucket, Key: 'large', UploadId };
  const { ETag } = await writer.uploadPart({ ...upload, PartNumber: 1, Body: 'part' });
  const complete = (IfNoneMatch?: string): Promise<string> =>
    codeOf(
      writer.completeMultipartUpload({ ...upload, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] }, IfNoneMatch }),
    );
  t.strictSame([await complete(), await complete('*')], ['AccessDenied', 'none']);
  t.equal(await codeOf(writer.putObject({ Bucket, Key: 'large', Body: '' })), 'AccessDenied');
});

t.test('a form has the Referer of its request', async (t) => {
  await rig.configure(
    'policy',
    policyOf(allow('s3:PutObject', { ...toEveryone, ...when('StringEquals', 'aws:Referer', 'page') })),
  );
  const body = new FormData();
  body.set('key', 'posted');
  body.set('file', new Blob(['text']));
  const post = async (referer: string): Promise<number> =>
    (await fetch(`${rig.url}/photos`, { method: 'POST', body, headers: { referer } })).status;
  t.strictSame([await post('page'), await post('other')], [204, 403]);
  await rig.configure('policy', undefined);
});

t.test("the completion of another user's upload needs all that its creation needs", async (t) => {
  const writer = await rig.user('other', 'write-only');
  const complete = async (more: object): Promise<string> => {
    const upload = {
      Bucket,
      Key: 'parts',
      UploadId: (await main.createMultipartUpload({ Bucket, Key: 'parts', ...more })).UploadId,
    };
    const { ETag } = await writer.uploadPart({ ...upload, PartNumber: 1, Body: 'text' });
    return codeOf(writer.completeMultipartUpload({ ...upload, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } }));
  };
  t.strictSame(
    [await complete({ ACL: 'public-read' }), await complete({ Tagging: 'a=b' })],
    ['AccessDenied', 'AccessDenied'],
  );
  t.equal(await complete({}), 'none');
});

t.test('a refusal does not reveal that a bucket lacks versioning', async (t) => {
  const VersionId = versionIdText(1);
  const codes = async (client: S3): Promise<unknown[]> => [
    await codeOf(client.getObject({ Bucket, Key, VersionId })),
    await codeOf(client.copyObject({ Bucket, Key: 'copy', CopySource: `photos/a?versionId=${VersionId}` })),
    await client.deleteObjects({ Bucket, Delete: { Objects: [{ Key, VersionId }] } }).then(
      ({ Errors }) => Errors?.[0]?.Code,
      (error: unknown) => (error as Error).name,
    ),
  ];
  t.strictSame(await codes(await rig.user('other', 'write-only')), Array(3).fill('AccessDenied'));
  t.strictSame(await codes(main), Array(3).fill('InvalidArgument'));
});

t.test('CreateBucket succeeds for rclone if the user may use the existing bucket', async (t) => {
  const create = (client: S3, name = Bucket): Promise<string> => codeOf(client.createBucket({ Bucket: name }));
  for (const policies of [['read-write'], ['write-only'], ['read-write', 'own-buckets']]) {
    t.equal(await create(await rig.user('other', ...policies)), 'BucketAlreadyOwnedByYou', policies.join());
  }
  t.equal(await create(await rig.user('other', 'read-write'), 'fresh'), 'AccessDenied');
  await rig.configure('policy', policyOf(allow('s3:*', toEveryone)));
  t.equal(
    await create(await rig.user('other', 'own-buckets')),
    'BucketAlreadyExists',
    "an owner cannot pass a bucket off as another's",
  );
  await rig.configure('policy', undefined);
  t.equal(await create(await rig.user('main', 'own-buckets', deny('s3:CreateBucket'))), 'BucketAlreadyOwnedByYou');
  await rig.user('main', 'own-buckets');
});

t.test('a header is decoded once, however often a policy names it', async (t) => {
  let reads = 0;
  const headers = new Map(Object.entries({ 'x-amz-copy-source': 'photos/%61', 'x-amz-tagging': 'a=1&b=2' }));
  const get = headers.get.bind(headers);
  headers.get = (name) => {
    reads++;
    return get(name);
  };
  const client = { address: '127.0.0.1', secure: false };
  const sender = { identity: undefined, signature: undefined, client, headers, query: new Map() };
  const asked = new AskedRequest({ region: '', clock: systemClock }, sender, {
    action: 's3:PutObject',
    content: { headers },
  });
  const values = ['a', 'b', 'c'].flatMap((tag) => [
    asked.value('s3:x-amz-copy-source', ''),
    asked.value('s3:requestobjecttag', tag),
  ]);
  t.strictSame(values, ['photos/a', '1', 'photos/a', '2', 'photos/a', undefined]);
  t.equal(reads, 2);
});

t.test('a DeleteObjects yields after each key that takes long to authorise', async (t) => {
  const state = { addedMs: 0, yields: 0 };
  const clock = {
    ...systemClock,
    monotonicMs: () => systemClock.monotonicMs() + (state.addedMs += 2),
    yield: () => {
      state.yields++;
      return systemClock.yield();
    },
  };
  const client = await (await AccessRig.open(t, { clock })).user('other');
  const Objects = Array.from({ length: 15 }, () => ({ Key }));
  t.equal(await codeOf(client.deleteObjects({ Bucket, Delete: { Objects } })), 'AccessDenied');
  t.ok(state.yields >= Objects.length);
});

t.test('the settings of buckets are limited for each owner and for the pool', async (t) => {
  const settings = new Map([['padding', 'x'.repeat(128 * 1024)]]);
  const fitting = BUCKET_SETTINGS_CHARS.ofOwner / (128 * 1024);
  const create = (name: string, user: string): Promise<unknown> =>
    store.buckets.create({ name, owner: user, creator: owner, settings });
  for (let i = 0; i < fitting; i++) await create(`greedy-${i}`, 'greedy');
  await t.rejects(create('greedy-more', 'greedy'), { reason: 'MetadataTooLarge', message: /one owner/ });
  const first = store.buckets.get('greedy-0') ?? rig.objects.bucket;
  const tags = `a=${'b'.repeat(200)}`;
  await t.rejects(store.buckets.configure(first, 'tags', tags), { reason: 'MetadataTooLarge', message: /one owner/ });
  await t.resolves(rig.configure('tags', tags), 'another owner is not affected');
  await rig.configure('tags', undefined);
  await t.resolves(store.buckets.configure(first, 'padding', 'y'.repeat(128 * 1024)), 'a setting can be replaced');
  await t.resolves(
    store.buckets.configure(first, ACCESS_SETTINGS.publicBlocks, PUBLIC_BLOCKS.join()),
    'the bucket can be made private',
  );
  const many = async (): Promise<void> => {
    for (let i = 0; i < BUCKET_SETTINGS_CHARS.ofPool / (128 * 1024); i++) await create(`user-${i}`, `user-${i}`);
  };
  await t.rejects(many(), { reason: 'MetadataTooLarge', message: /a pool/ });
});
