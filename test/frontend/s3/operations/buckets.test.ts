/** Tests buckets, listings, access, and the refusal of what is not implemented, with the AWS SDK. */
import type { S3 } from '@aws-sdk/client-s3';
import t from 'tap';
import { GiB } from '../../../../src/base/limits.js';
import { ROOT, root, writeFile } from '../../../engine/namespace/fixture.js';
import { byBytes } from '../../../engine/objects/fixture.js';
import { Bucket, codeOf, ServedRig, type RawRequest } from './fixture.js';

const rig = await ServedRig.open(t);
const { s3, other, admin, objects } = rig;
const { namespace } = objects.pool;

t.test('buckets are created, listed in pages, tagged and deleted', async (t) => {
  const names = async (client: S3, options = {}): Promise<unknown[]> => {
    const { Buckets = [], ContinuationToken } = await client.listBuckets(options);
    return [...Buckets.map(({ Name }) => Name), ContinuationToken];
  };
  await s3.createBucket({ Bucket: 'first' });
  await other.createBucket({ Bucket: 'private' });
  t.equal(await codeOf(s3.createBucket({ Bucket: 'first' })), 'none', 'as in us-east-1');
  t.equal(await codeOf(other.createBucket({ Bucket: 'first' })), 'BucketAlreadyExists');
  t.equal(await codeOf(s3.createBucket({ Bucket: 'No_Name' })), 'InvalidBucketName');
  t.same(await names(s3), ['first', 'photos', undefined]);
  t.same(await names(admin, { Prefix: 'p', MaxBuckets: 1 }), ['photos', 'next_cGhvdG9z']);
  t.same(await names(admin, { ContinuationToken: 'photos' }), ['private', undefined]);

  const first = { Bucket: 'first' };
  const TagSet = [{ Key: 'a=b', Value: 'c+d' }];
  await s3.putBucketTagging({ ...first, Tagging: { TagSet } });
  t.same((await s3.getBucketTagging(first)).TagSet, TagSet);
  await s3.deleteBucketTagging(first);
  t.equal(await codeOf(s3.getBucketTagging(first)), 'NoSuchTagSet');

  await s3.putObject({ ...first, Key: 'a/b', Body: 'x' });
  t.equal(await codeOf(s3.deleteBucket(first)), 'BucketNotEmpty');
  await s3.deleteObject({ ...first, Key: 'a/b' });
  await s3.deleteBucket(first);
  t.equal(await codeOf(s3.listObjectsV2(first)), 'NoSuchBucket');
});

t.test('a server in another region', async (t) => {
  const { s3 } = await ServedRig.open(t, 'eu-west-1');
  t.equal((await s3.getBucketLocation({ Bucket })).LocationConstraint, 'eu-west-1');
  t.equal((await s3.headBucket({ Bucket })).BucketRegion, 'eu-west-1');
  t.equal(await codeOf(s3.createBucket({ Bucket })), 'BucketAlreadyOwnedByYou');
  const elsewhere = s3.createBucket({ Bucket: 'far', CreateBucketConfiguration: { LocationConstraint: 'us-west-2' } });
  t.equal(await codeOf(elsewhere), 'IllegalLocationConstraintException');
});

