/**
 * Tests MinIO's defaults, and what its buckets and users get without them. The expected answers are those of its
 * release of January 2025.
 */
import { createHmac } from 'node:crypto';
import { PutObjectCommand, type S3 } from '@aws-sdk/client-s3';
import { createPresignedPost } from '@aws-sdk/s3-presigned-post';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import t from 'tap';
import { asMinioPolicy } from '../../../../src/frontend/s3/policy/minio.js';
import { checkNoLeadingSlashes } from '../../../../src/frontend/s3/protocol/leading-slashes.js';
import { BucketRig } from '../../../engine/objects/fixture.js';
import { codeOf } from '../operations/fixture.js';
import { assuming, callSts, putRole } from '../sts/fixture.js';
import { AccessRig, allow, deny, policyOf, sendRaw } from './fixture.js';

const Bucket = 'photos';
const limits = { failures: 1_000_000 };
const minio = await AccessRig.open(t, { compat: 'minio', limits });
const plain = await AccessRig.open(t, { limits });
const admin = await minio.user('root', 'admin');
const keys = async (Prefix = ''): Promise<unknown[]> =>
  (await admin.listObjectsV2({ Bucket, Prefix })).Contents?.map(({ Key }) => Key) ?? [];
const isPublic = async (rig: AccessRig, Key: string): Promise<boolean> =>
  (await fetch(`${rig.url}/photos/${Key}`, { method: 'HEAD' })).ok;

async function post(s3: S3, Key: string, Fields = {}): Promise<number> {
  const { url, fields } = await createPresignedPost(s3, { Bucket, Key, Fields });
  const body = new FormData();
  for (const [name, value] of Object.entries(fields)) body.set(name, value);
  body.set('file', new Blob(['x']), 'x');
  return (await fetch(url, { method: 'POST', body })).status;
}

t.test('leading slashes are dropped', async (t) => {
  t.equal(
    (await sendRaw(admin, { method: 'DELETE', path: '/photos//' })).outcome,
    'InvalidURI',
    'a slash does not name the bucket',
  );
  await admin.putObject({ Bucket, Key: '//a +ü', Body: 'x' });
  await admin.copyObject({ Bucket, Key: '/b', CopySource: `/photos/${encodeURIComponent('/a +ü')}?versionId=null` });
  await post(admin, '/c');
  t.same([await keys(), await keys('/')], [['a +ü', 'b', 'c'], []]);
  await admin.createMultipartUpload({ Bucket, Key: '/d' });
  t.equal((await admin.listMultipartUploads({ Bucket, Prefix: '/d' })).Uploads?.[0]?.Key, 'd');
  const { Deleted, Errors } = await admin.deleteObjects({ Bucket, Delete: { Objects: [{ Key: '/b' }, { Key: '/' }] } });
  t.same([Deleted, Errors?.length, await keys()], [[{ Key: 'b' }], 1, ['a +ü', 'c']]);
});

t.test('policies see the key that the store gets', async (t) => {
  const Key = '/secret/a';
  await admin.putObject({ Bucket, Key, Body: 'x' });
  const user = await minio.user('ann', 'read-write', deny('s3:*', { Resource: 'arn:aws:s3:::photos/secret/*' }));
  const Condition = { StringLike: { 's3:x-amz-copy-source': 'photos/secret/*' } };
  const copier = await minio.user('bob', 'read-write', deny('s3:PutObject', { Condition }));
  t.equal(await codeOf(user.getObject({ Bucket, Key })), 'AccessDenied');
  t.equal(await codeOf(user.deleteObjects({ Bucket, Delete: { Objects: [{ Key }] } })), 'AccessDenied');
  t.equal(await post(user, Key), 403);
  for (const each of [user, copier]) {
    t.equal(await codeOf(each.copyObject({ Bucket, Key: 'k', CopySource: `photos/${Key}` })), 'AccessDenied');
  }
});

