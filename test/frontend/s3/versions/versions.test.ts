/** Tests versioning and Object Lock with the AWS SDK against an in-process server. */
import { S3ServiceException, type ObjectLockRetention, type S3 } from '@aws-sdk/client-s3';
import { createPresignedPost } from '@aws-sdk/s3-presigned-post';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { BYPASS_SETTING } from '../../../../src/frontend/s3/api/object-lock.js';
import { toMs } from '../../../../src/engine/namespace/api/locks.js';
import { codeOf, ServedRig } from '../operations/fixture.js';

const rig = await ServedRig.open(t);
const { s3, admin } = rig;
const { buckets } = rig.objects.store;
const Key = 'a/b';
const DAY_MS = 86_400_000;
const startMs = Date.now();
const inDays = (days: number): Date => new Date(startMs + days * DAY_MS);

async function versioned(Bucket: string, ObjectLockEnabledForBucket = false): Promise<string> {
  await s3.createBucket({ Bucket, ObjectLockEnabledForBucket });
  await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
  return Bucket;
}

const put = async (Bucket: string, Body: string, key = Key): Promise<string> =>
  (await s3.putObject({ Bucket, Key: key, Body })).VersionId ?? 'null';

/** Returns the status and the headers of a call that must fail. */
async function refusal(call: Promise<unknown>): Promise<unknown> {
  const error: unknown = await call.catch((thrown: unknown) => thrown);
  return error instanceof S3ServiceException
    ? { status: error.$response?.statusCode, ...error.$response?.headers }
    : 'no refusal';
}

t.test('versions and delete markers', async (t) => {
  const Bucket = 'states';
  const object = { Bucket, Key };
  await s3.createBucket({ Bucket });
  await put(Bucket, 'before');
  t.equal((await s3.headObject(object)).VersionId, undefined);
  const configure = (Status: 'Enabled' | 'Suspended', MFADelete?: 'Enabled' | 'Disabled'): Promise<string> =>
    codeOf(s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status, MFADelete } }));
  t.equal(await configure('Enabled', 'Enabled'), 'NotImplemented');
  t.equal((await s3.getBucketVersioning({ Bucket })).Status, undefined);
  t.equal(await configure('Enabled', 'Disabled'), 'none');
  t.equal((await s3.headObject(object)).VersionId, 'null');

  const first = await put(Bucket, 'first');
  const deleted = await s3.deleteObject(object);
  t.equal(deleted.DeleteMarker, true);
  const marker = { ...object, VersionId: deleted.VersionId };
  const markerHeaders = {
    'x-amz-delete-marker': 'true',
    'x-amz-version-id': deleted.VersionId,
    'last-modified': /GMT$/,
  };
  t.match(await refusal(s3.headObject(object)), { status: 404, ...markerHeaders });
  t.match(await refusal(s3.getObject(marker)), { status: 405, allow: 'DELETE', ...markerHeaders });
  t.equal(await codeOf(s3.putObjectTagging({ ...marker, Tagging: { TagSet: [] } })), 'MethodNotAllowed');
  t.equal(
    await codeOf(s3.copyObject({ ...object, CopySource: `${Bucket}/${Key}?versionId=${marker.VersionId}` })),
    'InvalidRequest',
  );
  t.equal(await codeOf(s3.getObject({ ...object, VersionId: '001fffffffffffff' })), 'NoSuchVersion');
  for (const VersionId of ['x', '0'.repeat(16)]) {
    t.equal(await codeOf(s3.deleteObject({ ...object, VersionId })), 'InvalidArgument');
  }
  t.equal(await rig.text(Key, { Bucket, VersionId: 'null' }), 'before');
  t.has(await s3.deleteObject(marker), { DeleteMarker: true, VersionId: marker.VersionId });
  t.has(await s3.headObject(object), { VersionId: first, ContentLength: 5 }, 'removing the marker undeletes the key');

  t.equal(await configure('Suspended'), 'none');
  t.equal((await s3.getBucketVersioning({ Bucket })).Status, 'Suspended');
  t.equal((await s3.putObject({ ...object, Body: 'suspended' })).VersionId, undefined);
  t.equal(await rig.text(Key, { Bucket, VersionId: 'null' }), 'suspended');
  const remove = async (...versions: (string | undefined)[]): Promise<unknown> =>
    (await s3.deleteObjects({ Bucket, Delete: { Objects: versions.map((VersionId) => ({ Key, VersionId })) } }))
      .Deleted;
  t.same(await remove(undefined), [{ Key, DeleteMarker: true, DeleteMarkerVersionId: 'null' }]);
  t.equal(await codeOf(s3.deleteBucket({ Bucket })), 'BucketNotEmpty');
  t.same(await remove(first, 'null'), [
    { Key, VersionId: first },
    { Key, VersionId: 'null', DeleteMarker: true, DeleteMarkerVersionId: 'null' },
  ]);
  t.equal(await codeOf(s3.deleteBucket({ Bucket })), 'none');
});

