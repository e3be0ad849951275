/** Tests the operations on single objects with the AWS SDK. */
import { createHash } from 'node:crypto';
import t from 'tap';
import { MiB } from '../../../../src/base/limits.js';
import { O_WRONLY, root, writeFile } from '../../../engine/namespace/fixture.js';
import { md5 } from '../../../engine/objects/fixture.js';
import { Bucket, bytesOf, codeOf, ServedRig } from './fixture.js';

const rig = await ServedRig.open(t);
const { s3, objects } = rig;
const { namespace } = objects.pool;
const PAST = new Date('2001-01-01');
const FUTURE = new Date('2201-01-01');

t.test('objects of all sizes come back, entirely and in ranges', async (t) => {
  for (const size of [0, 1, 5000, 2 * MiB + 17]) {
    const Body = bytesOf(size);
    t.equal((await s3.putObject({ Bucket, Key: 'sized', Body })).ETag, `"${md5(Body)}"`);
    t.ok((await rig.get('sized')).equals(Body), `${size} bytes`);
    t.equal((await s3.headObject({ Bucket, Key: 'sized' })).ContentLength, size);
  }
  const Body = bytesOf(2 * MiB + 17);
  t.ok((await rig.get('sized', { Range: `bytes=${MiB - 3}-${2 * MiB}` })).equals(Body.subarray(MiB - 3, 2 * MiB + 1)));
  t.match(await s3.headObject({ Bucket, Key: 'sized', Range: 'bytes=-7' }), {
    $metadata: { httpStatusCode: 206 },
    ContentRange: `bytes ${Body.length - 7}-${Body.length - 1}/${Body.length}`,
  });
  t.equal(await codeOf(rig.get('sized', { Range: `bytes=${Body.length}-` })), 'InvalidRange');
  t.equal(await codeOf(rig.get('missing')), 'NoSuchKey');
  const stale = { 'if-range': '"old"', range: `bytes=${Body.length}-` };
  t.equal(
    await rig.raw({ method: 'HEAD', path: '/photos/sized', headers: stale }),
    'none',
    'a stale If-Range drops the range',
  );
});

t.test('metadata and content headers are kept, overridden and limited', async (t) => {
  const described = {
    ContentType: 'text/x',
    CacheControl: 'no-store',
    ContentEncoding: 'gzip',
    Metadata: { a: 'b c', empty: '' },
  };
  await s3.putObject({ Bucket, Key: 'described', Body: 'x', ...described });
  t.has(await s3.headObject({ Bucket, Key: 'described' }), described);
  t.equal(String(await namespace.getxattr(await objects.existing('described'), 'user.s3.meta.a')), 'b c');
  t.equal((await s3.headObject({ Bucket, Key: 'described', ResponseContentType: 'a/b' })).ContentType, 'a/b');
  t.equal(await codeOf(rig.get('described', { ResponseContentType: 'a\r\nb: c' })), 'InvalidArgument');
  t.equal(
    await codeOf(s3.putObject({ Bucket, Key: 'described', Body: 'y', Metadata: { a: 'x'.repeat(2047) } })),
    'none',
  );
  t.equal(
    await codeOf(s3.putObject({ Bucket, Key: 'described', Body: 'z', Metadata: { a: 'x'.repeat(2048) } })),
    'MetadataTooLarge',
  );
  t.equal(await codeOf(s3.putObject({ Bucket, Key: 'k'.repeat(1025), Body: 'z' })), 'KeyTooLongError');
  t.equal(await rig.text('described'), 'y');
});

