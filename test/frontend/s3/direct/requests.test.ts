/** Large bodies avoid the leader, and requests mean the same as on the usual path. */
import { createHash, createHmac, randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import { buffer, text } from 'node:stream/consumers';
import { GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { MiB } from '../../../../src/base/limits.js';
import { lacksEtcd, TestEtcd } from '../../../support/cluster/etcd.js';
import { getObject, until } from '../../../support/cluster/partition.js';
import { KEY, sha256 } from '../server-rig.js';
import { Bucket, DirectRig } from './rig.js';

const skip = lacksEtcd();
const etcd = skip === false ? await TestEtcd.start(t) : (undefined as never);
const large = randomBytes(8 * MiB + 1000);
const part = large.subarray(0, 5 * MiB);

/** Sends `part` in signed chunks, and resolves with the response's text. */
async function putSignedChunks(rig: DirectRig, key: string, isAltered: boolean): Promise<string> {
  const claims = {
    'x-amz-content-sha256': 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD',
    'x-amz-decoded-content-length': `${part.length}`,
  };
  const headers = rig.sign('PUT', key, claims);
  const { 'x-amz-date': time = '', authorization = '' } = headers;
  const scope = [time.slice(0, 8), 'us-east-1', 's3', 'aws4_request'];
  let signature = authorization.slice(-64);
  const chunks = [part.subarray(0, MiB), part.subarray(MiB), Buffer.alloc(0)].flatMap((chunk) => {
    signature = [
      ...scope,
      ['AWS4-HMAC-SHA256-PAYLOAD', time, scope.join('/'), signature, sha256(''), sha256(chunk)].join('\n'),
    ]
      .reduce((secret, each) => createHmac('sha256', secret).update(each).digest(), Buffer.from(`AWS4${KEY.secret}`))
      .toString('hex');
    return [Buffer.from(`${chunk.length.toString(16)};chunk-signature=${signature}\r\n`), chunk, Buffer.from('\r\n')];
  });
  const body = Buffer.concat(chunks);
  return text(await rig.send('PUT', key, headers, isAltered ? body.fill(0, 1000, 2000) : body));
}

t.test('a cluster without encryption', { skip }, async (t) => {
  const rig = await DirectRig.open(t, etcd);

  await t.test('all but an inline end avoids the leader', async (t) => {
    t.equal(await rig.put('a', large), 8 * MiB);
    t.match(rig.ended.at(-1), {
      status: 200,
      bytesIn: large.length,
      complete: true,
      notes: { operation: 'PutObject' },
    });
    t.equal(await rig.get('a', large), 8 * MiB);
    t.match(rig.ended.at(-1), { status: 200, bytesOut: large.length, complete: true });
    t.equal(await rig.get('a', large.subarray(3 * MiB + 1), { Range: `bytes=${3 * MiB + 1}-` }), 5 * MiB - 1);
    t.equal(await rig.get('a', large.subarray(0, 10), { Range: 'bytes=0-9' }), 0);
    t.ok((await getObject(rig.pool, 'a'))?.equals(large), 'the leader reads what the node has written');
    t.equal((await rig.s3.headObject({ Bucket, Key: 'a' })).ETag, `"${createHash('md5').update(large).digest('hex')}"`);
  });

  await t.test('signatures, checksums and headers', async (t) => {
    for (const ChecksumAlgorithm of ['CRC32C', 'SHA256'] as const) {
      t.equal(
        await rig.put(ChecksumAlgorithm, Readable.from([part]), { ContentLength: part.length, ChecksumAlgorithm }),
        part.length,
      );
    }
    const { ChecksumSHA256 } = await rig.s3.headObject({ Bucket, Key: 'SHA256', ChecksumMode: 'ENABLED' });
    t.equal(ChecksumSHA256, createHash('sha256').update(part).digest('base64'));
    const before = rig.sockets.length;
    t.equal(await putSignedChunks(rig, 'chunks', false), '');
    const url = await getSignedUrl(rig.s3, new PutObjectCommand({ Bucket, Key: 'url', ChecksumSHA256 }));
    t.equal((await fetch(url, { method: 'PUT', body: part, headers: { 'cache-control': 'caf\xc3\xa9' } })).status, 200);
    const answer = await fetch(await getSignedUrl(rig.s3, new GetObjectCommand({ Bucket, Key: 'url' })));
    t.ok(part.equals(Buffer.from(await answer.arrayBuffer())));
    const head = await rig.send('HEAD', 'url');
    const got = await rig.send('GET', 'url');
    await Promise.all([buffer(head), buffer(got)]);
    const varying = { date: '', 'x-amz-request-id': '' };
    t.same({ ...got.headers, ...varying }, { ...head.headers, ...varying });
    t.equal(rig.sockets.length - before, 4);
    await rig.get('chunks', part);
  });

  await t.test('a refused upload leaves nothing', async (t) => {
    const before = rig.records.length;
    t.match(await putSignedChunks(rig, 'bad', true), 'SignatureDoesNotMatch');
    await t.rejects(rig.put('bad', large, { ContentMD5: Buffer.alloc(16).toString('base64') }), { name: 'BadDigest' });
    await t.rejects(rig.put('bad', part, { ContentMD5: 'short' }), { name: 'InvalidDigest' });
    await t.rejects(rig.put('bad', part, { ChecksumCRC32: 'AAAAAA==' }), { name: 'BadDigest' });
    t.match(
      await text(await rig.send('PUT', 'bad', rig.sign('PUT', 'bad', { 'x-amz-content-sha256': sha256('') }), part)),
      'SHA256Mismatch',
    );
    t.equal(await getObject(rig.pool, 'bad'), undefined);

    const { objects, quotas } = rig.pool.namespace;
    const obstacles = {
      PreconditionFailed: () => rig.put('PreconditionFailed', 'first'),
      Quota: () =>
        quotas
          .set(must(objects.buckets.get(Bucket), 'it exists').directory, { bytesMax: MiB })
          .then(() => quotas.settled()),
    };
    for (const [name, arise] of Object.entries(obstacles)) {
      const held = rig.holdWrites();
      const refused = t.rejects(rig.put(name, part, { IfNoneMatch: '*' }), { name: new RegExp(name) });
      const resume = await held;
      await arise();
      resume();
      await refused;
    }
    await until('all is freed', () => rig.records.length <= before && rig.linked.host.handles === 0);
  });
});

t.test('an encrypted cluster with a compressed class, customer keys and locks', { skip }, async (t) => {
  const rig = await DirectRig.open(t, etcd, { encrypted: true });
  await rig.pool.namespace.classes.define({ name: 'STANDARD_IA', k: 1, m: 1, compressionLevel: 1, group: '' });
  const prose = Buffer.alloc(5 * MiB, 'secret-content ');
  const stored = (): Buffer =>
    Buffer.concat([...rig.partition.stores.all.values()].flatMap(({ objects }) => [...objects.values()]));
  t.equal(await rig.put('cold', prose, { StorageClass: 'STANDARD_IA' }), prose.length);
  t.equal(rig.records.length, 2, 'the blob has the code of its class');
  t.ok(stored().length < MiB, 'and is compressed');
  t.equal(await rig.put('warm', prose), prose.length);
  t.notOk(stored().includes('secret-content'), 'I13');
  for (const key of ['cold', 'warm']) {
    t.equal(await rig.get(key, prose.subarray(70_001), { Range: 'bytes=70001-' }), prose.length - 70_001);
    t.ok((await getObject(rig.pool, key))?.equals(prose));
  }

  const sealed = {
    Bucket,
    Key: 'sealed',
    SSECustomerAlgorithm: 'AES256',
    SSECustomerKey: randomBytes(32).toString('base64'),
  };
  const { UploadId } = await rig.s3.createMultipartUpload(sealed);
  const Parts = [];
  for (const [index, Body] of [part, prose].entries()) {
    const { ETag, $metadata } = await rig.s3.uploadPart({ ...sealed, UploadId, PartNumber: index + 1, Body });
    t.ok(((await rig.recordOf($metadata.requestId)).notes.directBytes ?? 0) > Body.length);
    Parts.push({ ETag, PartNumber: index + 1 });
  }
  await rig.s3.completeMultipartUpload({ ...sealed, UploadId, MultipartUpload: { Parts } });
  t.ok(
    (await rig.get('sealed', Buffer.concat([part, prose]).subarray(99), { ...sealed, Range: 'bytes=99-' })) > 10 * MiB,
  );
  t.equal(
    await rig.get('sealed', prose.subarray(-100), { ...sealed, Range: 'bytes=-100' }),
    0,
    'the leader decrypts it too',
  );

  const locked = { Bucket: 'locked', Key: 'a' };
  await rig.s3.createBucket({ ...locked, ObjectLockEnabledForBucket: true });
  t.equal(await rig.put('a', part, { ...locked, ObjectLockLegalHoldStatus: 'ON' }), part.length);
  const { VersionId } = await rig.s3.headObject(locked);
  await t.rejects(rig.s3.deleteObject({ ...locked, VersionId }), { name: 'AccessDenied' });
});