t.test('each operation acts on the version that it names', async (t) => {
  const Bucket = await versioned('named');
  const object = { Bucket, Key };
  const VersionId = await put(Bucket, 'old');
  const newer = await put(Bucket, 'newer');
  const old = { ...object, VersionId };
  const TagSet = [{ Key: 'k', Value: 'v' }];
  t.has(await s3.putObjectTagging({ ...old, Tagging: { TagSet } }), { VersionId });
  t.has(await s3.deleteObjectTagging(object), { VersionId: newer });
  t.has(await s3.getObjectTagging(old), { VersionId, TagSet });
  t.has(await s3.getObjectAttributes({ ...old, ObjectAttributes: ['ObjectSize'] }), { VersionId, ObjectSize: 3 });
  const { ETag } = await s3.headObject(old);
  t.equal(await codeOf(s3.headObject({ ...old, IfNoneMatch: ETag })), '304');
  t.equal(await codeOf(s3.deleteObject({ ...object, VersionId: newer, IfMatch: ETag })), 'PreconditionFailed');

  const CopySource = `${Bucket}/${Key}?versionId=${VersionId}`;
  const copy = await s3.copyObject({ ...object, CopySource });
  t.equal(copy.CopySourceVersionId, VersionId);
  t.has(
    await s3.headObject(object),
    { VersionId: must(copy.VersionId, 'a copy has a version'), ETag },
    'a copy to its own key restores',
  );
  const upload = { ...object, UploadId: (await s3.createMultipartUpload(object)).UploadId };
  const part = await s3.uploadPartCopy({ ...upload, PartNumber: 1, CopySource: `${Bucket}/${Key}?versionId=${newer}` });
  t.equal(part.CopySourceVersionId, newer);
  const completion = { ...upload, MultipartUpload: { Parts: [{ PartNumber: 1, ETag: part.CopyPartResult?.ETag }] } };
  const completed = must((await s3.completeMultipartUpload(completion)).VersionId, 'a completion has a version');
  t.equal(
    (await s3.completeMultipartUpload(completion)).VersionId,
    completed,
    'a repeated completion makes no version',
  );
  t.equal(await rig.text(Key, { Bucket, VersionId: completed }), 'newer');

  const create = (): Promise<string> => codeOf(s3.putObject({ ...object, Body: '', IfNoneMatch: '*' }));
  t.equal(await create(), 'PreconditionFailed');
  await s3.deleteObject(object);
  t.equal(await create(), 'none', 'a key with a delete marker does not exist');
});

t.test('a listing of versions has the same items with any page size', async (t) => {
  const Bucket = await versioned('listed');
  const wanted: string[] = [];
  for (const key of ['a', 'b/1', 'b/2', 'c +%ä', 'd//']) {
    const ids = [await put(Bucket, '1', key), await put(Bucket, '2', key)];
    if (key !== 'a') ids.push(`${(await s3.deleteObject({ Bucket, Key: key })).VersionId} marker`);
    wanted.push(...ids.map((id, index) => `${key} ${id} ${index === ids.length - 1}`));
  }
  async function list(MaxKeys: number, Delimiter?: string): Promise<string[]> {
    const found: string[] = [];
    for (let markers = {}; ;) {
      const page = await s3.listObjectVersions({ Bucket, MaxKeys, Delimiter, EncodingType: 'url', ...markers });
      const { Versions = [], DeleteMarkers = [], CommonPrefixes = [] } = page;
      found.push(...Versions.map((each) => `${each.Key} ${each.VersionId} ${each.IsLatest}`));
      found.push(...DeleteMarkers.map((each) => `${each.Key} ${each.VersionId} marker ${each.IsLatest}`));
      found.push(...CommonPrefixes.map(({ Prefix = '' }) => Prefix));
      if (page.IsTruncated !== true) return found.map(decodeURIComponent).sort();
      markers = { KeyMarker: decodeURIComponent(page.NextKeyMarker ?? ''), VersionIdMarker: page.NextVersionIdMarker };
    }
  }
  const [listed] = (await s3.listObjectVersions({ Bucket, MaxKeys: 1 })).Versions ?? [];
  const { modified } = must(await rig.objects.store.head(must(buckets.get(Bucket), Bucket), 'a'), 'the key exists');
  t.equal(listed?.LastModified?.getTime(), toMs(modified), 'the time has milliseconds');
  for (const size of [1, 2, 1000]) {
    t.same(await list(size), wanted.toSorted());
    t.same(await list(size, '/'), [...wanted.filter((item) => !item.includes('/')), 'b/', 'd/'].sort());
  }
});

