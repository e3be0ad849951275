/** Tests that S3 gives nothing that the permissions of the files deny, and opens no file to local users (I24). */
import type { S3 } from '@aws-sdk/client-s3';
import t from 'tap';
import { ACCESS_ACL, DEFAULT_ACL } from '../../../../src/engine/namespace/api/acl.js';
import { passStep, START } from '../../../../src/frontend/s3/lifecycle/pass.js';
import { BucketRig } from '../../../engine/objects/fixture.js';
import { codeOf } from '../operations/fixture.js';
import { DoorsRig, encodeAcl, openPolicy, read, SHARED as Bucket } from './rig.js';

const NOBODY = 65_534;
const ANN = 1001;
const DENIED = 'AccessDenied';

async function list(client: S3, Delimiter?: string): Promise<(string | undefined)[]> {
  const { Contents = [], CommonPrefixes = [] } = await client.listObjectsV2({ Bucket, Delimiter });
  return [...Contents.map(({ Key }) => Key), ...CommonPrefixes.map(({ Prefix }) => Prefix)];
}

const put = (client: S3, Key: string): Promise<string> => codeOf(client.putObject({ Bucket, Key, Body: 'new' }));
const remove = (client: S3, Key: string, VersionId?: string): Promise<string> =>
  codeOf(client.deleteObject({ Bucket, Key, VersionId }));

t.test('no operation reaches a file that its permissions, its ACL or its directory close', async (t) => {
  const rig = await DoorsRig.open(t);
  const app = await rig.user('app', NOBODY);
  const ann = await rig.user('ann', ANN);
  await rig.create('shared/open', ANN, 0o644);
  await rig.create('shared/secret', ANN, 0o600);
  await rig.create('shared/barred', ANN, `u::6,u:${NOBODY}:0,g::6,m::6,o::6`);
  await rig.create('shared/lent', ANN, `u::6,g::0,g:${NOBODY}:4,m::4,o::0`);
  await rig.mkdir('shared/mine', ANN, 0o700);
  await rig.create('shared/mine/key', ANN, 0o666);
  await rig.mkdir('shared/dark', ANN, 0o711);
  await rig.create('shared/dark/key', ANN, 0o644);
  const { UploadId } = await app.createMultipartUpload({ Bucket, Key: 'copy' });
  for (const Key of ['secret', 'barred', 'mine/key']) {
    t.equal(await read(ann, Key), `shared/${Key}`, "the owner's answer stays in the server's cache");
    const CopySource = `${Bucket}/${Key}`;
    const calls = [
      app.getObject({ Bucket, Key }),
      app.getObjectAttributes({ Bucket, Key, ObjectAttributes: ['ETag'] }),
      app.getObjectTagging({ Bucket, Key }),
      app.getObjectAcl({ Bucket, Key }),
      app.putObjectTagging({ Bucket, Key, Tagging: { TagSet: [] } }),
      app.putObjectAcl({ Bucket, Key, ACL: 'private' }),
      app.copyObject({ Bucket: 'photos', Key: 'copy', CopySource }),
      app.copyObject({ Bucket, Key, CopySource: `${Bucket}/open` }),
      app.uploadPartCopy({ Bucket, Key: 'copy', UploadId, PartNumber: 1, CopySource }),
      app.putObject({ Bucket, Key, Body: 'new' }),
      app.createMultipartUpload({ Bucket, Key }),
      app.deleteObject({ Bucket, Key }),
    ];
    t.same(new Set(await Promise.all(calls.map(codeOf))), new Set([DENIED]), Key);
    t.match(await app.deleteObjects({ Bucket, Delete: { Objects: [{ Key }] } }), { Errors: [{ Code: DENIED }] });
  }
  t.same([await read(app, 'lent'), await read(app, 'dark/key')], ['shared/lent', 'shared/dark/key']);
  t.equal(await read(app, 'mine/absent'), DENIED, 'a closed directory does not tell what it lacks');
  t.same(
    [await list(app), await list(app, '/')],
    [
      ['lent', 'open'],
      ['lent', 'open'],
    ],
  );
  t.same(await list(ann, '/'), ['barred', 'lent', 'open', 'secret', 'dark/', 'mine/']);

  const { UploadId: late } = await app.createMultipartUpload({ Bucket, Key: 'late' });
  const { ETag } = await app.uploadPart({ Bucket, Key: 'late', UploadId: late, PartNumber: 1, Body: 'new' });
  await rig.create('shared/late', ANN, 0o600);
  const MultipartUpload = { Parts: [{ PartNumber: 1, ETag }] };
  t.equal(await codeOf(app.completeMultipartUpload({ Bucket, Key: 'late', UploadId: late, MultipartUpload })), DENIED);

  await rig.store.buckets.setOwner(rig.bucket(), 'app', { uid: ANN, gid: ANN });
  t.equal(await read(app, 'secret'), 'shared/secret', "the bucket's uid takes the place of the user's");
  await rig.configure('policy', openPolicy(Bucket));
  const guest = await rig.user('guest', ANN, 'own-buckets');
  for (const client of [rig.access.anonymous, guest]) {
    t.same(
      [await read(client, 'secret'), await read(client, 'barred'), await list(client)],
      [DENIED, DENIED, ['open']],
    );
  }
  await rig.mkdir('shared/free', ANN, 0o777);
  await rig.permit(Bucket, 0, 0o700);
  t.same([await put(app, 'made/key'), await put(app, 'free/key')], ['none', DENIED]);
  const answers = [await read(app, 'open'), await read(app, 'made/key'), await list(app)];
  t.same(answers, [DENIED, 'new', ['made/key']], 'a closed published directory shows only what S3 has stored');
});

