/** Tests ACLs, object ownership and Block Public Access. */
import t from 'tap';
import type { PutObjectCommandInput, S3 } from '@aws-sdk/client-s3';
import { S3_ACL_XATTR } from '../../../../src/engine/namespace/api/object-store.js';
import { root } from '../../../engine/namespace/fixture.js';
import { Bucket, codeOf } from '../operations/fixture.js';
import { AccessRig, allow, deny, policyOf, toEveryone } from './fixture.js';

const Key = 'a';
const put = (client: S3, more: Partial<PutObjectCommandInput> = {}): Promise<string> =>
  codeOf(client.putObject({ Bucket, Key, Body: 'text', ...more }));
const get = (client: S3, more = {}): Promise<string> =>
  codeOf(client.getObject({ Bucket, Key, ...more }).then(({ Body }) => Body?.transformToString()));
const ownerOf = async (client: S3, key = Key): Promise<unknown> =>
  (await client.getObjectAcl({ Bucket, Key: key })).Owner?.ID;

t.test('the ACL of an object', async (t) => {
  const rig = await AccessRig.open(t);
  const { anonymous } = rig;
  const main = await rig.user('main', 'own-buckets');
  const other = await rig.user('other');
  const third = await rig.user('third');
  const readers = async (): Promise<boolean[]> =>
    (await Promise.all([anonymous, other, third].map((each) => get(each)))).map((code) => code === 'none');
  await put(main);
  t.strictSame(await readers(), [false, false, false], 'nothing is public by default');
  await main.putObjectAcl({ Bucket, Key, GrantRead: 'id="other"' });
  t.strictSame(await readers(), [false, true, false]);
  t.equal(await codeOf(other.getObjectAcl({ Bucket, Key })), 'AccessDenied', 'READ does not include READ_ACP');
  t.equal(await get(main), 'none', "the bucket's owner needs no grant");
  await main.putObjectAcl({ Bucket, Key, ACL: 'authenticated-read' });
  t.strictSame(await readers(), [false, true, true]);
  await put(main, { ACL: 'public-read', Tagging: 'secret=1' });
  t.strictSame(await readers(), [true, true, true]);
  t.equal((await anonymous.headObject({ Bucket, Key })).TagCount, undefined, 'tags need their own permission');
  t.equal((await main.headObject({ Bucket, Key })).TagCount, 1);
  t.equal(await get(anonymous, { ResponseContentType: 'text/html' }), 'InvalidRequest');
  await main.copyObject({ Bucket, Key: 'copy', CopySource: 'photos/a' });
  t.equal(await get(anonymous, { Key: 'copy' }), 'AccessDenied', 'a copy does not inherit the ACL');
  const { Owner, Grants } = await main.getObjectAcl({ Bucket, Key });
  await put(main);
  t.strictSame(await readers(), [false, false, false], 'nor does the next content');
  await main.putObjectAcl({ Bucket, Key, AccessControlPolicy: { Owner, Grants } });
  t.strictSame(await readers(), [true, true, true], 'an ACL can be read and set again');
  t.equal(await codeOf(main.putObjectAcl({ Bucket, Key, GrantRead: 'id=unknown' })), 'InvalidArgument');
  t.equal(
    await codeOf(main.putObjectAcl({ Bucket, Key, GrantRead: Array(101).fill('id=other').join() })),
    'MalformedACLError',
  );

  const { namespace } = rig.objects.pool;
  const from = await rig.objects.existing(Key);
  const to = await rig.objects.existing('copy');
  const stored = (await namespace.getxattr(from, S3_ACL_XATTR)) ?? Buffer.alloc(0);
  await namespace.setxattr(to, 'user.s3.acl', stored, 0, root);
  t.equal(await get(anonymous, { Key: 'copy' }), 'AccessDenied', 'an attribute that any local user can set is no ACL');
  await namespace.setxattr(to, S3_ACL_XATTR, Buffer.from('{'), 0, root);
  t.equal(await get(anonymous, { Key: 'copy' }), 'AccessDenied', 'a damaged ACL grants nothing');
  await main.createBucket({ Bucket: 'second' });
  await main.putObject({ Bucket: 'second', Key: 'open', Body: '', ACL: 'public-read' });
  await namespace.rename(
    rig.objects.bucket.directory,
    Key,
    rig.objects.store.buckets.get('second')?.directory ?? 0,
    Key,
    { noReplace: false, exchange: false },
    root,
  );
  t.equal(
    await get(anonymous, { Bucket: 'second' }),
    'AccessDenied',
    'a file that is moved to another bucket becomes private',
  );
});

