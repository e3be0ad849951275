/** Tests SSE-C and SSE-S3 through an SDK client. A trusted proxy's header stands in for TLS. */
import t from 'tap';
import { createHash } from 'node:crypto';
import type { GetObjectCommandInput, S3 } from '@aws-sdk/client-s3';
import { must } from '../../../../src/base/assert.js';
import { systemRandom } from '../../../../src/base/async/clock.js';
import { KiB, MiB } from '../../../../src/base/limits.js';
import { METADATA_BYTES_MAX } from '../../../../src/engine/objects/metadata.js';
import { CustomerKey } from '../../../../src/frontend/s3/encryption/customer-key.js';
import { WRITES_BYTES_MAX } from '../../../../src/metadata/index/kv/entry.js';
import { encodeObjectParts, parseEtag } from '../../../../src/metadata/index/schema/object-rows.js';
import { codeOf as errnoOf, O_RDONLY, O_WRONLY, root, rowsByTable } from '../../../engine/namespace/fixture.js';
import { contentOfReader, md5 } from '../../../engine/objects/fixture.js';
import { AccessRig, deny, policyOf, sendRaw, toEveryone } from '../access/fixture.js';
import { Bucket, bytesOf, codeOf } from '../operations/fixture.js';

const CHUNK = 64 * KiB;
const SEALED = CHUNK + 28;
const SSE = 'x-amz-server-side-encryption';

function keyOf(seed: number): { SSECustomerAlgorithm: string; SSECustomerKey: string; SSECustomerKeyMD5: string } {
  const key = bytesOf(32, seed);
  const SSECustomerKeyMD5 = createHash('md5').update(key).digest('base64');
  return { SSECustomerAlgorithm: 'AES256', SSECustomerKey: key.toString('base64'), SSECustomerKeyMD5 };
}
const mine = keyOf(1);
const another = keyOf(2);
const asSource = (key: object): object =>
  Object.fromEntries(Object.entries(key).map(([name, value]) => [`CopySource${name}`, value]));

async function secureClient(rig: AccessRig): Promise<S3> {
  const client = await rig.user('main', 'own-buckets');
  client.middlewareStack.add(
    (next) => (call) => {
      Object.assign((call.request as { headers: object }).headers, {
        'x-forwarded-for': '127.0.0.2',
        'x-forwarded-proto': 'https',
      });
      return next(call);
    },
    { step: 'build' },
  );
  return client;
}

const settings = { trustedProxies: ['127.0.0.1'], limits: { failures: 1_000_000 } };
const rig = await AccessRig.open(t, settings);
const s3 = await secureClient(rig);
const { store, bucket, pool } = rig.objects;

async function get(Key: string, more: Partial<GetObjectCommandInput> = mine): Promise<Buffer> {
  return Buffer.from(await must((await s3.getObject({ Bucket, Key, ...more })).Body, 'a body').transformToByteArray());
}

async function storedOf(key: string): Promise<Buffer> {
  const reader = must(await store.open(bucket, key), 'the object exists');
  const size = must(reader.info.customerKey, 'it is encrypted').storedBytes;
  return contentOfReader({ ...reader, info: { ...reader.info, size }, read: reader.read.bind(reader) }).finally(() =>
    reader.close(),
  );
}

const inodeOf = async (name: string): Promise<number> =>
  must(await pool.namespace.lookup(bucket.directory, name), 'the file exists').ino;