t.test('what the mount has stored cannot break a response', async (t) => {
  const ino = await writeFile(namespace, objects.bucket.directory, 'odd', Buffer.from('odd'));
  const entries = {
    'meta.Fine': 'yes',
    'meta.a b': 'x',
    'meta.lines': 'x\r\nset-cookie: y',
    'meta.long': 'x'.repeat(60_000),
    'content-type': '\0',
    'content-length': '1',
    tags: 'good=1&%ff=%&=&good=2',
  };
  for (const [name, value] of Object.entries(entries)) {
    await namespace.setxattr(ino, `user.s3.${name}`, Buffer.from(value), 0, root);
  }
  await namespace.setattr(ino, { mtime: { seconds: 2 ** 50, nanoseconds: 0 } }, root);
  const head = await s3.headObject({ Bucket, Key: 'odd' });
  t.has(head, { ContentLength: 3, ContentType: 'binary/octet-stream', MissingMeta: 4 });
  t.same([head.Metadata, head.LastModified?.getUTCFullYear()], [{ fine: 'yes' }, 2446]);
  t.same((await s3.listObjectsV2({ Bucket, Prefix: 'odd' })).Contents?.[0]?.LastModified, head.LastModified);
  const copy = await s3.copyObject({ Bucket, Key: 'odd-copy', CopySource: 'photos/odd' });
  t.equal(copy.CopyObjectResult?.ETag, `"${md5(Buffer.from('odd'))}"`, 'the copy gets a real MD5');
  t.same((await s3.getObjectTagging({ Bucket, Key: 'odd-copy' })).TagSet, [{ Key: 'good', Value: '2' }]);
});

t.test('checksums are kept, and returned for the entire object only', async (t) => {
  const Body = bytesOf(1000);
  for (const algorithm of ['CRC32', 'CRC32C', 'CRC64NVME', 'SHA1', 'SHA256'] as const) {
    const name = `Checksum${algorithm}` as const;
    const sent = (await s3.putObject({ Bucket, Key: 'summed', Body, ChecksumAlgorithm: algorithm }))[name];
    t.type(sent, 'string');
    t.has(await s3.headObject({ Bucket, Key: 'summed', ChecksumMode: 'ENABLED' }), {
      [name]: sent,
      ChecksumType: 'FULL_OBJECT',
    });
    t.equal((await s3.headObject({ Bucket, Key: 'summed' }))[name], undefined);
    t.ok((await rig.get('summed', { ChecksumMode: 'ENABLED', Range: 'bytes=1-' })).equals(Body.subarray(1)));
  }
  t.has(await s3.getObjectAttributes({ Bucket, Key: 'summed', ObjectAttributes: ['Checksum', 'ObjectSize', 'ETag'] }), {
    Checksum: { ChecksumSHA256: createHash('sha256').update(Body).digest('base64') },
    ObjectSize: 1000,
    ETag: md5(Body),
  });
});

t.test('conditional reads', async (t) => {
  const { ETag } = await s3.putObject({ Bucket, Key: 'read', Body: 'x' });
  const { LastModified } = await s3.headObject({ Bucket, Key: 'read' });
  for (const [conditions, expected] of [
    [{ IfMatch: `"other", ${ETag}` }, 'none'],
    [{ IfMatch: `W/${ETag}` }, 'PreconditionFailed'],
    [{ IfMatch: ETag, IfUnmodifiedSince: PAST }, 'none'],
    [{ IfUnmodifiedSince: PAST }, 'PreconditionFailed'],
    [{ IfUnmodifiedSince: LastModified }, 'none'],
    [{ IfNoneMatch: `W/${ETag}` }, '304'],
    [{ IfNoneMatch: '"other"', IfModifiedSince: FUTURE }, 'none'],
    [{ IfModifiedSince: LastModified }, '304'],
    [{ IfModifiedSince: PAST }, 'none'],
  ] as const) {
    t.equal(await codeOf(rig.get('read', conditions)), expected, JSON.stringify(conditions));
  }
});

t.test('of 32 racing conditional writers exactly one wins', async (t) => {
  let condition: { IfNoneMatch: string } | { IfMatch: string | undefined } = { IfNoneMatch: '*' };
  for (const round of [1, 2]) {
    const bodies = Array.from({ length: 32 }, (_, index) => bytesOf(10_000, 100 * round + index));
    // No writer can publish before all have passed the early check.
    const { storage } = objects.pool;
    const { store } = objects;
    const put = store.put.bind(store);
    const waiting: (() => void)[] = [];
    store.put = async (...args) => {
      await new Promise<void>((resolve) => waiting.push(resolve) === 32 && waiting.forEach((release) => release()));
      return put(...args);
    };
    const codes = await Promise.all(
      bodies.map((Body) => codeOf(s3.putObject({ Bucket, Key: 'race', Body, ...condition }))),
    );
    store.put = put;
    t.same(codes.toSorted(), [...Array<string>(31).fill('PreconditionFailed'), 'none']);
    t.same(await rig.get('race'), bodies[codes.indexOf('none')]);
    condition = { IfMatch: (await s3.headObject({ Bucket, Key: 'race' })).ETag };
    const { stores } = storage;
    t.equal(
      await codeOf(s3.putObject({ Bucket, Key: 'race', Body: bytesOf(2 * MiB), IfNoneMatch: '*' })),
      'PreconditionFailed',
    );
    t.equal(storage.stores, stores, 'a false condition fails before the body is stored');
  }
  t.equal(await codeOf(s3.putObject({ Bucket, Key: 'missing', Body: 'x', IfMatch: '*' })), 'NoSuchKey');
});