t.test('any region and Signature Version 2 are accepted', async (t) => {
  const key = await admin.config.credentials();
  const wanted = {
    Bucket: 'far',
    ACL: 'public-read',
    CreateBucketConfiguration: { LocationConstraint: 'eu-west-1' },
  } as const;
  await minio.client(key, { region: 'eu-west-1' }).createBucket(wanted);
  t.equal(minio.objects.store.buckets.get('far')?.settings.size, 0, 'the ACL is not stored');
  await admin.putObject({ Bucket, Key: 'link', Body: 'linked' });
  const Expires = String(Math.floor(Date.now() / 1000) + 600);
  const Signature = createHmac('sha1', key.secretAccessKey)
    .update(`GET\n\n\n${Expires}\n/photos//link`)
    .digest('base64');
  const query = new URLSearchParams({ AWSAccessKeyId: key.accessKeyId, Expires, Signature }).toString();
  t.equal(await (await fetch(`${minio.url}/photos//link?${query}`)).text(), 'linked');
});

t.test('any origin is allowed unless the bucket has rules', async (t) => {
  const origin = 'http://app.localhost';
  const headers = { origin, 'access-control-request-method': 'PUT', 'access-control-request-headers': 'authorization' };
  const allowed = (url: string): Promise<unknown[]> =>
    Promise.all(
      ['OPTIONS', 'HEAD'].map(async (method) =>
        (await fetch(url, { method, headers })).headers.get('access-control-allow-origin'),
      ),
    );
  for (const path of ['/', '/photos/a', '/absent/a']) t.same(await allowed(minio.url + path), [origin, origin]);
  await admin.putBucketCors({
    Bucket,
    CORSConfiguration: { CORSRules: [{ AllowedMethods: ['PUT'], AllowedOrigins: ['http://other'] }] },
  });
  for (const { url } of [minio, plain]) t.same(await allowed(`${url}/photos/a`), [null, null]);
});

t.test('ACLs are ignored until the operator switches them on', async (t) => {
  const ACL = 'public-read';
  await (await plain.user('root', 'admin')).putObject({ Bucket, Key: 'early', Body: 'x', ACL });
  for (const isMinio of [false, true]) {
    await plain.configure('migration', JSON.stringify({ seen: {}, last: { from_minio: isMinio } }));
    t.equal(await isPublic(plain, 'early'), !isMinio);
  }
  const URI = 'http://acs.amazonaws.com/groups/global/AllUsers';
  const AccessControlPolicy = { Grants: [{ Grantee: { Type: 'Group', URI }, Permission: 'FULL_CONTROL' } as const] };
  for (const rig of [minio, plain]) {
    const root = await rig.user('root', 'admin');
    const writer = await rig.user('writer', allow(['s3:PutObject', 's3:GetObject']));
    await writer.putObject({ Bucket, Key: 'put', Body: 'x', ACL });
    await writer.copyObject({ Bucket, Key: 'copy', CopySource: 'photos/put', GrantRead: `uri="${URI}"` });
    t.equal(await post(writer, 'form', { acl: ACL }), 204);
    const upload = {
      Bucket,
      Key: 'parts',
      UploadId: (await writer.createMultipartUpload({ Bucket, Key: 'parts', ACL })).UploadId,
    };
    const { ETag } = await writer.uploadPart({ ...upload, PartNumber: 1, Body: 'x' });
    await writer.completeMultipartUpload({ ...upload, MultipartUpload: { Parts: [{ ETag, PartNumber: 1 }] } });
    await root.putObject({ Bucket, Key: 'set', Body: 'x' });
    await root.putObjectAcl({ Bucket, Key: 'set', AccessControlPolicy });
    t.equal(await codeOf(root.putObjectAcl({ Bucket, Key: 'set', ACL })), 'NotImplemented');
    t.equal(await codeOf(root.putBucketAcl({ Bucket, ACL })), 'NotImplemented');
    await rig.configure('acls', 'on');
    for (const Key of ['put', 'copy', 'form', 'parts', 'set']) t.notOk(await isPublic(rig, Key), Key);
    await root.putObjectAcl({ Bucket, Key: 'set', ACL });
    t.ok(await isPublic(rig, 'set'));
    await rig.configure('acls', undefined);
    t.equal(await isPublic(rig, 'set'), rig === minio, 'the option alone leaves a stored ACL in force');
    await root.putObjectAcl({ Bucket, Key: 'set', ACL: 'private' });
    t.notOk(await isPublic(rig, 'set'));
  }
});