t.test('a lock is refused where it would not be enforced', async (t) => {
  const plain = await versioned('plain');
  const Bucket = await versioned('strict', true);
  const mode = 'x-amz-object-lock-mode';
  const until = 'x-amz-object-lock-retain-until-date';
  const hold = 'x-amz-object-lock-legal-hold';
  const good = { [mode]: 'COMPLIANCE', [until]: '2131-05-17T02:00:00.1234567+02:00' };
  const send = (headers: Record<string, string>, bucket = Bucket): Promise<string> =>
    rig.raw({ method: 'PUT', path: `/${bucket}/${Key}`, headers });
  t.same([await send(good, plain), await send({ [hold]: 'ON' }, plain)], ['InvalidRequest', 'InvalidRequest']);
  t.equal(await send({ [hold]: 'OFF' }, plain), 'none');
  const dates = [
    '',
    '2131-05-17',
    '2131-05-17T00:00:00',
    '2131-02-30T00:00:00Z',
    '2001-01-01T00:00:00Z',
    '9999-12-31T23:00:00-05:00',
  ];
  const badHeaders: Record<string, string>[] = [
    ...dates.map((date) => ({ [until]: date })),
    { [mode]: '' },
    { [mode]: 'FOREVER' },
    { [hold]: 'YES' },
  ];
  for (const bad of badHeaders) {
    t.equal(await send({ ...good, ...bad }), 'InvalidArgument', JSON.stringify(bad));
  }
  t.equal(await codeOf(s3.headObject({ Bucket, Key })), '404');
  const { UploadId = '' } = await s3.createMultipartUpload({ Bucket, Key });
  const query = { uploadId: UploadId, partNumber: '1' };
  t.equal(await rig.raw({ method: 'PUT', path: `/${Bucket}/${Key}`, query, headers: good }), 'InvalidRequest');
  t.equal(
    await codeOf(s3.createBucket({ Bucket: plain, ObjectLockEnabledForBucket: true })),
    'BucketAlreadyOwnedByYou',
  );
  t.equal(
    await codeOf(s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Suspended' } })),
    'InvalidBucketState',
  );
  t.equal(await send(good), 'none');
  t.same((await s3.headObject({ Bucket, Key })).ObjectLockRetainUntilDate, new Date('2131-05-17T00:00:00.123Z'));
});

t.test('each way to create an object takes a lock, or else the default', async (t) => {
  const Bucket = await versioned('ways', true);
  const object = { Bucket, Key };
  const ObjectLockConfiguration = {
    ObjectLockEnabled: 'Enabled',
    Rule: { DefaultRetention: { Mode: 'GOVERNANCE', Days: 2 } },
  } as const;
  await s3.putObjectLockConfiguration({ Bucket, ObjectLockConfiguration });
  t.has(await s3.getObjectLockConfiguration({ Bucket }), { ObjectLockConfiguration });
  const own = {
    ObjectLockMode: 'COMPLIANCE',
    ObjectLockRetainUntilDate: inDays(1),
    ObjectLockLegalHoldStatus: 'ON',
  } as const;
  const ways: Record<string, (lock: Partial<typeof own>) => Promise<{ VersionId?: string | undefined }>> = {
    put: (lock) => s3.putObject({ ...object, Body: 'x', ...lock }),
    copy: (lock) => s3.copyObject({ ...object, CopySource: `${Bucket}/${Key}`, MetadataDirective: 'REPLACE', ...lock }),
    multipart: async (lock) => {
      const { UploadId } = await s3.createMultipartUpload({ ...object, ...lock });
      const { ETag } = await s3.uploadPart({ ...object, UploadId, PartNumber: 1, Body: 'x' });
      return s3.completeMultipartUpload({ ...object, UploadId, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } });
    },
    form: async ({ ObjectLockMode: mode, ObjectLockRetainUntilDate: until }) => {
      const values = {
        mode: mode ?? '',
        'retain-until-date': until?.toISOString() ?? '',
        'legal-hold': mode ? 'ON' : 'OFF',
      };
      const Fields = Object.fromEntries(
        Object.entries(values).map(([name, value]) => [`x-amz-object-lock-${name}`, value]),
      );
      const { url, fields } = await createPresignedPost(s3, { ...object, Fields });
      const body = new FormData();
      for (const [name, value] of Object.entries(fields)) body.append(name, value);
      body.append('file', new Blob(['x']));
      return { VersionId: (await fetch(url, { method: 'POST', body })).headers.get('x-amz-version-id') ?? undefined };
    },
  };
  for (const [way, create] of Object.entries(ways)) {
    const locked = { ...object, VersionId: must((await create(own)).VersionId, way) };
    t.has(await s3.headObject(locked), own, way);
    t.equal(await codeOf(admin.deleteObject({ ...locked, BypassGovernanceRetention: true })), 'AccessDenied');
    const byDefault = { ...object, VersionId: must((await create({})).VersionId, way) };
    const { Mode, RetainUntilDate } = (await s3.getObjectRetention(byDefault)).Retention ?? {};
    t.same([Mode, Math.round((Number(RetainUntilDate) - startMs) / DAY_MS)], ['GOVERNANCE', 2], way);
    t.same((await s3.getObjectLegalHold(byDefault)).LegalHold, { Status: 'OFF' });
    t.equal(await codeOf(s3.deleteObject(byDefault)), 'AccessDenied');
  }
});