t.test('deletions, with conditions', async (t) => {
  const { ETag } = await s3.putObject({ Bucket, Key: 'doomed', Body: 'four' });
  const { LastModified } = await s3.headObject({ Bucket, Key: 'doomed' });
  const remove = (options: object): Promise<string> => codeOf(s3.deleteObject({ Bucket, Key: 'doomed', ...options }));
  for (const wrong of [{ IfMatch: '"other"' }, { IfMatchSize: 5 }, { IfMatchLastModifiedTime: PAST }]) {
    t.equal(await remove(wrong), 'PreconditionFailed');
  }
  t.equal(await remove({ VersionId: 'older' }), 'InvalidArgument');
  t.equal(
    await remove({ IfMatch: ETag, IfMatchSize: 4, IfMatchLastModifiedTime: LastModified, VersionId: 'null' }),
    'none',
  );
  t.same([await remove({}), await remove({ IfMatch: '*' })], ['none', 'NoSuchKey']);

  for (const key of [' a&<b> ', 'a&<b>', 'kept', 'matched']) await objects.put(key);
  const Objects = [
    { Key: ' a&<b> ' },
    { Key: 'missing' },
    { Key: 'kept', ETag: 'other' },
    { Key: 'kept', VersionId: 'older' },
    { Key: 'matched', Size: 7, ETag: md5(Buffer.from('matched')) },
  ];
  const { Deleted = [], Errors = [] } = await s3.deleteObjects({ Bucket, Delete: { Objects } });
  t.same([Deleted.length, ...Errors.map(({ Code }) => Code)], [3, 'PreconditionFailed', 'InvalidArgument']);
  t.same(await Promise.all([' a&<b> ', 'a&<b>', 'kept', 'matched'].map(async (key) => !!(await objects.get(key)))), [
    false,
    true,
    true,
    false,
  ]);
  const many = Array.from({ length: 1001 }, (_, index) => ({ Key: index === 1000 ? 'kept' : `missing${index}` }));
  t.equal(await codeOf(s3.deleteObjects({ Bucket, Delete: { Objects: many } })), 'MalformedXML');
  t.equal((await s3.deleteObjects({ Bucket, Delete: { Objects: many.slice(1), Quiet: true } })).Deleted, undefined);
  t.equal(await objects.get('kept'), undefined);
});

t.test('tags', async (t) => {
  const tags = async (): Promise<unknown> => (await s3.getObjectTagging({ Bucket, Key: 'tagged' })).TagSet;
  const { ETag } = await s3.putObject({ Bucket, Key: 'tagged', Body: 'x', Tagging: 'b=%C3%A9+1&a' });
  t.same(await tags(), [
    { Key: 'a', Value: '' },
    { Key: 'b', Value: 'é 1' },
  ]);
  const largest = Array.from({ length: 10 }, (_, index) => ({
    Key: index + '語'.repeat(127),
    Value: '語'.repeat(256),
  }));
  await s3.putObjectTagging({ Bucket, Key: 'tagged', Tagging: { TagSet: largest } });
  const tag = { Key: 'a', Value: 'b' };
  for (const TagSet of [
    [...largest, tag],
    [tag, tag],
    [{ ...tag, Key: 'aws:a' }],
    [{ ...tag, Value: 'x'.repeat(257) }],
  ]) {
    t.equal(await codeOf(s3.putObjectTagging({ Bucket, Key: 'tagged', Tagging: { TagSet } })), 'InvalidTag');
  }
  t.same(await tags(), largest);
  t.has(await s3.headObject({ Bucket, Key: 'tagged' }), { ETag, TagCount: 10 });
  await s3.deleteObjectTagging({ Bucket, Key: 'tagged' });
  t.same(await tags(), []);
  t.equal(await codeOf(s3.deleteObjectTagging({ Bucket, Key: 'missing' })), 'NoSuchKey');
});

