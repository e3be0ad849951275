/** Tests multipart uploads with the AWS SDK. */
import { createHash } from 'node:crypto';
import type { CompletedPart, CreateMultipartUploadCommandInput } from '@aws-sdk/client-s3';
import t from 'tap';
import { MiB } from '../../../../src/base/limits.js';
import { collect } from '../../../engine/namespace/fixture.js';
import { md5 } from '../../../engine/objects/fixture.js';
import { Bucket, bytesOf, codeOf, ServedRig } from './fixture.js';

const rig = await ServedRig.open(t);
const { s3, objects } = rig;
const large = bytesOf(5 * MiB + 3);
const small = bytesOf(7001);
const joined = Buffer.concat([large, small]);

interface Started {
  readonly Bucket: string;
  readonly Key: string;
  readonly UploadId: string | undefined;
}

async function start(Key: string, options: Partial<CreateMultipartUploadCommandInput> = {}): Promise<Started> {
  return { Bucket, Key, UploadId: (await s3.createMultipartUpload({ Bucket, Key, ...options })).UploadId };
}

async function send(upload: Started, PartNumber: number, Body: Buffer): Promise<CompletedPart> {
  const { ETag, ChecksumCRC32 } = await s3.uploadPart({ ...upload, PartNumber, Body });
  return { PartNumber, ETag, ChecksumCRC32 };
}

t.test('an aborted upload frees its space', async (t) => {
  const upload = await start('aborted');
  await send(upload, 1, large);
  t.equal(
    await codeOf(s3.abortMultipartUpload({ ...upload, IfMatchInitiatedTime: new Date(0) })),
    'PreconditionFailed',
  );
  await s3.abortMultipartUpload(upload);
  t.equal(await codeOf(send(upload, 2, small)), 'NoSuchUpload');
  t.equal(await codeOf(s3.abortMultipartUpload({ ...upload, UploadId: 'unknown' })), 'NoSuchUpload');
  await collect(objects.pool);
  t.equal(objects.pool.storage.blobs.size, 0);
});

t.test('parts arrive in any order, and only a valid list completes the upload', async (t) => {
  const upload = await start('joined', { Metadata: { a: '1' }, Tagging: 'b=2' });
  const replaced = await send(upload, 7, Buffer.from('replaced'));
  const [last, second, first] = await Promise.all([
    send(upload, 10_000, small),
    send(upload, 7, small),
    send(upload, 2, large),
  ]);
  t.equal(await codeOf(send(upload, 10_001, small)), 'InvalidArgument');
  t.has(await s3.listParts({ ...upload, PartNumberMarker: '2', MaxParts: 1 }), {
    Parts: [{ PartNumber: 7, Size: small.length, ETag: second.ETag }],
    IsTruncated: true,
    NextPartNumberMarker: '7',
  });
  const complete = (Parts: CompletedPart[], options = {}) =>
    s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts }, ...options });
  for (const [parts, options, code] of [
    [[], {}, 'MalformedXML'],
    [[second, first], {}, 'InvalidPartOrder'],
    [[first, replaced], {}, 'InvalidPart'],
    [[first, { ...second, ChecksumCRC32: first.ChecksumCRC32 }], {}, 'InvalidPart'],
    [[first, second, last], {}, 'EntityTooSmall'],
    [[first, second], { MpuObjectSize: 1 }, 'InvalidRequest'],
    [[first, second], { ChecksumCRC32: 'AAAAAA==' }, 'BadDigest'],
    [[first, second], { IfMatch: '*' }, 'NoSuchKey'],
  ] as const) {
    t.equal(await codeOf(complete([...parts], options)), code);
  }
  t.equal(await objects.get('joined'), undefined);

  const ETag = `"${md5(Buffer.from(md5(large) + md5(small), 'hex'))}-2"`;
  const repeated = () => complete([first, second], { IfNoneMatch: '*' });
  t.has([...(await Promise.all([repeated(), repeated()])), await repeated()], [{ ETag }, { ETag }, { ETag }]);
  t.equal(await codeOf(complete([first])), 'NoSuchUpload', 'another list is no repetition');
  t.ok((await rig.get('joined')).equals(joined));
  t.same(await rig.get('joined', { PartNumber: 2 }), small);
  t.has(await s3.headObject({ Bucket, Key: 'joined', PartNumber: 1 }), {
    ETag,
    PartsCount: 2,
    ContentLength: large.length,
    Metadata: { a: '1' },
    TagCount: 1,
  });
  t.equal(await codeOf(rig.get('joined', { PartNumber: 3 })), 'InvalidPart');
  t.equal(
    (await s3.copyObject({ Bucket, Key: 'source', CopySource: 'photos/joined' })).CopyObjectResult?.ETag,
    `"${md5(joined)}"`,
  );
  await objects.put('joined');
  t.equal(await codeOf(repeated()), 'NoSuchUpload', 'the key has other content now');
});

