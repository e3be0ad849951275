/** Tests MinIO's forced deletion of a bucket and of a folder. */
import t from 'tap';
import { Bucket, codeOf, ServedRig } from './fixture.js';

const rig = await ServedRig.open(t);
const { s3 } = rig;
const headers = { 'x-minio-force-delete': 'true' };
const force = (path: string): Promise<string> => rig.raw({ method: 'DELETE', path, headers });

async function keysOf(name: string): Promise<string> {
  const { Versions = [], DeleteMarkers = [] } = await s3.listObjectVersions({ Bucket: name });
  return [...Versions, ...DeleteMarkers].map(({ Key }) => Key).join(' ');
}

for (const name of ['plain', 'versioned']) {
  t.test(`a ${name} bucket`, async (t) => {
    await s3.createBucket({ Bucket: name });
    await s3.putObject({ Bucket: name, Key: 'd/old', Body: 'a' });
    if (name === 'versioned') {
      await s3.putBucketVersioning({ Bucket: name, VersioningConfiguration: { Status: 'Enabled' } });
    }
    for (const Key of ['d', 'd', 'd/', 'd/e/f', 'd/e/f', 'd/old', 'dd']) {
      await s3.putObject({ Bucket: name, Key, Body: '' });
    }
    await s3.deleteObject({ Bucket: name, Key: 'd/old' });
    await s3.createMultipartUpload({ Bucket: name, Key: 'unfinished' });
    t.same([await force(`/${name}/d`), await keysOf(name)], ['none', 'dd']);
    t.equal(await codeOf(s3.deleteBucket({ Bucket: name })), 'BucketNotEmpty');
    t.same([await force(`/${name}`), await codeOf(s3.headBucket({ Bucket: name }))], ['none', '404']);
  });
}

t.test('it needs a signed header and every permission, and leaves locked buckets alone', async (t) => {
  await s3.putObject({ Bucket, Key: 'd/kept', Body: 'a' });
  const state = (Effect: string, Action: string, resource: string): Promise<unknown> => {
    const Statement = { Effect, Action, Principal: '*', Resource: `arn:aws:s3:::${resource}` };
    return s3.putBucketPolicy({ Bucket, Policy: JSON.stringify({ Statement }) });
  };
  await state('Deny', 's3:ForceDeleteBucket', 'photos');
  t.equal(await force('/photos'), 'AccessDenied');
  await state('Deny', 's3:DeleteObject', 'photos/d/kept');
  t.same([await force('/photos'), await force('/photos/d')], ['AccessDenied', 'AccessDenied']);
  await state('Allow', 's3:DeleteObject', 'photos/*');
  t.equal((await fetch(`${rig.url}/photos/d`, { method: 'DELETE', headers })).status, 403);
  t.equal(await keysOf(Bucket), 'd/kept');
  await s3.createBucket({ Bucket: 'locked', ObjectLockEnabledForBucket: true });
  await s3.putObject({ Bucket: 'locked', Key: 'a', Body: 'a', ObjectLockLegalHoldStatus: 'ON' });
  t.same(
    [await force('/locked'), await force('/locked/a'), await keysOf('locked')],
    ['InvalidRequest', 'InvalidRequest', 'a'],
  );
});