t.test('a copy shares its data, and follows its directives and conditions', async (t) => {
  const Body = bytesOf(MiB + 9999);
  const { ETag, ChecksumCRC32 } = await s3.putObject({
    Bucket,
    Key: 'a b+é?',
    Body,
    Metadata: { a: '1' },
    Tagging: 'a=1',
  });
  const copy = { Bucket, Key: 'copy', CopySource: 'photos/a+b%2B%C3%A9%3F' };
  const { storage } = objects.pool;
  const { reads, stores } = storage;
  t.has((await s3.copyObject({ ...copy, Metadata: { b: '2' } })).CopyObjectResult, { ETag, ChecksumCRC32 });
  t.same([storage.reads, storage.stores], [reads, stores], 'no blob was read or stored');
  t.has(await s3.headObject({ Bucket, Key: 'copy' }), { Metadata: { a: '1', b: undefined }, TagCount: 1 });

  for (const condition of [
    { CopySourceIfMatch: '"other"' },
    { CopySourceIfNoneMatch: ETag },
    { CopySourceIfModifiedSince: FUTURE },
    { CopySourceIfUnmodifiedSince: PAST },
    { IfNoneMatch: '*' },
  ]) {
    t.equal(await codeOf(s3.copyObject({ ...copy, ...condition })), 'PreconditionFailed');
  }

  const self = { Bucket, Key: 'copy', CopySource: '/photos/copy?versionId=null' };
  t.equal(await codeOf(s3.copyObject(self)), 'InvalidRequest');
  await s3.deleteObject({ Bucket, Key: 'a b+é?' });
  await s3.copyObject({
    ...self,
    MetadataDirective: 'REPLACE',
    Metadata: { b: '2' },
    TaggingDirective: 'REPLACE',
    ChecksumAlgorithm: 'SHA1',
  });
  const ChecksumSHA1 = createHash('sha1').update(Body).digest('base64');
  const expected = { ETag, ChecksumSHA1, Metadata: { a: undefined, b: '2' }, TagCount: undefined };
  t.has(await s3.headObject({ Bucket, Key: 'copy', ChecksumMode: 'ENABLED' }), expected);
  t.ok((await rig.get('copy')).equals(Body));
});

t.test('a read starts again if the mount changes the file, and every reader is closed', async (t) => {
  const { store } = objects;
  const ino = await writeFile(namespace, objects.bucket.directory, 'busy', Buffer.from('0'));
  const open = store.open.bind(store);
  let changes = 0;
  let readers = 0;
  let content = 0;
  let allClosed = (): void => undefined;
  t.teardown(() => void (store.open = open));
  store.open = async (...args) => {
    const reader = await open(...args);
    if (reader === undefined) return undefined;
    const close = reader.close.bind(reader);
    readers++;
    reader.close = () => close().then(() => void (--readers === 0 && allClosed()));
    changes--;
    if (changes < 0) return reader;
    const handle = await namespace.open(ino, O_WRONLY, root);
    content++;
    await namespace.write(ino, handle, 0, Buffer.from(String(content)), root);
    await namespace.flush(ino, handle);
    await namespace.release(ino, handle);
    return reader;
  };
  changes = 2;
  t.equal(await rig.text('busy'), '2');
  changes = 2;
  await s3.copyObject({ Bucket, Key: 'calm', CopySource: 'photos/busy' });
  t.equal(await rig.text('calm'), '4');
  changes = Infinity;
  t.equal(await codeOf(rig.get('busy')), 'ServiceUnavailable');
  changes = 0;
  for (const options of [{ Range: 'bytes=9-' }, { IfNoneMatch: '*' }, { PartNumber: 2 }]) {
    t.not(await codeOf(rig.get('busy', options)), 'none');
  }
  if (readers > 0) await new Promise<void>((resolve) => (allClosed = resolve));
  t.equal(readers, 0);
});