t.test('a change needs the permission to write, except for what S3 has stored', async (t) => {
  const rig = await DoorsRig.open(t, 0o755);
  const app = await rig.user('app', NOBODY);
  const other = await rig.user('other', 1002);
  await rig.mkdir('shared/fixed', ANN, 0o755);
  await rig.mkdir('shared/sticky', 0, 0o1777);
  await rig.mkdir('shared/free', 0, 0o777);
  for (const key of ['fixed/key', 'sticky/key', 'free/key']) await rig.create(`shared/${key}`, ANN, 0o666);
  await rig.create('shared/free/read-only', ANN, 0o644);
  for (const key of ['fixed/key', 'sticky/key', 'free/read-only']) {
    t.same([await put(app, key), await remove(app, key)], [DENIED, DENIED], key);
  }
  for (const key of ['fixed/new', 'fixed/deep/new', 'fixed/', 'fixed/key/below']) {
    t.equal(await put(app, key), DENIED, key);
  }
  t.equal(await remove(app, 'free/key'), 'none');
  for (const key of ['new', 'made/new', 'a//b']) {
    t.same([await put(app, key), await put(other, key), await remove(app, key)], ['none', 'none', 'none'], key);
  }

  await rig.setAcl('shared/free', 'u::7,g::0,o::0', DEFAULT_ACL);
  await put(app, 'free/made/key');
  t.same([await rig.stat('shared/free/made/key'), await read(other, 'free/made/key')], ['65534:65534 600', DENIED]);
  await put(app, 'taken');
  await rig.permit('shared/taken', ANN, 0o600);
  t.equal(await read(app, 'taken'), DENIED, 'until the mount restricts it');
  await put(app, 'edited');
  await rig.overwrite('shared/edited', 'local');
  t.equal(await put(other, 'edited'), DENIED, 'or changes its content');
});

t.test('a PUT keeps the permissions of a file that not everybody may read', async (t) => {
  const rig = await DoorsRig.open(t);
  const app = await rig.user('app', NOBODY);
  const acl = 'u::6,u:1002:0,g::4,m::4,o::4';
  await rig.create('photos/secret', ANN, 0o4750);
  await rig.create('photos/barred', ANN, acl);
  await rig.create('photos/open', ANN, 0o644);
  await rig.setAcl('photos', 'u::7,u:1003:7,g::7,m::7,o::5', DEFAULT_ACL);
  const aclOf = async (key: string) => rig.pool.namespace.getxattr(await rig.ino(`photos/${key}`), ACCESS_ACL);
  const before = await aclOf('barred');
  for (const Key of ['secret', 'barred', 'open']) await app.putObject({ Bucket: 'photos', Key, Body: 'new' });
  t.same([await rig.stat('photos/secret'), await aclOf('secret')], ['1001:1001 640', undefined]);
  t.same([await rig.stat('photos/barred'), await aclOf('barred')], ['1001:1001 644', before]);
  t.equal(await rig.stat('photos/open'), '65534:65534 664');
});

