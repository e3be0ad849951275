/** Tests how identity and bucket policies combine, and that their conditions see what a request really does. */
import t from 'tap';
import { GetObjectCommand, type PutObjectCommandInput, type S3 } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import { Bucket, codeOf } from '../operations/fixture.js';
import { AccessRig, allow, deny, policyOf, sendRaw, toEveryone } from './fixture.js';

const Key = 'a';
const put = (client: S3, more: Partial<PutObjectCommandInput> = {}): Promise<string> =>
  codeOf(client.putObject({ Bucket, Key, Body: 'text', ...more }));
const head = (client: S3, key = Key): Promise<string> => codeOf(client.headObject({ Bucket, Key: key }));
const when = (operator: string, key: string, value: unknown): object => ({
  Condition: { [operator]: { [key]: value } },
});
const inDays = (days: number): Date => new Date(Date.now() + days * 86_400_000);

t.test('a bucket policy', async (t) => {
  const rig = await AccessRig.open(t);
  const main = await rig.user('main', 'own-buckets');
  const other = await rig.user('other');
  const third = await rig.user('third');
  await put(main);
  const Policy = policyOf(
    allow('s3:GetObject', { ...toEveryone, Principal: { AWS: 'arn:aws:iam::000000000000:user/other' } }),
  );
  await main.putBucketPolicy({ Bucket, Policy });
  t.equal((await main.getBucketPolicy({ Bucket })).Policy, Policy);
  t.strictSame([await head(other), await head(third), await head(other, 'missing')], ['none', '403', '403']);
  const unknown = policyOf(deny('s3:*', { ...toEveryone, ...when('Bool', 'aws:MultiFactorAuthPresent', false) }));
  await t.rejects(main.putBucketPolicy({ Bucket, Policy: unknown }), {
    Code: 'MalformedPolicy',
    message: /aws:MultiFactorAuthPresent/,
  });
  t.equal(await head(other), 'none', 'a refused policy changes nothing');
  await rig.configure('policy', unknown);
  t.equal(await head(main), '403', 'a stored policy that cannot be read denies everything');
});

t.test('groups, and changes that take effect at once', async (t) => {
  const rig = await AccessRig.open(t);
  const { accounts } = rig.objects.store;
  const home = allow('s3:*', { Resource: 'arn:aws:s3:::photos/${aws:username}/*' });
  const ann = await rig.user('ann', home, allow('s3:ListBucket', when('StringLike', 's3:prefix', '${aws:username}/*')));
  t.strictSame([await put(ann, { Key: 'ann/a' }), await put(ann, { Key: 'bob/a' })], ['none', 'AccessDenied']);
  t.strictSame([await head(ann, 'ann/missing'), await head(ann, 'bob/missing')], ['404', '403']);
  const list = (Prefix?: string): Promise<string> => codeOf(ann.listObjectsV2({ Bucket, Prefix }));
  t.strictSame([await list('ann/'), await list('an'), await list()], ['none', 'AccessDenied', 'AccessDenied']);
  await accounts.edit((edit) => {
    edit.putPolicy({ name: 'frozen', document: policyOf(deny('s3:Put*')) });
    edit.putGroup({ name: 'staff', policies: ['frozen', 'read-only'] });
    edit.putUser({ name: 'ann', uid: 0, gid: 0, disabled: false, policies: ['of-ann'], groups: ['staff'] });
  });
  t.strictSame([await put(ann, { Key: 'ann/a' }), await list()], ['AccessDenied', 'none']);
  await accounts.edit((edit) => edit.putPolicy({ name: 'frozen', document: '{}' }));
  t.equal(await list('ann/'), 'AccessDenied', 'a policy that cannot be read denies everything');
});

t.test('a key that is disabled, expired or of a disabled user', async (t) => {
  const rig = await AccessRig.open(t);
  const { accounts } = rig.objects.store;
  const main = await rig.user('main', 'own-buckets');
  await put(main);
  const url = await getSignedUrl(main, new GetObjectCommand({ Bucket, Key }));
  const statuses = async (): Promise<unknown[]> => [await head(main), (await fetch(url)).status];
  const [{ id = '' } = {}] = accounts.accessKeys();
  const now = Math.floor(Date.now() / 1000);
  for (const change of [{ disabled: true }, { expiresSeconds: now }]) {
    await accounts.edit((edit) => edit.changeKey(id, change));
    t.strictSame(await statuses(), ['403', 403], JSON.stringify(change));
    await accounts.edit((edit) => edit.changeKey(id, { disabled: false, expiresSeconds: now + 3600 }));
    t.strictSame(await statuses(), ['none', 200]);
  }
  await accounts.edit((edit) =>
    edit.putUser({ name: 'main', uid: 0, gid: 0, disabled: true, policies: ['admin'], groups: [] }),
  );
  t.strictSame(await statuses(), ['403', 403]);
});