t.test('an object is readable only with its key, in any range', async (t) => {
  for (const size of [0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK + 5]) {
    const Key = `size-${size}`;
    const Body = bytesOf(size);
    const put = await s3.putObject({ Bucket, Key, Body, ...mine });
    t.match(put, { SSECustomerKeyMD5: mine.SSECustomerKeyMD5, ServerSideEncryption: undefined });
    t.ok((await get(Key)).equals(Body), `${size} bytes`);
    t.match(await s3.headObject({ Bucket, Key, ...mine, ChecksumMode: 'ENABLED' }), {
      ContentLength: size,
      ETag: put.ETag,
      ChecksumCRC32: must(put.ChecksumCRC32, 'the SDK sends one'),
    });
    t.match((await s3.listObjectsV2({ Bucket, Prefix: Key })).Contents?.[0], { Size: size, ETag: put.ETag });
  }
  const Key = `size-${3 * CHUNK + 5}`;
  const Body = bytesOf(3 * CHUNK + 5);
  const offsets = [0, 7, CHUNK - 1, CHUNK, 2 * CHUNK + 1, Body.length - 1];
  for (const start of offsets) {
    for (const last of offsets.filter((each) => each >= start)) {
      t.ok(
        (await get(Key, { ...mine, Range: `bytes=${start}-${last}` })).equals(Body.subarray(start, last + 1)),
        `${start}-${last}`,
      );
    }
  }
  await s3.putObject({ Bucket, Key: 'plain', Body: 'text' });
  const refused = [get(Key, {}), get(Key, another), get('plain'), get('size-0', another)];
  t.strictSame(await Promise.all(refused.map(codeOf)), Array(4).fill('InvalidRequest'));
  t.equal(await codeOf(s3.headObject({ Bucket, Key, ...another })), '400');
  t.equal(await codeOf(s3.getObjectAttributes({ Bucket, Key, ObjectAttributes: ['ETag'] })), 'InvalidRequest');
  await s3.putObject({ Bucket, Key: 'folder/', ...mine });
  t.equal((await get('folder/')).length, 0);
});

t.test('neither the content, nor its digests, nor the key is stored', async (t) => {
  const Body = Buffer.from('a marked secret');
  const { ChecksumCRC32 } = await s3.putObject({ Bucket, Key: 'secret', Body, ...mine });
  await s3.putObject({ Bucket, Key: 'twin', Body, ...mine });
  const rows = Buffer.concat([...(await rowsByTable(pool.index)).values()].flat().map(({ value }) => value));
  const secrets = [
    Body,
    md5(Body),
    must(ChecksumCRC32, 'a checksum'),
    mine.SSECustomerKey,
    mine.SSECustomerKeyMD5,
    bytesOf(32, 1),
  ];
  t.strictSame(
    secrets.filter((secret) => rows.includes(secret)),
    [],
  );
  t.ok(rows.includes(await storedOf('secret')), 'the search covers the content');
  t.notSame(await storedOf('secret'), await storedOf('twin'));
});

t.test('altered or reordered ciphertext is an error', async (t) => {
  const Body = bytesOf(2 * CHUNK);
  await s3.putObject({ Bucket, Key: 'original', Body, ...mine });
  await s3.putObject({ Bucket, Key: 'other', Body: bytesOf(2 * CHUNK, 3), ...mine });
  const stored = await storedOf('original');
  const { etag, encryption } = parseEtag(
    must(await pool.namespace.metadataStore.inode(await inodeOf('original')), 'a row').etag,
  );
  const readAs = async (content: Buffer): Promise<Buffer> => {
    await rig.objects.put('forged', content, { etag, encryption });
    return get('forged');
  };
  t.ok((await readAs(stored)).equals(Body), 'unaltered');
  const flipped = Buffer.from(stored).fill((stored[99] ?? 0) ^ 1, 99, 100);
  const swapped = Buffer.concat([stored.subarray(SEALED), stored.subarray(0, SEALED)]);
  for (const content of [flipped, swapped, stored.subarray(0, SEALED), await storedOf('other')]) {
    t.equal(await codeOf(readAs(content)), 'InternalError');
  }
});