t.test('older versions and delete markers are as closed as their file', async (t) => {
  const rig = await DoorsRig.open(t);
  const app = await rig.user('app', NOBODY);
  const ann = await rig.user('ann', ANN);
  await rig.mkdir('shared/mine', ANN, 0o700);
  await rig.create('shared/mine/gone', ANN, 0o644);
  await rig.create('shared/closed', ANN, 0o644);
  await rig.create('shared/opened', ANN, 0o600);
  await app.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
  for (const key of ['closed', 'opened']) await rig.overwrite(`shared/${key}`, 'second');
  await rig.permit('shared/closed', ANN, 0o600);
  await rig.permit('shared/opened', ANN, 0o666);
  await rig.unlink('shared/mine/gone');
  await rig.pool.namespace.rmdir(await rig.ino(Bucket), 'mine', { uid: 0, gid: 0, pid: 1 });
  for (const key of ['closed', 'opened', 'mine/gone']) {
    t.same([await read(app, key, Bucket, 'null'), await remove(app, key, 'null')], [DENIED, DENIED], key);
    t.equal(await read(ann, key, Bucket, 'null'), `shared/${key}`);
  }
  await rig.unlink('shared/closed');
  t.equal(await put(app, 'closed'), DENIED, 'a new version would open the older ones');
  const listed = await app.listObjectVersions({ Bucket, Delimiter: '/' });
  t.same(
    [listed.Versions?.map(({ Key }) => Key), listed.DeleteMarkers, listed.CommonPrefixes],
    [['opened'], undefined, undefined],
  );
  const { DeleteMarkers = [] } = await ann.listObjectVersions({ Bucket });
  for (const { Key = '', VersionId } of DeleteMarkers) t.equal(await remove(app, Key, VersionId), DENIED);
  await app.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Suspended' } });
  t.same([await put(app, 'opened'), await remove(app, 'opened')], [DENIED, DENIED], 'either destroys the null version');
});

t.test('listeners and lifecycle rules pass over closed files', async (t) => {
  const rig = await DoorsRig.open(t);
  await rig.user('app', NOBODY);
  const heard: string[] = [];
  const requester = { uid: NOBODY, gid: NOBODY };
  await rig.mkdir('shared/mine', ANN, 0o700);
  await rig.create('shared/secret', ANN, 0o600);
  await rig.create('shared/doomed', ANN, 0o600);
  const stop = await rig.access.served.outbox.listen(rig.bucket(), (event) => heard.push(event?.key ?? ''), requester);
  await rig.create('shared/mine/key', ANN, 0o666);
  await rig.create('shared/mine/other', ANN, 0o666);
  await rig.overwrite('shared/secret', 'second');
  await rig.unlink('shared/doomed');
  await rig.unlink('shared/mine/other');
  await rig.rename('shared/mine', 'shared/ours');
  await rig.create('shared/open', NOBODY, 0o644);
  while (!heard.includes('open')) await new Promise((resolve) => setTimeout(resolve, 10));
  stop();
  t.same(new Set(heard), new Set(['open']));

  const configuration = { Rules: [{ ID: 'all', Status: 'Enabled' as const, Filter: {}, Expiration: { Days: 1 } }] };
  await rig.create('shared/read-only', ANN, 0o644);
  const pass = { store: rig.store, bucket: rig.bucket(), configuration, uploadExpiryDays: 0, dryRun: false };
  const { actions } = await passStep({ ...pass, nowMs: Date.UTC(3000, 0) }, START);
  t.same(
    actions.map(({ key, error }) => [key, error?.code]),
    [
      ['open', undefined],
      ['read-only', 'EACCES'],
    ],
  );
});

