/** Tests that a body is accepted only if its framing, signatures, length and digests are right. */
import t from 'tap';
import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import { PutObjectCommand } from '@aws-sdk/client-s3';
import { seededRandom, systemClock } from '../../../../src/base/async/clock.js';
import { VerifiedBody, type BodySource, BUFFERED_BYTES_MAX } from '../../../../src/frontend/s3/body/verified-body.js';
import { Hasher } from '../../../../src/frontend/s3/hashing/hasher.js';
import { S3Error } from '../../../../src/frontend/s3/protocol/errors.js';
import { EXAMPLES, authenticate, type Example } from '../auth/examples.js';
import { ServerRig, inPieces, mutate, sha256, type Headers } from '../server-rig.js';

const random = seededRandom(Number(process.env.SEED ?? 1));
const resources = { hasher: new Hasher(systemClock), clock: systemClock, bufferedBytes: 0 };
t.teardown(() => resources.hasher.close());

const CONTENT = 'a'.repeat(66_560);
const chunks = (...signatures: string[]): string =>
  [
    `10000;chunk-signature=${signatures[0]}`,
    'a'.repeat(65_536),
    `400;chunk-signature=${signatures[1]}`,
    'a'.repeat(1024),
  ]
    .concat(`0;chunk-signature=${signatures[2]}`, '')
    .join('\r\n');

/** These bodies belong to the published examples. */
const SIGNED = chunks(
  'ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648',
  '0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497',
  'b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9',
).concat('\r\n');
const TRAILING = chunks(
  'b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2',
  '1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7',
  '2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992',
).concat(
  'x-amz-checksum-crc32c:sOO8/Q==\r\nx-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n\r\n',
);

const UNSIGNED = '4\r\n1234\r\n5\r\n56789\r\n0\r\nx-amz-checksum-crc32:y/Q5Jg==\r\n\r\n';
const UNSIGNED_HEADERS = {
  'x-amz-content-sha256': 'STREAMING-UNSIGNED-PAYLOAD-TRAILER',
  'x-amz-trailer': 'x-amz-checksum-crc32',
};

const bodyOf = (source: BodySource, headers: Headers): VerifiedBody =>
  new VerifiedBody(resources, source, new Map(Object.entries(headers)));

/** Returns the content, or the error's code. */
function receive(body: VerifiedBody): Promise<string> {
  return body.buffer(1 << 20).then(String, (error: unknown) => {
    if (error instanceof S3Error) return error.s3Code;
    throw error;
  });
}

/** @param inThread drops the length, so that the body is hashed in a thread */
function receiveSigned(example: Example, wire: string | Buffer, inThread: boolean): Promise<string> {
  const verified = authenticate(example);
  const headers = new Map(verified.headers);
  if (inThread) headers.delete('x-amz-decoded-content-length');
  return receive(new VerifiedBody(resources, inPieces(random, Buffer.from(wire), 20_000), headers, verified.chunks));
}

t.test('signed chunks', async (t) => {
  for (const inThread of [false, true]) {
    const plain = (wire: string): Promise<string> => receiveSigned(EXAMPLES.chunks, wire, inThread);
    const trailing = (wire: string): Promise<string> => receiveSigned(EXAMPLES.trailer, wire, inThread);
    t.ok((await plain(SIGNED)) === CONTENT && (await trailing(TRAILING)) === CONTENT);
    t.ok((await trailing(TRAILING.replace('==\r\n', '==\n\r\n'))) === CONTENT, 'the line breaks of minio-go');
    t.equal(await plain(SIGNED.replace('aaaa', 'aaab')), 'SignatureDoesNotMatch');
    t.equal(await plain(SIGNED.replace('b6c6', 'b6c7')), 'SignatureDoesNotMatch', 'the last chunk');
    t.equal(await plain(SIGNED.replace(/400;.*\r\n.*\r\n/, '')), 'SignatureDoesNotMatch', 'a chunk is left out');
    t.equal(await plain(SIGNED.replace(/0;chunk-signature=b6[^]*/, '')), 'IncompleteBody');
    t.equal(await trailing(TRAILING.replace('d81f', 'd81e')), 'SignatureDoesNotMatch');
    t.equal(await trailing(TRAILING.replace(/x-amz-trailer-sig.*/, '')), 'MalformedTrailerError');
  }
});

t.test('a damaged chunked body gives the right content or a client error', async (t) => {
  const outcomes = new Set<string>();
  for (let round = 0; round < 3000; round++) {
    outcomes.add(await receive(bodyOf(inPieces(random, mutate(random, Buffer.from(UNSIGNED)), 9), UNSIGNED_HEADERS)));
  }
  t.strictSame([...outcomes].sort(), ['123456789', 'BadDigest', 'IncompleteBody', 'MalformedTrailerError']);
  outcomes.clear();
  for (let round = 0; round < 600; round++) {
    const wire = Buffer.from(TRAILING);
    const at = [0, 65_600, wire.length - 260][round % 3] ?? 0;
    const damaged = Buffer.concat([
      wire.subarray(0, at),
      mutate(random, wire.subarray(at, at + 260)),
      wire.subarray(at + 260),
    ]);
    outcomes.add(await receiveSigned(EXAMPLES.trailer, damaged, round % 10 === 0));
  }
  outcomes.delete(CONTENT);
  t.strictSame([...outcomes].sort(), ['IncompleteBody', 'MalformedTrailerError', 'SignatureDoesNotMatch']);
});