t.test('multipart uploads and copies', async (t) => {
  const first = bytesOf(5 * MiB + 3);
  const last = bytesOf(CHUNK + 9);
  await s3.putObject({ Bucket, Key: 'source', Body: Buffer.concat([Buffer.from('ab'), last]), ...another });
  const name = { Bucket, Key: 'parts' };
  const upload = {
    ...name,
    UploadId: (await s3.createMultipartUpload({ ...name, ...mine, ChecksumAlgorithm: 'CRC32' })).UploadId,
  };
  for (const key of [{}, another]) {
    t.equal(await codeOf(s3.uploadPart({ ...upload, PartNumber: 2, Body: 'x', ...key })), 'InvalidRequest');
  }
  const { ETag, ChecksumCRC32 } = await s3.uploadPart({ ...upload, PartNumber: 2, Body: first, ...mine });
  const copy = {
    ...upload,
    PartNumber: 7,
    CopySource: 'photos/source',
    CopySourceRange: `bytes=2-${last.length + 1}`,
    ...mine,
  };
  t.equal(await codeOf(s3.uploadPartCopy(copy)), 'InvalidRequest', "the source's key is missing");
  const { CopyPartResult } = await s3.uploadPartCopy({ ...copy, ...asSource(another) });
  t.match((await s3.listParts({ ...upload, ...mine })).Parts, [
    { Size: first.length, ChecksumCRC32 },
    { Size: last.length },
  ]);
  const Parts = [
    { PartNumber: 2, ETag, ChecksumCRC32 },
    { PartNumber: 7, ETag: CopyPartResult?.ETag },
  ];
  t.equal(
    await codeOf(s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts }, ...another })),
    'InvalidRequest',
  );
  const done = await s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts }, ...mine });
  const whole = Buffer.concat([first, last]);
  t.match(await s3.headObject({ ...name, ...mine, ChecksumMode: 'ENABLED' }), {
    ContentLength: whole.length,
    ChecksumCRC32: done.ChecksumCRC32,
  });
  t.ok((await get('parts', { ...mine, PartNumber: 2 })).equals(last));
  t.ok((await get('parts', { ...mine, Range: `bytes=${5 * MiB}-` })).equals(whole.subarray(5 * MiB)));

  // A snapshot has no list of parts.
  const snapshot = await pool.namespace.snapshots.create('before');
  await s3.deleteObject(name);
  await pool.namespace.snapshots.restore(snapshot, ['photos', 'parts'], ['photos', 'parts']);
  await s3.copyObject({ ...name, CopySource: 'photos/parts', ...asSource(mine), ...another });
  t.equal(await codeOf(get('parts')), 'InvalidRequest', 'a copy to itself changes the key');
  const { CopyObjectResult } = await s3.copyObject({
    Bucket,
    Key: 'open',
    CopySource: 'photos/parts',
    ...asSource(another),
  });
  t.equal(CopyObjectResult?.ETag, `"${md5(whole)}"`);
  t.ok((await rig.objects.get('open'))?.equals(whole));
  await s3.copyObject({ Bucket, Key: 'closed', CopySource: 'photos/plain', ...mine });
  t.equal(String(await get('closed')), 'text');

  const short = { ...name, UploadId: (await s3.createMultipartUpload({ ...name, ...mine })).UploadId };
  const part = await s3.uploadPart({ ...short, PartNumber: 1, Body: last, ...mine });
  await s3.completeMultipartUpload({
    ...short,
    MultipartUpload: { Parts: [{ PartNumber: 1, ETag: part.ETag, ChecksumCRC32: part.ChecksumCRC32 }] },
  });
  t.ok((await get('parts')).equals(last), 'a completion needs no key');
});

t.test('the mount answers ENOKEY, and versions keep their key', async (t) => {
  const { namespace } = pool;
  await store.buckets.setVersioning(bucket, { state: 'enabled' });
  const { VersionId = '' } = await s3.putObject({ Bucket, Key: 'file', Body: 'one', ...mine });
  const ino = await inodeOf('file');
  const tree = namespace.snapshots.tree(await namespace.snapshots.create('with-file'));
  const actions = [
    () => namespace.open(ino, O_RDONLY, root),
    () => namespace.open(ino, O_WRONLY, root),
    () => namespace.setattr(ino, { size: 0 }, root),
    () => tree.read(ino, 0, 1),
  ];
  for (const action of actions) t.equal(await errnoOf(action), 'ENOKEY');
  await namespace.rename(
    bucket.directory,
    'file',
    bucket.directory,
    'moved',
    { noReplace: false, exchange: false },
    root,
  );
  t.equal(String(await get('moved')), 'one');
  t.equal(String(await get('file', { ...mine, VersionId })), 'one');
  await store.versions.restore(
    bucket,
    'file',
    must((await store.versions.of(bucket, 'file', 2))[1], 'an older one').version,
  );
  t.equal(String(await get('file')), 'one');
});