t.test('every listing pages through the same keys and prefixes', async (t) => {
  const keys = [
    'l/a b',
    'l/a+b',
    'l/a-b',
    'l/a/b',
    'l/a//c',
    'l/a%41',
    'l/<&>',
    'l/d/',
    'l/d/e-f',
    'l/\u{1f600}',
    'l/\uffe0',
    'l/\x01\r',
  ];
  for (const key of keys) await objects.put(key, key.endsWith('/') ? '' : key);
  type Page = [
    entries: { Key?: string }[] | undefined,
    prefixes: { Prefix?: string }[] | undefined,
    next: string | undefined,
  ];
  for (const Delimiter of ['', '/', '-', 'a/']) {
    const options = { Bucket, Prefix: 'l/', Delimiter, MaxKeys: 2, EncodingType: 'url' } as const;
    const listings: Record<string, (after: string | undefined) => Promise<Page>> = {
      v1: (after) =>
        s3
          .listObjects({ ...options, Marker: after && decodeURIComponent(after) })
          .then((r) => [r.Contents, r.CommonPrefixes, r.NextMarker]),
      v2: (after) =>
        s3
          .listObjectsV2({ ...options, ContinuationToken: after })
          .then((r) => [r.Contents, r.CommonPrefixes, r.NextContinuationToken]),
      versions: (after) =>
        s3
          .listObjectVersions({
            ...options,
            KeyMarker: after && decodeURIComponent(after),
            VersionIdMarker: after && 'null',
          })
          .then((r) => [r.Versions, r.CommonPrefixes, r.NextKeyMarker]),
    };
    const cut = (key: string): string =>
      Delimiter && key.includes(Delimiter, 2) ? key.slice(0, key.indexOf(Delimiter, 2) + Delimiter.length) : key;
    for (const [name, list] of Object.entries(listings)) {
      const found: string[] = [];
      for (let after: string | undefined, pages = 0; pages === 0 || (after !== undefined && pages < 20); pages++) {
        const [entries = [], prefixes = [], next] = await list(after);
        const page = [...entries.map(({ Key }) => Key), ...prefixes.map(({ Prefix }) => Prefix)];
        found.push(...page.map((key) => decodeURIComponent(key ?? '')).sort(byBytes));
        after = next;
      }
      t.same(found, [...new Set(keys.map(cut))].sort(byBytes), `${name} with the delimiter "${Delimiter}"`);
    }
  }
  t.has(await s3.listObjectsV2({ Bucket, Prefix: 'l/<', FetchOwner: true, MaxKeys: 5000 }), {
    KeyCount: 1,
    MaxKeys: 1000,
    IsTruncated: false,
    Contents: [{ Key: 'l/<&>', Size: 5, Owner: { ID: 'main' } }],
  });
  t.equal(await codeOf(s3.listObjectsV2({ Bucket, ContinuationToken: '?' })), 'InvalidArgument');
});

t.test('a user reaches only their own buckets, and an admin all', async (t) => {
  await objects.put('mine');
  const mine = { Bucket, Key: 'mine' };
  const theirs = { Bucket: 'private', Key: 'taken', CopySource: 'photos/mine' };
  const { UploadId } = await other.createMultipartUpload(theirs);
  for (const call of [
    () => other.getObject(mine),
    () => other.putObject({ ...mine, Body: 'x' }),
    () => other.deleteObjects({ Bucket, Delete: { Objects: [{ Key: 'mine' }] } }),
    () => other.listObjectsV2({ Bucket }),
    () => other.deleteBucket({ Bucket }),
    () => other.copyObject(theirs),
    () => other.uploadPartCopy({ ...theirs, UploadId, PartNumber: 1 }),
    () => s3.getObject({ ...mine, ExpectedBucketOwner: 'other' }),
    () => admin.copyObject({ ...theirs, ExpectedSourceBucketOwner: 'other' }),
  ]) {
    t.equal(await codeOf(call()), 'AccessDenied', String(call));
  }
  t.equal(
    await codeOf(s3.listParts({ Bucket, Key: 'taken', UploadId })),
    'NoSuchUpload',
    'an upload belongs to its bucket',
  );
  t.equal(
    await codeOf(admin.copyObject({ ...theirs, ExpectedBucketOwner: 'other', ExpectedSourceBucketOwner: 'main' })),
    'none',
  );
  t.equal(await rig.text('mine'), 'mine');
});

