/** Tests what S3 clients and lifecycle rules can do with a mirror. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { passStep, START } from '../../../../src/frontend/s3/lifecycle/pass.js';
import { setMirror } from '../../../engine/namespace/mirror-rows.js';
import { changesOf, encodeStream, outgoing, receiveStream, streamOf } from '../../../engine/history/mirrors/support.js';
import { rollBack } from '../../../engine/history/rollback/rig.js';
import { AccessRig, allow, policyOf, toEveryone } from '../access/fixture.js';
import { Bucket, codeOf, ServedRig } from './fixture.js';

const rig = await ServedRig.open(t);
const { s3, objects } = rig;
const { store, bucket, pool } = objects;
for (const Key of ['top/key', 'beside']) await s3.putObject({ Bucket, Key, Body: 'old' });
const top = await objects.existing('top');

async function expired(): Promise<unknown[]> {
  const configuration = { Rules: [{ ID: 'all', Status: 'Enabled' as const, Filter: {}, Expiration: { Days: 1 } }] };
  const pass = { store, bucket, configuration, uploadExpiryDays: 0, nowMs: Date.UTC(3000, 0), dryRun: true };
  return (await passStep(pass, START)).actions.map(({ key }) => key);
}

t.test('a bucket that holds a mirror can change only its other keys', async (t) => {
  await setMirror(pool.namespace, top);
  const drafts = t.capture(store, 'draft', store.draft.bind(store));
  const refusal = { name: 'AccessDenied', message: 'Access Denied: a mirror is read-only until it is promoted.' };
  await t.rejects(s3.putObject({ Bucket, Key: 'top/a/b', Body: 'new' }), refusal);
  t.same(drafts(), [], 'the body is not stored first');
  await t.rejects(
    rig.other.putObject({ Bucket, Key: 'top/key', Body: 'new' }),
    { message: /^(?!.*replica)/ },
    'a stranger learns nothing',
  );
  const deleted = await s3.deleteObjects({ Bucket, Delete: { Objects: [{ Key: 'top/key' }, { Key: 'missing' }] } });
  t.match(deleted, { Errors: [{ Key: 'top/key', Code: 'AccessDenied' }], Deleted: [{ Key: 'missing' }] });
  await s3.copyObject({ Bucket, Key: 'topical', CopySource: `${Bucket}/top/key` });
  t.same(await expired(), ['beside', 'topical']);
  await setMirror(pool.namespace, top, 'promoted');
});

t.test('a bucket in a mirror can only be read', async (t) => {
  await setMirror(pool.namespace, bucket.directory);
  const changes = [
    s3.deleteObject({ Bucket, Key: 'missing' }),
    s3.createMultipartUpload({ Bucket, Key: 'large' }),
    s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } }),
    s3.deleteBucket({ Bucket }),
  ];
  t.same(new Set(await Promise.all(changes.map(codeOf))), new Set(['AccessDenied']));
  t.same([await rig.text('top/key'), await expired()], ['old', []]);
});

t.test('the ACL of an object holds in a copy of a copy, and after a rollback has made its bucket again', async (t) => {
  const source = await AccessRig.open(t);
  const target = await AccessRig.open(t);
  const main = await source.user('main', 'own-buckets');
  const from = source.objects.pool;
  const to = target.objects.pool;
  await main.putObject({ Bucket, Key: 'open', Body: 'text', ACL: 'public-read' });
  await main.putObject({ Bucket, Key: 'closed', Body: 'text' });
  await from.namespace.snapshots.create('one');
  const heads = (client: AccessRig, name: string) =>
    Promise.all(['open', 'closed'].map((Key) => codeOf(client.anonymous.headObject({ Bucket: name, Key }))));
  await receiveStream(to, await streamOf(await outgoing(from, 'one')), ['copy']);
  const release = (name: string) =>
    to.namespace.objects.buckets.configure(
      must(to.namespace.objects.buckets.get(name), name),
      'access-hold',
      'released',
    );
  t.same(await heads(target, 'photos-2'), ['403', '403']);
  await release('photos-2');
  t.same(await heads(target, 'photos-2'), ['none', '403']);
  await receiveStream(to, await streamOf(await outgoing(to, 'one', undefined, ['copy'])), ['again']);
  t.same(await heads(target, 'photos-2-2'), ['403', '403'], 'a release does not travel');
  await release('photos-2-2');
  t.same(await heads(target, 'photos-2-2'), ['none', '403']);
  for (const Key of ['open', 'closed']) await main.deleteObject({ Bucket, Key });
  await main.deleteBucket({ Bucket });
  await rollBack(from, 'one');
  t.same(await heads(source, Bucket), ['403', '403'], 'a deleted bucket returns with a hold');
  const { buckets } = source.objects.store;
  await buckets.configure(must(buckets.get(Bucket), 'it is back'), 'access-hold', 'released');
  t.same(await heads(source, Bucket), ['none', '403']);
});

t.test('received settings harm no request, and grant nothing in another bucket', async (t) => {
  const source = await AccessRig.open(t);
  const target = await AccessRig.open(t);
  const admin = await target.user('admin', 'admin');
  const from = source.objects.pool;
  await target.objects.put('secret');
  await source.objects.put('key');
  const send = async (name: string, since?: string) => {
    await from.namespace.snapshots.create(name);
    return receiveStream(target.objects.pool, await streamOf(await outgoing(from, name, since)), ['copy']);
  };
  await source.configure('policy', policyOf(allow('s3:GetObject', toEveryone)));
  t.match((await send('0')).notes, [/"photos-2" here.* S3 refuses requests/]);
  t.equal(await codeOf(target.anonymous.headObject({ Bucket, Key: 'secret' })), '403');
  t.equal(await codeOf(admin.headObject({ Bucket: 'photos-2', Key: 'key' })), '403');
  await source.configure('policy', undefined);
  for (const [at, text] of ['{', 'null', '[null]', '[{"origins":1}]'].entries()) {
    for (const name of ['cors', 'lifecycle', 'acl', 'tags', 'encryption', 'ownership']) {
      await source.configure(name, text);
    }
    await send(String(at + 1), String(at));
    const preflight = {
      method: 'OPTIONS',
      headers: { origin: 'http://a.example', 'access-control-request-method': 'GET' },
    };
    const name = { Bucket: 'photos-2' };
    const calls = [
      admin.headObject({ ...name, Key: 'key' }),
      admin.getBucketCors(name),
      admin.getBucketTagging(name),
      admin.getBucketAcl(name),
    ];
    t.same(await Promise.all(calls.map(codeOf)), ['none', 'NoSuchCORSConfiguration', 'none', 'none'], text);
    t.equal((await fetch(`${target.url}/photos-2/key`, preflight)).status, 403);
  }
});

t.test('a received key without a file or a delete marker is listed, and is not found', async (t) => {
  const source = await AccessRig.open(t);
  const target = await AccessRig.open(t);
  const main = await source.user('main', 'own-buckets');
  const admin = await target.user('admin', 'admin');
  await main.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
  const { VersionId } = await main.putObject({ Bucket, Key: 'key', Body: 'text' });
  await main.deleteObject({ Bucket, Key: 'key' });
  await source.objects.pool.namespace.snapshots.create('one');
  const sender = await outgoing(source.objects.pool, 'one');
  const changes = (await changesOf(sender)).filter(({ kind }) => kind !== 'marker');
  await receiveStream(target.objects.pool, encodeStream(sender.transfer, changes), ['copy'], { promote: true });
  const name = { Bucket: 'photos-2', Key: 'key' };
  t.equal(await codeOf(admin.headObject(name)), '404');
  t.match(await admin.listObjectVersions(name), { Versions: [{ VersionId }] });
  await admin.putObject({ ...name, Body: 'new' });
  t.match(await admin.listObjectVersions(name), { Versions: [{ IsLatest: true }, { VersionId }] });
});