t.test('a request that would not get its encryption is refused', async (t) => {
  const put = async (headers: Record<string, string>, client = s3): Promise<string> => {
    const { outcome, content } = await sendRaw(client, { method: 'PUT', path: '/photos/refused', headers });
    t.notMatch(content, mine.SSECustomerKey);
    return outcome;
  };
  const customer = { [`${SSE}-customer-algorithm`]: 'AES256', [`${SSE}-customer-key`]: mine.SSECustomerKey };
  const valid = { ...customer, [`${SSE}-customer-key-md5`]: mine.SSECustomerKeyMD5 };
  t.equal(await put(valid, await rig.user('main', 'own-buckets')), 'InvalidRequest', 'without TLS');
  t.equal(await put({ [SSE]: 'AES256' }), 'InvalidRequest', 'SSE-S3 in a pool that is not encrypted');
  t.equal(await put({ [SSE]: 'aws:kms' }), 'NotImplemented');
  t.equal(await put({ ...valid, [`${SSE}-customer-algorithm`]: 'DES' }), 'InvalidEncryptionAlgorithmError');
  const invalid = [
    customer,
    { ...valid, [`${SSE}-customer-key`]: 'c2hvcnQ=' },
    { ...valid, [SSE]: 'AES256' },
    { [SSE]: 'AES192' },
  ];
  for (const headers of [...invalid, { [`${SSE}-aws-kms-key-id`]: 'a' }]) {
    t.equal(await put(headers), 'InvalidArgument');
  }
  const configure = (Rule: object): Promise<unknown> =>
    s3.putBucketEncryption({ Bucket, ServerSideEncryptionConfiguration: { Rules: [Rule] } });
  t.equal(
    await codeOf(configure({ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'AES256' } })),
    'InvalidRequest',
  );
  await configure({ BlockedEncryptionTypes: { EncryptionType: ['SSE-C'] } });
  t.equal(await put(valid), 'AccessDenied');
  t.equal(await store.head(bucket, 'refused'), undefined);
  await s3.deleteBucketEncryption({ Bucket });
  t.equal(await put(valid), '200');
});

t.test('SSE-S3 in an encrypted pool', async (t) => {
  const encrypted = await AccessRig.open(t, { ...settings, encrypted: true });
  const client = await secureClient(encrypted);
  const name = { Bucket, Key: 'a' };
  const ServerSideEncryption = 'AES256' as const;
  t.equal(await codeOf(client.getBucketEncryption({ Bucket })), 'ServerSideEncryptionConfigurationNotFoundError');
  const Rules = [
    { ApplyServerSideEncryptionByDefault: { SSEAlgorithm: ServerSideEncryption }, BucketKeyEnabled: true },
  ];
  await client.putBucketEncryption({ Bucket, ServerSideEncryptionConfiguration: { Rules } });
  t.strictSame((await client.getBucketEncryption({ Bucket })).ServerSideEncryptionConfiguration, { Rules });
  t.match(
    [await client.putObject({ ...name, Body: 'a' }), await client.headObject(name)],
    [{ ServerSideEncryption }, { ServerSideEncryption }],
  );
  await encrypted.configure(
    'policy',
    policyOf(deny('s3:PutObject', { ...toEveryone, Condition: { Null: { [`s3:${SSE}`]: true } } })),
  );
  t.equal(await codeOf(client.createMultipartUpload(name)), 'AccessDenied');
  const { UploadId } = await client.createMultipartUpload({ ...name, ServerSideEncryption });
  t.match(
    await client.uploadPart({ ...name, UploadId, PartNumber: 1, Body: 'a' }),
    { ServerSideEncryption },
    'a part has the header of its upload',
  );
});

t.test('the longest list of parts leaves room for the rest of its transaction', async (t) => {
  const key = must(CustomerKey.create(bytesOf(32, 1), systemRandom), 'a key was given');
  const sha256 = createHash('sha256').digest('base64');
  const checksum = key.sealChecksum(sha256);
  const parts = Array.from({ length: 10_000 }, (_, at) => ({ number: at + 1, size: 5120 * MiB, checksum }));
  t.ok(encodeObjectParts(parts).length + 2 * METADATA_BYTES_MAX < WRITES_BYTES_MAX);
  for (const value of [sha256, `${sha256}-10000`, '']) t.equal(key.unsealChecksum(key.sealChecksum(value)), value);
});