t.test('a retention can be extended, and only the bypass weakens it', async (t) => {
  const Bucket = await versioned('retained', true);
  const version = { Bucket, Key, VersionId: await put(Bucket, 'x') };
  const retain = (Retention: ObjectLockRetention, BypassGovernanceRetention = false): Promise<string> =>
    codeOf(s3.putObjectRetention({ ...version, Retention, BypassGovernanceRetention }));
  const governance = (days: number): ObjectLockRetention => ({ Mode: 'GOVERNANCE', RetainUntilDate: inDays(days) });
  const compliance = (days: number): ObjectLockRetention => ({ Mode: 'COMPLIANCE', RetainUntilDate: inDays(days) });
  t.equal(await retain(governance(-1)), 'InvalidArgument');
  t.same([await retain(governance(2)), await retain(governance(3))], ['none', 'none']);
  for (const other of [governance(1), compliance(3), {}]) t.equal(await retain(other), 'AccessDenied');
  t.equal(await retain({}, true), 'none');
  t.equal(await codeOf(s3.getObjectRetention(version)), 'NoSuchObjectLockConfiguration');
  await s3.deleteObject({ Bucket, Key });
  t.same([await retain(compliance(2)), await retain(compliance(3))], ['none', 'none']);
  for (const other of [compliance(1), governance(4), {}]) t.equal(await retain(other, true), 'AccessDenied');
  const all = { Bucket, Delete: { Objects: [{ Key, VersionId: version.VersionId }] }, BypassGovernanceRetention: true };
  t.match((await admin.deleteObjects(all)).Errors, [{ Code: 'AccessDenied', Message: /compliance mode until/ }]);
  t.same((await s3.getObjectRetention(version)).Retention, compliance(3));
});

t.test("the operator can keep the owner's key from weakening locks", async (t) => {
  const Bucket = await versioned('guarded', true);
  await buckets.configure(must(buckets.get(Bucket), Bucket), BYPASS_SETTING, 'admins');
  const setDefault = (client: S3, Days?: number): Promise<unknown> => {
    const Rule = Days === undefined ? undefined : ({ DefaultRetention: { Mode: 'GOVERNANCE', Days } } as const);
    return client.putObjectLockConfiguration({
      Bucket,
      ObjectLockConfiguration: { ObjectLockEnabled: 'Enabled', Rule },
    });
  };
  await setDefault(s3, 5);
  await setDefault(s3, 9);
  const version = { Bucket, Key, VersionId: await put(Bucket, 'x'), BypassGovernanceRetention: true };
  await s3.putObjectLegalHold({ ...version, LegalHold: { Status: 'ON' } });
  const steps: ((client: S3) => Promise<unknown>)[] = [
    (client) => setDefault(client, 8),
    (client) => setDefault(client),
    (client) => client.putObjectLegalHold({ ...version, LegalHold: { Status: 'OFF' } }),
    (client) =>
      client.putObjectRetention({ ...version, Retention: { Mode: 'GOVERNANCE', RetainUntilDate: inDays(1) } }),
    (client) => client.deleteObject(version),
  ];
  for (const step of steps) t.same([await codeOf(step(s3)), await codeOf(step(admin))], ['AccessDenied', 'none']);
});
