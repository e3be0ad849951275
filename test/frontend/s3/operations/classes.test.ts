/** Tests how S3 clients select a storage class, and where it is reported. */
import t from 'tap';
import {
  ARCHIVE,
  convert,
  IN_ARCHIVE,
  IN_STANDARD,
  kindsOf,
  setClass,
} from '../../../engine/rewriting/classes/fixture.js';
import { Bucket, bytesOf, codeOf, ServedRig } from './fixture.js';

const rig = await ServedRig.open(t);
const { s3, objects } = rig;
const { pool } = objects;
const Body = bytesOf(20_000);
const StorageClass = 'GLACIER';
await pool.namespace.classes.define({ ...ARCHIVE, name: StorageClass });
await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });

const IN_GLACIER = IN_ARCHIVE.replace('ARCHIVE', StorageClass);

/** Returns the class that each operation reports, and how the data is stored. */
async function reported(Key: string): Promise<unknown[]> {
  const got = await s3.getObject({ Bucket, Key });
  t.ok(Body.equals((await got.Body?.transformToByteArray()) ?? Buffer.alloc(0)));
  return [
    got.StorageClass,
    (await s3.headObject({ Bucket, Key })).StorageClass,
    (await s3.listObjects({ Bucket, Prefix: Key })).Contents?.[0]?.StorageClass,
    (await s3.listObjectsV2({ Bucket, Prefix: Key })).Contents?.[0]?.StorageClass,
    (await s3.listObjectVersions({ Bucket, Prefix: Key })).Versions?.[0]?.StorageClass,
    (await s3.getObjectAttributes({ Bucket, Key, ObjectAttributes: ['StorageClass'] })).StorageClass,
    ...(await kindsOf(pool, await objects.existing(Key))),
  ];
}

const GLACIER = [...Array<string>(6).fill(StorageClass), IN_GLACIER];
const STANDARD = [undefined, undefined, ...Array<string>(4).fill('STANDARD'), IN_STANDARD];

await t.test('PUT takes the class of its header, or that of the directory', async (t) => {
  await s3.putObject({ Bucket, Key: 'cold/chosen', Body, StorageClass });
  await s3.putObject({ Bucket, Key: 'cold/plain', Body });
  t.strictSame([await reported('cold/chosen'), await reported('cold/plain')], [GLACIER, STANDARD]);
  await setClass(pool, await objects.existing('cold'), StorageClass);
  await convert(pool);
  await s3.putObject({ Bucket, Key: 'cold/inherited', Body });
  await s3.putObject({ Bucket, Key: 'cold/hot', Body, StorageClass: 'STANDARD' });
  t.strictSame(
    [await reported('cold/plain'), await reported('cold/inherited'), await reported('cold/hot')],
    [GLACIER, GLACIER, STANDARD],
  );
});

await t.test('a copy, also onto itself, changes the class', async (t) => {
  const { ETag } = await s3.putObject({ Bucket, Key: 'self', Body });
  await s3.copyObject({ Bucket, Key: 'self', CopySource: 'photos/self', StorageClass });
  await s3.copyObject({ Bucket, Key: 'other', CopySource: 'photos/self' });
  await convert(pool);
  t.strictSame([await reported('self'), await reported('other')], [GLACIER, STANDARD]);
  const { Versions } = await s3.listObjectVersions({ Bucket, Prefix: 'self' });
  t.match(Versions, [
    { ETag, StorageClass },
    { ETag, StorageClass: 'STANDARD' },
  ]);
});

await t.test('a multipart upload has its class from the start', async (t) => {
  const Key = 'parts';
  const { UploadId } = await s3.createMultipartUpload({ Bucket, Key, StorageClass });
  const { ETag } = await s3.uploadPart({ Bucket, Key, UploadId, PartNumber: 1, Body });
  t.equal((await s3.listParts({ Bucket, Key, UploadId })).StorageClass, StorageClass);
  t.match((await s3.listMultipartUploads({ Bucket })).Uploads, [{ StorageClass }]);
  await s3.completeMultipartUpload({ Bucket, Key, UploadId, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } });
  t.strictSame(await reported(Key), GLACIER);
});

await t.test('a class that is not defined is refused', async (t) => {
  const object = { Bucket, Key: 'refused', StorageClass: 'DEEP_ARCHIVE' } as const;
  for (const call of [
    s3.putObject({ ...object, Body }),
    s3.copyObject({ ...object, CopySource: 'photos/self' }),
    s3.createMultipartUpload(object),
  ].map(codeOf)) {
    t.equal(await call, 'InvalidStorageClass');
  }
  t.equal(await objects.ino('refused'), undefined);
});