t.test('AssumeRole for oneself gives no more than the user has', async (t) => {
  const document = asMinioPolicy(policyOf(allow('s3:ListBucket', { Resource: 'arn:aws:s3:::*' })));
  await plain.objects.store.accounts.edit((edit) => edit.putPolicy({ name: 'imported', document }));
  const own = { RoleArn: 'arn:aws:iam::123456789012:role/any', DurationSeconds: '604800' };
  t.equal((await callSts(plain, await plain.user('native', 'admin'), 'AssumeRole', own)).outcome, 'ValidationError');
  for (const [rig, policy] of [
    [plain, 'imported'],
    [minio, 'read-only'],
  ] as const) {
    const user = await rig.user('app', policy);
    const within = async (bucket: string): Promise<S3> => {
      const Policy = policyOf(allow('s3:*', { Resource: `arn:aws:s3:::${bucket}/*` }));
      return rig.client((await callSts(rig, user, 'AssumeRole', { ...own, Policy }, { region: '' })).credentials);
    };
    const session = await within(Bucket);
    t.equal(await codeOf(session.listObjects({ Bucket })), 'none');
    t.equal(await codeOf(session.putObject({ Bucket, Key: 'k', Body: 'x' })), 'AccessDenied');
    t.equal(await codeOf((await within('other')).listObjects({ Bucket })), 'AccessDenied');
    t.equal((await callSts(rig, session, 'AssumeRole')).outcome, 'AccessDenied');
    t.equal((await callSts(rig, user, 'AssumeRole', assuming('deleted'))).outcome, 'AccessDenied');
    await putRole(rig, 'reader', {});
    t.equal(
      (await callSts(rig, user, 'AssumeRole', { RoleArn: 'arn:aws:iam::1:role/reader' })).outcome,
      'ValidationError',
    );
    for (const action of ['sts:AssumeRole', 'sts:GetSessionToken']) {
      t.equal((await callSts(rig, await rig.user('app', policy, deny(action)), 'AssumeRole')).outcome, 'AccessDenied');
    }
  }
});

t.test('the keys that the option would hide are found', async (t) => {
  const other = await BucketRig.open(t);
  await other.put('a//b');
  await t.resolves(checkNoLeadingSlashes(other.store));
  await other.put('/a');
  await t.rejects(checkNoLeadingSlashes(other.store), /"photos" has keys/);
});

t.test('the requests of web applications get the answers of MinIO', async (t) => {
  for (const [rig, expected] of [
    [minio, [200, 200, 200]],
    [plain, [400, 400, 403]],
  ] as const) {
    const client = await rig.user('webmaster', 'admin');
    await client.createBucket({ Bucket: 'web' });
    await client.putObject({ Bucket: 'web', Key: 'report', Body: 'text' });
    const Statement = [
      { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::web/report' },
    ];
    await client.putBucketPolicy({ Bucket: 'web', Policy: JSON.stringify({ ID: 'exported', Statement }) });
    const upload = await getSignedUrl(client, new PutObjectCommand({ Bucket: 'web', Key: 'photo' }));
    const answers = [
      await fetch(`${rig.url}/web/report?response-content-disposition=attachment`),
      await fetch(`${rig.url}/web/report`, { headers: { authorization: 'Bearer own' } }),
      await fetch(upload, { method: 'PUT', headers: { 'x-amz-acl': 'public-read' }, body: 'jpeg' }),
    ];
    t.same(
      answers.map(({ status }) => status),
      expected,
    );
  }
  const photo = await fetch(`${minio.url}/web/photo`, { headers: { authorization: 'Bearer own' } });
  t.equal(photo.status, 403, 'neither header grants anything');
  const page = await fetch(`${minio.url}/web/report?response-content-type=text/html`);
  t.match(page.headers.get('content-security-policy'), /^sandbox/);
});

t.test('a snowball upload needs the option, and cannot be a form', async (t) => {
  const Metadata = { 'snowball-auto-extract': 'true' };
  const packer = await plain.user('packer', 'admin');
  t.equal(await codeOf(packer.putObject({ Bucket, Key: 'no', Body: '', Metadata })), 'NotImplemented');
  t.equal(await post(admin, 'no', { 'x-amz-meta-snowball-auto-extract': 'true' }), 501);
  t.same(await keys('no'), []);
});