t.test('the owner of an object', async (t) => {
  const rig = await AccessRig.open(t);
  const main = await rig.user('main', 'own-buckets');
  const guest = await rig.user('guest');
  const writer = await rig.user('writer', 'write-only');
  await put(writer);
  t.strictSame(
    [await ownerOf(main), await get(writer)],
    ['main', 'AccessDenied'],
    'a write-only user cannot read its own uploads',
  );
  for (const more of [{ ACL: 'public-read' }, { GrantFullControl: 'id=writer' }, { Tagging: 'a=b' }] as const) {
    t.equal(await put(writer, more), 'AccessDenied', `${Object.keys(more).join()} needs its own permission`);
  }
  t.equal(await put(writer, { ACL: 'bucket-owner-full-control' }), 'none');

  await main.putBucketAcl({ Bucket, GrantWrite: 'id=guest' });
  await put(guest);
  t.strictSame([await ownerOf(guest), await get(guest), await get(main)], ['guest', 'none', 'none']);
  const { UploadId } = await guest.createMultipartUpload({ Bucket, Key: 'parts', ACL: 'public-read' });
  const upload = { Bucket, Key: 'parts', UploadId };
  const { ETag } = await guest.uploadPart({ ...upload, PartNumber: 1, Body: 'text' });
  t.equal((await guest.listParts(upload)).Owner?.ID, 'guest', 'the initiator may list the parts');
  await guest.completeMultipartUpload({ ...upload, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } });
  t.strictSame([await ownerOf(guest, 'parts'), await get(rig.anonymous, { Key: 'parts' })], ['guest', 'none']);

  const control = (ObjectOwnership: 'BucketOwnerPreferred' | 'BucketOwnerEnforced'): Promise<string> =>
    codeOf(main.putBucketOwnershipControls({ Bucket, OwnershipControls: { Rules: [{ ObjectOwnership }] } }));
  await control('BucketOwnerPreferred');
  await put(guest, { ACL: 'bucket-owner-full-control' });
  t.strictSame([await ownerOf(main), await get(guest)], ['main', 'AccessDenied']);
  t.equal(await control('BucketOwnerEnforced'), 'InvalidBucketAclWithObjectOwnership');
  await main.putBucketAcl({ Bucket, ACL: 'private' });
  t.equal(await control('BucketOwnerEnforced'), 'none');
  t.strictSame(
    [await ownerOf(main, 'parts'), await get(guest, { Key: 'parts' })],
    ['main', 'AccessDenied'],
    'existing ACLs lose their effect',
  );
  t.equal(await put(main, { ACL: 'public-read' }), 'AccessControlListNotSupported');
  t.equal(await codeOf(main.putBucketAcl({ Bucket, ACL: 'public-read' })), 'AccessControlListNotSupported');
});