t.test('buffered bodies are bounded', async (t) => {
  const source = (): BodySource => inPieces(random, Buffer.alloc(100), 10);
  const unread = { next: () => Promise.reject(new Error('the body was read')) };
  await t.rejects(bodyOf(unread, { 'content-length': '100' }).buffer(99), {
    name: 'OperatingError',
    s3Code: 'MaxMessageLengthExceeded',
  });
  await t.rejects(bodyOf(source(), {}).buffer(99), { name: 'OperatingError', s3Code: 'MaxMessageLengthExceeded' });
  t.equal((await bodyOf(source(), { 'x-amz-checksum-crc32': 'AAAAAA==-2' }).buffer(100, false)).length, 100);
  t.equal(resources.bufferedBytes, 0);
  resources.bufferedBytes = BUFFERED_BYTES_MAX - 50;
  await t.rejects(bodyOf(source(), {}).buffer(100), { name: 'OperatingError', s3Code: 'SlowDown' });
  resources.bufferedBytes = 0;
});

t.test('through the server', async (t) => {
  const rig = await ServerRig.open(t);
  const large = Buffer.from(random.bytes(300_000));

  await t.test('a wrong signature, digest or length stores nothing', async (t) => {
    await rig.objects.put('k', 'old');
    const other = (name: string): string => createHash(name).update('other').digest('base64');
    const claims: [Headers, string][] = [
      [{ 'content-md5': other('md5') }, 'BadDigest'],
      [{ 'content-md5': 'short' }, 'InvalidDigest'],
      [{ 'x-amz-content-sha256': sha256('other') }, 'XAmzContentSHA256Mismatch'],
      [{ 'x-amz-content-sha256': 'STREAMING-OTHER' }, 'InvalidArgument'],
      [{ 'x-amz-checksum-crc32': 'AAAAAA==' }, 'BadDigest'],
      [{ 'x-amz-checksum-crc32c': 'AAAAAA==' }, 'BadDigest'],
      [{ 'x-amz-checksum-crc64nvme': 'AAAAAAAAAAA=' }, 'BadDigest'],
      [{ 'x-amz-checksum-sha1': other('sha1') }, 'BadDigest'],
      [{ 'x-amz-checksum-sha256': other('sha256') }, 'BadDigest'],
      [{ 'x-amz-checksum-sha1': other('sha1'), 'x-amz-checksum-crc32': 'AAAAAA==' }, 'InvalidRequest'],
      [{ 'x-amz-checksum-other': 'AAAAAA==' }, 'NotImplemented'],
      [{ 'x-amz-sdk-checksum-algorithm': 'CRC32' }, 'InvalidRequest'],
      [{ 'x-amz-trailer': 'x-amz-checksum-crc32' }, 'InvalidRequest'],
    ];
    for (const [headers, code] of claims) {
      for (const body of ['new', large]) {
        t.equal((await rig.signed('PUT', '/photos/k', headers, body)).outcome, code, JSON.stringify(headers));
      }
    }
    const lengths = {
      8: 'IncompleteBody',
      10: 'IncompleteBody',
      '-1': 'InvalidArgument',
      ['9'.repeat(30)]: 'EntityTooLarge',
    };
    for (const [length, code] of Object.entries(lengths)) {
      t.equal(
        (
          await rig.signed(
            'PUT',
            '/photos/k',
            { ...UNSIGNED_HEADERS, 'x-amz-decoded-content-length': length },
            UNSIGNED,
          )
        ).outcome,
        code,
      );
    }
    t.equal(
      (await rig.send('PUT', '/photos/k', rig.sign('PUT', '/photos/k', {}, 'wrong'), 'new')).outcome,
      'SignatureDoesNotMatch',
    );
    const raw = await rig.connect();
    raw.socket.write(rig.head('PUT', '/photos/k'));
    t.match(await raw.receive(/<\/Error>/), /^HTTP\/1.1 411/);
    raw.socket.end(Buffer.concat([rig.head('PUT', '/photos/k', { 'content-length': '10' }), Buffer.from('new')]));
    await raw.closed;
    t.equal(String(await rig.objects.get('k')), 'old');
  });

  await t.test("the SDK's streams, which end in a trailer", async (t) => {
    for (const ChecksumAlgorithm of ['CRC32', 'CRC32C', 'SHA1', 'SHA256'] as const) {
      const Body = Readable.from([large.subarray(0, 100_001), large.subarray(100_001)]);
      await rig.client.send(
        new PutObjectCommand({
          Bucket: 'photos',
          Key: ChecksumAlgorithm,
          Body,
          ContentLength: large.length,
          ChecksumAlgorithm,
        }),
      );
      t.ok((await rig.objects.get(ChecksumAlgorithm))?.equals(large), ChecksumAlgorithm);
    }
    t.equal((await rig.signed('HEAD', '/photos/CRC32')).headers['content-encoding'], undefined);
  });
});