t.test('the condition keys of a request', async (t) => {
  const rig = await AccessRig.open(t);
  await rig.objects.put(Key);
  const cases: [operator: string, key: string, matching: unknown, other: unknown][] = [
    ['IpAddress', 'aws:SourceIp', '127.0.0.0/8', '10.0.0.0/8'],
    ['Bool', 'aws:SecureTransport', false, true],
    ['DateLessThan', 'aws:CurrentTime', inDays(1).toISOString(), inDays(-1).toISOString()],
    ['NumericGreaterThan', 'aws:EpochTime', 1e9, 1e10],
    ['StringLike', 'aws:UserAgent', 'aws-sdk-js*', 'curl*'],
    ['ArnEquals', 'aws:PrincipalArn', 'arn:aws:iam::000000000000:user/other', 'arn:aws:iam::000000000000:user/main'],
    ['StringEquals', 'aws:PrincipalType', 'User', 'AssumedRole'],
    ['StringEquals', 's3:authType', 'REST-HEADER', 'REST-QUERY-STRING'],
    ['StringEquals', 's3:signatureversion', 'AWS4-HMAC-SHA256', 'AWS'],
    ['NumericLessThan', 's3:signatureAge', 600_000, 0],
    ['Null', 's3:x-amz-server-side-encryption', true, false],
    ['StringEquals', 'ostraka:BucketOwner', 'main', 'other'],
  ];
  for (const [operator, key, ...values] of cases) {
    const outcomes: string[] = [];
    for (const value of values) {
      outcomes.push(await put(await rig.user('other', allow('s3:PutObject', when(operator, key, value)))));
    }
    t.strictSame(outcomes, ['none', 'AccessDenied'], key);
  }
  const writer = await rig.user('other', 'write-only');
  t.strictSame(
    [await put(writer, { IfNoneMatch: '*' }), await put(writer, { IfMatch: '"0"' })],
    ['PreconditionFailed', 'AccessDenied'],
  );
  const copier = await rig.user(
    'other',
    'admin',
    deny('s3:PutObject', when('StringLike', 's3:x-amz-copy-source', 'photos/a*')),
  );
  for (const CopySource of ['photos/a', '/photos/%61']) {
    t.equal(
      await codeOf(copier.copyObject({ Bucket, Key: 'b', CopySource })),
      'AccessDenied',
      `${CopySource} is the same source`,
    );
  }
});

t.test('conditions on tags', async (t) => {
  const rig = await AccessRig.open(t);
  const main = await rig.user('main', 'own-buckets');
  await put(main, { Key: 'red', Tagging: 'team=red' });
  await put(main, { Key: 'blue', Tagging: 'team=blue' });
  const reader = await rig.user(
    'reader',
    'read-only',
    deny('s3:GetObject', when('StringNotEquals', 's3:ExistingObjectTag/team', 'red')),
  );
  t.strictSame([await head(reader, 'red'), await head(reader, 'blue')], ['none', '403']);

  const red = await rig.user(
    'red',
    allow(['s3:GetObject', 's3:GetObjectTagging']),
    allow('s3:*', when('StringEquals', 's3:RequestObjectTag/team', 'red')),
  );
  t.strictSame(
    [await put(red, { Tagging: 'team=red' }), await put(red, { Tagging: 'team=blue' })],
    ['none', 'AccessDenied'],
  );
  const claim = { 'x-amz-tagging': 'team=red' };
  const tagging = (team: string): string =>
    `<Tagging><TagSet><Tag><Key>team</Key><Value>${team}</Value></Tag></TagSet></Tagging>`;
  const retag = async (team: string): Promise<string> =>
    (await sendRaw(red, { method: 'PUT', path: '/photos/a', query: { tagging: '' }, headers: claim }, tagging(team)))
      .outcome;
  t.strictSame([await retag('red'), await retag('blue')], ['200', 'AccessDenied'], 'the tags of the body count');
  t.equal(
    (await sendRaw(red, { method: 'DELETE', path: '/photos/a', headers: claim })).outcome,
    'AccessDenied',
    'a header without effect',
  );
  const copy = (source: string): Promise<string> =>
    codeOf(red.copyObject({ Bucket, Key, CopySource: `photos/${source}`, Tagging: 'team=red' }));
  t.strictSame(
    [await copy('red'), await copy('blue')],
    ['none', 'AccessDenied'],
    'the tags that a copy inherits count',
  );
  const part = async (client: S3, Tagging: string): Promise<string> => {
    const { UploadId } = await client.createMultipartUpload({ Bucket, Key, Tagging });
    return codeOf(red.uploadPart({ Bucket, Key, UploadId, PartNumber: 1, Body: 'text' }));
  };
  t.strictSame(
    [await part(red, 'team=red'), await part(main, 'team=blue')],
    ['none', 'AccessDenied'],
    'a part has the tags of its upload',
  );
});