t.test('the ACL of a bucket', async (t) => {
  const rig = await AccessRig.open(t);
  const { anonymous } = rig;
  const main = await rig.user('main', 'own-buckets');
  await main.putBucketAcl({ Bucket, ACL: 'public-read-write' });
  t.equal(await put(anonymous), 'none');
  t.match(await anonymous.listObjectsV2({ Bucket }), { KeyCount: 1 });
  t.strictSame([await get(anonymous), await get(anonymous, { Key: 'missing' })], ['AccessDenied', 'NoSuchKey']);
  t.equal(await codeOf(anonymous.deleteObject({ Bucket, Key, VersionId: 'null' })), 'AccessDenied');
  const form = new FormData();
  form.set('key', 'posted');
  form.set('file', new Blob(['text']));
  const post = async (): Promise<number> => (await fetch(`${rig.url}/photos`, { method: 'POST', body: form })).status;
  t.equal(await post(), 204, 'an unsigned form');
  await main.putBucketPolicy({ Bucket, Policy: policyOf(deny('s3:PutObject', toEveryone)) });
  t.equal(await post(), 403, 'a Deny overrides an ACL');
  await main.putBucketPolicy({ Bucket, Policy: policyOf(allow('s3:PutObject', toEveryone)) });
  t.equal(await put(anonymous, { ACL: 'public-read' }), 'none', 'WRITE includes the ACL of the new object');
  t.equal(
    await codeOf(anonymous.putObjectAcl({ Bucket, Key, ACL: 'private' })),
    'AccessDenied',
    'but not a later change',
  );
  await main.putBucketAcl({ Bucket, ACL: 'private' });
  t.strictSame(
    [await put(anonymous), await put(anonymous, { ACL: 'public-read' })],
    ['none', 'AccessDenied'],
    's3:PutObject does not',
  );
  await main.deleteBucketPolicy({ Bucket });
  await main.putBucketAcl({
    Bucket,
    GrantFullControl: 'id=main',
    GrantRead: 'uri=http://acs.amazonaws.com/groups/s3/LogDelivery',
  });
  t.equal(await post(), 403);
  t.equal(
    await put(await rig.user('main', 'read-only')),
    'AccessDenied',
    "a grant does not widen the owner's policies",
  );
});

t.test('Block Public Access', async (t) => {
  const rig = await AccessRig.open(t);
  const main = await rig.user('main', 'own-buckets');
  await rig.user('other');
  const open = policyOf(allow('s3:GetObject', { ...toEveryone, Resource: 'arn:aws:s3:::photos/open' }));
  const works = async (client: S3): Promise<boolean[]> => {
    const codes = [await put(client, { Key: 'new', ACL: 'public-read' }), await get(rig.anonymous)];
    codes.push(
      await codeOf(client.putBucketPolicy({ Bucket, Policy: open })),
      await get(rig.anonymous, { Key: 'open' }),
    );
    return codes.map((code) => code === 'none');
  };
  await put(main, { ACL: 'public-read' });
  await put(main, { Key: 'open' });
  t.strictSame(await works(main), [true, true, true, true]);
  t.equal((await main.getBucketPolicyStatus({ Bucket })).PolicyStatus?.IsPublic, true);
  const names = ['BlockPublicAcls', 'IgnorePublicAcls', 'BlockPublicPolicy', 'RestrictPublicBuckets'];
  for (const name of names) {
    await main.putPublicAccessBlock({ Bucket, PublicAccessBlockConfiguration: { [name]: true } });
    t.strictSame(
      await works(main),
      names.map((each) => each !== name),
      name,
    );
  }

  const blocking = await AccessRig.open(t, { blockPublicAccess: true });
  const owner = await blocking.user('main', 'own-buckets');
  await blocking.objects.put('open');
  await blocking.configure('policy', open);
  await owner.putPublicAccessBlock({ Bucket, PublicAccessBlockConfiguration: { BlockPublicAcls: false } });
  t.equal(
    await get(blocking.anonymous, { Key: 'open' }),
    'AccessDenied',
    "the server's setting applies to every bucket",
  );
  t.equal(await put(owner, { ACL: 'public-read' }), 'AccessDenied');
  t.equal(await codeOf(owner.createBucket({ Bucket: 'second', ACL: 'public-read' })), 'AccessDenied');
});