t.test('a public ACL has no effect in a new bucket, and a public policy has', async (t) => {
  const rig = await DoorsRig.open(t);
  const app = await rig.user('app', NOBODY, 'own-buckets');
  const guest = await rig.user('guest', NOBODY, 'own-buckets');
  const { anonymous } = rig.access;
  await app.createBucket({ Bucket: 'new', ACL: 'public-read-write' });
  await app.deletePublicAccessBlock({ Bucket: 'new' });
  for (const name of ['new', Bucket]) {
    await app.putObject({ Bucket: name, Key: 'public', Body: 'text', ACL: 'public-read' });
    await app.putObject({ Bucket: name, Key: 'signed', Body: 'text', ACL: 'authenticated-read' });
    await app.putObject({ Bucket: name, Key: 'named', Body: 'text', GrantRead: 'id=guest' });
    const answers = [
      await read(anonymous, 'public', name),
      await read(guest, 'signed', name),
      await read(guest, 'named', name),
    ];
    t.same(answers, [DENIED, DENIED, 'text'], name);
    t.equal(await codeOf(anonymous.listObjectsV2({ Bucket: name })), DENIED);
    t.same((await app.getBucketPolicyStatus({ Bucket: name })).PolicyStatus, { IsPublic: false });
  }
  await rig.configure('acls', 'on');
  t.equal(await read(anonymous, 'public'), 'text', 'the operator can allow it');
  await app.putBucketPolicy({ Bucket: 'new', Policy: openPolicy('new') });
  t.equal(await read(anonymous, 'signed', 'new'), 'text');
  t.equal(await codeOf(anonymous.putObject({ Bucket: 'new', Key: 'signed', Body: 'new' })), 'none');
});

t.test('the user who runs the pool can enter a bucket that belongs to another uid', async (t) => {
  const { pool, bucket } = await BucketRig.open(t, { operatorUid: 500 });
  const acl = await pool.namespace.getxattr(bucket.directory, ACCESS_ACL);
  t.same(acl, encodeAcl('u::7,u:500:7,g::0,m::7,o::0'));
});

t.test('a private directory outlasts its objects, and guards the keys that are no paths', async (t) => {
  const rig = await DoorsRig.open(t);
  const app = await rig.user('app', ANN);
  const { anonymous } = rig.access;
  await rig.configure('policy', openPolicy(Bucket));
  await put(app, 'drafts/first');
  await rig.permit('shared/drafts', ANN, 0o700);
  await app.deleteObject({ Bucket, Key: 'drafts/first' });
  for (const key of ['drafts/next', 'drafts//odd', 'open//odd']) await put(app, key);
  t.same([await read(anonymous, 'drafts/next'), await read(anonymous, 'drafts//odd')], [DENIED, DENIED]);
  t.match(await anonymous.listObjectsV2({ Bucket }), { KeyCount: 1, Contents: [{ Key: 'open//odd' }] });
});

t.test('a copy, an inherited ACL and a directory protect what S3 has stored', async (t) => {
  const rig = await DoorsRig.open(t);
  const ann = await rig.user('ann', ANN);
  const kid = await rig.user('kid', 1002);
  await rig.create('shared/diary', ANN, 0o600);
  await ann.copyObject({ Bucket, Key: 'renamed', CopySource: `${Bucket}/diary` });
  t.same([await read(ann, 'renamed'), await read(kid, 'renamed')], ['shared/diary', DENIED]);

  await rig.mkdir('shared/album', ANN, 0o755);
  await put(ann, 'album/photo');
  t.same([await put(kid, 'album/photo'), await remove(kid, 'album/photo')], [DENIED, DENIED]);

  await put(ann, 'gifts/first');
  await rig.setAcl('shared/gifts', 'u::7,u:1002:0,g::5,m::5,o::5', DEFAULT_ACL);
  await remove(ann, 'gifts/first');
  await put(ann, 'gifts/next');
  t.equal(await read(kid, 'gifts/next'), DENIED);
});

t.test('a closed directory is closed to the public, and is not listed as empty', async (t) => {
  const rig = await DoorsRig.open(t);
  const app = await rig.user('app', NOBODY);
  await rig.configure('policy', openPolicy(Bucket));
  await rig.mkdir('shared/mine', ANN, 0o700);
  t.equal(await codeOf(app.listObjectsV2({ Bucket, Prefix: 'mine/' })), DENIED);
  t.equal(await codeOf(app.listObjectsV2({ Bucket, Prefix: 'absent/' })), 'none');
  await rig.permit(Bucket, ANN, 0o750);
  t.equal(await codeOf(list(app)), DENIED);
  await put(app, 'upload');
  t.same([await read(app, 'upload'), await read(rig.access.anonymous, 'upload')], ['new', DENIED]);
});