t.test('an object that is replaced after the first check is checked again', async (t) => {
  const rig = await AccessRig.open(t);
  const { store } = rig.objects;
  await store.buckets.setVersioning(rig.objects.bucket, { state: 'enabled', objectLock: true });
  const client = await rig.user(
    'other',
    allow('s3:PutObject'),
    allow(['s3:Get*', 's3:PutObject?*'], when('StringEquals', 's3:ExistingObjectTag/open', '1')),
  );
  const requests = {
    copy: () => client.copyObject({ Bucket, Key: 'b', CopySource: 'photos/a', TaggingDirective: 'REPLACE' }),
    getTags: () => client.getObjectTagging({ Bucket, Key }),
    setTags: () => client.putObjectTagging({ Bucket, Key, Tagging: { TagSet: [] } }),
    setAcl: () => client.putObjectAcl({ Bucket, Key, ACL: 'public-read' }),
    hold: () => client.putObjectLegalHold({ Bucket, Key, LegalHold: { Status: 'ON' } }),
  };
  const real = store.head.bind(store);
  for (const [name, request] of Object.entries(requests)) {
    const open = (): Promise<string> => rig.objects.put(Key, 'open', { metadata: new Map([['tags', 'open=1']]) });
    await open();
    t.equal(await codeOf(request()), 'none', name);
    await open();
    store.head = async (...given) => {
      store.head = real;
      const info = await real(...given);
      await rig.objects.put(Key, 'secret');
      return info;
    };
    t.equal(await codeOf(request()), 'AccessDenied', `${name} of a replaced object`);
  }
});

t.test('locks', async (t) => {
  const rig = await AccessRig.open(t);
  await rig.objects.store.buckets.setVersioning(rig.objects.bucket, { state: 'enabled', objectLock: true });
  await rig.configure('bypass', 'admins');
  const main = await rig.user(
    'main',
    'own-buckets',
    deny('s3:PutObjectRetention', when('NumericGreaterThan', 's3:object-lock-remaining-retention-days', 30)),
  );
  const locked = (days: number) => ({ ObjectLockMode: 'GOVERNANCE', ObjectLockRetainUntilDate: inDays(days) }) as const;
  const extend = (days: number): Promise<string> =>
    codeOf(main.putObjectRetention({ Bucket, Key, Retention: { Mode: 'GOVERNANCE', RetainUntilDate: inDays(days) } }));
  t.strictSame([await put(main, locked(31)), await put(main, locked(20))], ['AccessDenied', 'none']);
  t.strictSame([await extend(31), await extend(29)], ['AccessDenied', 'none']);
  t.equal(
    await codeOf(main.putObjectAcl({ Bucket, Key, ACL: 'public-read' })),
    'none',
    'the ACL of a locked object can change',
  );
  t.equal(
    (await rig.anonymous.headObject({ Bucket, Key })).ObjectLockMode,
    undefined,
    'the lock needs its own permission',
  );
  const writer = await rig.user('writer', 'read-write');
  t.strictSame(
    [await put(writer, locked(1)), await put(writer, { ObjectLockLegalHoldStatus: 'ON' })],
    ['AccessDenied', 'AccessDenied'],
  );

  const { VersionId } = await main.headObject({ Bucket, Key });
  const bypass = (client: S3): Promise<string> =>
    codeOf(client.deleteObject({ Bucket, Key, VersionId, BypassGovernanceRetention: true }));
  await main.putBucketPolicy({
    Bucket,
    Policy: policyOf(allow('s3:*', { ...toEveryone, Principal: { AWS: 'main' } })),
  });
  t.equal(await bypass(main), 'AccessDenied', 'the owner cannot grant itself a bypass that the operator withholds');
  t.equal(await bypass(writer), 'AccessDenied');
  t.equal(await bypass(await rig.user('writer', 'read-write', allow('s3:BypassGovernanceRetention'))), 'none');
});