t.test('copied parts get composite and full-object checksums', async (t) => {
  const ranges = [`bytes=0-${large.length - 1}`, `bytes=${large.length}-${joined.length - 1}`];
  const sha256 = (data: Buffer): Buffer => createHash('sha256').update(data).digest();
  for (const [ChecksumAlgorithm, ChecksumType] of [
    ['CRC32', 'FULL_OBJECT'],
    ['CRC32C', 'FULL_OBJECT'],
    ['CRC64NVME', 'FULL_OBJECT'],
    ['SHA256', 'COMPOSITE'],
  ] as const) {
    const name = `Checksum${ChecksumAlgorithm}` as const;
    const upload = await start('summed', { ChecksumAlgorithm, ChecksumType });
    const Parts: CompletedPart[] = [];
    for (const [index, CopySourceRange] of ranges.entries()) {
      const { CopyPartResult } = await s3.uploadPartCopy({
        ...upload,
        PartNumber: index + 1,
        CopySource: 'photos/source',
        CopySourceRange,
      });
      Parts.push({ PartNumber: index + 1, ETag: CopyPartResult?.ETag, [name]: CopyPartResult?.[name] });
    }
    t.equal(
      await codeOf(s3.uploadPart({ ...upload, PartNumber: 3, Body: small, ChecksumAlgorithm: 'SHA1' })),
      'InvalidRequest',
    );
    const value = (await s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts } }))[name];
    t.type(value, 'string');
    t.has(await s3.headObject({ Bucket, Key: 'summed', ChecksumMode: 'ENABLED' }), { [name]: value, ChecksumType });
    t.has(
      (
        await s3.getObjectAttributes({
          Bucket,
          Key: 'summed',
          ObjectAttributes: ['ObjectParts'],
          PartNumberMarker: '1',
        })
      ).ObjectParts,
      {
        TotalPartsCount: 2,
        Parts: [{ PartNumber: 2, Size: small.length, [name]: Parts[1]?.[name] }],
      },
    );
    // The SDK compares a full-object checksum, and that of a part, with the content.
    t.ok((await rig.get('summed', { ChecksumMode: 'ENABLED' })).equals(joined), name);
    t.same(await rig.get('summed', { ChecksumMode: 'ENABLED', PartNumber: 2 }), small);
    if (ChecksumType === 'COMPOSITE') {
      t.equal(value, `${sha256(Buffer.concat([large, small].map(sha256))).toString('base64')}-2`);
    }
  }
  t.equal(await codeOf(start('summed', { ChecksumAlgorithm: 'SHA1', ChecksumType: 'FULL_OBJECT' })), 'InvalidRequest');
});

t.test('uploads are listed in pages', async (t) => {
  const started: unknown[] = [];
  for (const key of ['u/a', 'u/a', 'u/a', 'u/b/1', 'u/b/2', 'u/c']) started.push((await start(key)).UploadId);
  const found: unknown[] = [];
  let markers = {};
  for (let page = 0; page < 5; page++) {
    const result = await s3.listMultipartUploads({ Bucket, Prefix: 'u/', Delimiter: '/', MaxUploads: 1, ...markers });
    found.push(result.Uploads?.[0]?.UploadId ?? result.CommonPrefixes?.[0]?.Prefix);
    t.equal(result.IsTruncated, page < 4);
    markers = { KeyMarker: result.NextKeyMarker, UploadIdMarker: result.NextUploadIdMarker };
  }
  t.same(found, [...started.slice(0, 3), 'u/b/', started[5]]);
});