t.test('no key, link or copy source reaches outside its bucket', async (t) => {
  await other.putObject({ Bucket: 'private', Key: 'secret', Body: 'secret' });
  await writeFile(namespace, ROOT, 'outside', Buffer.from('secret'));
  await namespace.symlink(objects.bucket.directory, 'file-link', Buffer.from('../outside'), root);
  await namespace.symlink(objects.bucket.directory, 'link', Buffer.from('../private'), root);
  const keys = [
    '../private/secret',
    '../outside',
    '/private/secret',
    'l/../../private/secret',
    'file-link',
    'link/secret',
    '..\\outside',
  ];
  for (const Key of keys) {
    t.equal(await codeOf(rig.get(Key)), 'NoSuchKey', Key);
    for (const source of [Key, encodeURIComponent(Key)]) {
      t.equal(await codeOf(s3.copyObject({ Bucket, Key: 'stolen', CopySource: `photos/${source}` })), 'NoSuchKey');
    }
    await s3.putObject({ Bucket, Key, Body: Key });
    t.equal(await rig.text(Key), Key);
    await s3.deleteObject({ Bucket, Key });
  }
  t.equal(await codeOf(s3.copyObject({ Bucket, Key: 'stolen', CopySource: '../private/secret' })), 'NoSuchBucket');
  t.equal((await s3.listObjectsV2({ Bucket, Prefix: 'link/' })).KeyCount, 0);
  t.equal(await (await other.getObject({ Bucket: 'private', Key: 'secret' })).Body?.transformToString(), 'secret');
  t.equal((await namespace.lookup(ROOT, 'outside', root))?.size, 6);
});

t.test('what is not implemented is refused, and changes nothing', async (t) => {
  await objects.put('safe');
  const requests: RawRequest[] = [];
  for (const method of ['GET', 'PUT', 'POST', 'DELETE']) {
    for (const path of ['/photos', '/photos/safe']) {
      for (const name of ['torrent', 'annotation', 'renameObject', 'restore']) {
        requests.push({ method, path, query: { [name]: '' } });
      }
    }
  }
  for (const name of ['inventory', 'analytics', 'partNumber', 'attributes']) {
    for (const path of ['/photos', '/photos/safe']) {
      requests.push(...['PUT', 'DELETE'].map((method) => ({ method, path, query: { [name]: '' } })));
    }
  }
  for (const [name, value] of Object.entries({
    'x-amz-server-side-encryption': 'aws:kms',
    'x-amz-object-lock-unknown': 'ON',
    'x-amz-bucket-object-lock-enabled': 'true',
    'x-amz-write-offset-bytes': '4',
    'x-amz-if-match-size': '4',
    'content-range': 'bytes 4-4/5',
  })) {
    requests.push({ method: 'PUT', path: '/photos/safe', headers: { [name]: value } });
  }
  requests.push({ method: 'DELETE', path: '/photos/safe', query: { tagging: '' }, headers: { 'if-match': 'other' } });
  requests.push({
    method: 'PUT',
    path: '/photos/safe',
    query: { tagging: '' },
    headers: { 'x-amz-object-lock-legal-hold': 'ON' },
  });
  for (const name of ['versioning', 'object-lock', 'retention', 'legal-hold']) {
    for (const path of ['/photos', '/photos/safe']) requests.push({ method: 'DELETE', path, query: { [name]: '' } });
  }
  for (const request of requests) t.equal(await rig.raw(request), 'NotImplemented', JSON.stringify(request));
  t.equal(
    await rig.raw({ method: 'PUT', path: '/photos/safe', headers: { 'content-length': String(5 * GiB + 1) } }),
    'EntityTooLarge',
  );
  t.equal(
    await rig.raw({ method: 'PUT', path: '/photos/safe', headers: { 'x-amz-acl': 'public-ready' } }),
    'InvalidArgument',
  );
  t.equal(await rig.text('safe'), 'safe');
});

t.test('the state of a missing feature can be read, and set to what it is', async (t) => {
  const object = { Bucket, Key: 'plain' };
  await s3.putObject({ ...object, Body: 'x', ACL: 'private', StorageClass: 'STANDARD' });
  t.equal((await s3.getBucketVersioning({ Bucket })).Status, undefined);
  t.equal(await codeOf(s3.getBucketPolicy({ Bucket })), 'NoSuchBucketPolicy');
  const { Owner, Grants = [] } = await s3.getObjectAcl(object);
  t.has(Grants, [{ Grantee: { ID: 'main', Type: 'CanonicalUser' }, Permission: 'FULL_CONTROL' }]);
  t.equal(await codeOf(s3.putObjectAcl({ ...object, AccessControlPolicy: { Owner, Grants } })), 'none');
});
