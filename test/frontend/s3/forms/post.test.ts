/** Tests uploads from browser forms. */
import t from 'tap';
import { createHmac } from 'node:crypto';
import { createPresignedPost, type PresignedPostOptions } from '@aws-sdk/s3-presigned-post';
import { seededRandom, systemClock } from '../../../../src/base/async/clock.js';
import { FormReader } from '../../../../src/frontend/s3/forms/form-reader.js';
import { checkPolicy } from '../../../../src/frontend/s3/forms/policy.js';
import { S3Error } from '../../../../src/frontend/s3/protocol/errors.js';
import { md5 } from '../../../engine/objects/fixture.js';
import { KEY, ServerRig, inPieces, mutate, type Headers, type Reply } from '../server-rig.js';

const random = seededRandom(Number(process.env.SEED ?? 1));
const TYPE = 'multipart/form-data; boundary=boundary';
const END = '--boundary--\r\n';

const part = (name: string, value: string, more = ''): string =>
  `--boundary\r\nContent-Disposition: form-data; name="${name}"${more}\r\n\r\n${value}\r\n`;

function formOf(fields: Headers, content: string, end = END): Buffer {
  const parts = Object.entries(fields).map(([name, value]) => part(name, value));
  return Buffer.from(parts.join('') + part('file', content, '; filename="dir/é $&.txt"') + end);
}

function codeOf(error: unknown): string {
  if (error instanceof S3Error) return error.s3Code;
  throw error;
}

async function read(form: Buffer, pieceBytesMax: number): Promise<[object, string]> {
  const reader = await FormReader.open(inPieces(random, form, pieceBytesMax), TYPE, systemClock);
  const pieces: Buffer[] = [];
  for (let piece = await reader.next(); piece; piece = await reader.next()) pieces.push(piece);
  return [Object.fromEntries(reader.fields), String(Buffer.concat(pieces))];
}

t.test('a form is read correctly wherever it is cut', async (t) => {
  const tokens = ['\r', '\n', '\r\n', '-', '\r\n--', '\r\n--bound_', '\r\n--boundar_', 'é', 'x'];
  const text = (count: number): string =>
    Array.from({ length: random.below(count) }, () => tokens[random.below(tokens.length)]).join('');
  const wrong: unknown[] = [];
  for (let round = 0; round < 400; round++) {
    const fields = { a: text(6), b: text(6) };
    const content = text(round % 20 === 0 ? 20_000 : 30);
    const result = await read(
      formOf(fields, content, part('late', 'x') + END),
      round % 20 === 0 ? 65_536 : 2 + random.below(200),
    ).catch(codeOf);
    if (JSON.stringify(result) !== JSON.stringify([fields, content])) {
      wrong.push([fields, content.slice(0, 200), result]);
    }
  }
  t.strictSame(wrong.slice(0, 3), []);
});

t.test('a damaged form or policy causes only client errors', async (t) => {
  const typed = part('b', 'c', "; filename*=utf-8''%41\r\nContent-Type: text/plain; charset=utf-16le");
  const valid = Buffer.concat([Buffer.from(typed), formOf({ a: 'b' }, 'content')]);
  const outcomes = new Set<string>();
  for (let round = 0; round < 1500; round++) {
    outcomes.add(await read(mutate(random, mutate(random, valid)), 400).then(() => 'read', codeOf));
  }
  for (const charset of ['constructor', 'utf-32', 'shift_jis', '']) {
    outcomes.add(
      await read(Buffer.from(String(valid).replace(/utf-(8|16le)/g, charset)), 400).then(() => 'read', codeOf),
    );
  }
  t.ok(outcomes.has('read') && outcomes.has('MalformedPOSTRequest'), [...outcomes].join(' '));
  for (const type of [
    'multipart/form-data',
    'multipart/form-data; boundary=',
    `${TYPE}${'y'.repeat(300)}`,
    'multipart/form-data;;"',
  ]) {
    await t.rejects(
      FormReader.open(inPieces(random, valid, 400), type, systemClock),
      { name: 'OperatingError', status: 400 },
      type.slice(0, 40),
    );
  }

  outcomes.clear();
  const conditions = [{ bucket: 'b' }, ['starts-with', '$key', ''], ['content-length-range', 1, '2']];
  const policy = Buffer.from(JSON.stringify({ expiration: '2030-01-01T00:00:00Z', conditions }));
  const check = async (text: Buffer): Promise<unknown> =>
    checkPolicy(new Map(Object.entries({ bucket: 'b', policy: text.toString('base64') })), 0);
  for (let round = 0; round < 2000; round++) {
    outcomes.add(await check(mutate(random, policy)).then(() => 'valid', codeOf));
  }
  for (const text of ['null', '1', '[]', '{"expiration":"2030-01-01T00:00:00Z","conditions":[null]}']) {
    await t.rejects(check(Buffer.from(text)), { name: 'OperatingError', s3Code: 'InvalidPolicyDocument' });
  }
  t.strictSame([...outcomes].sort(), ['AccessDenied', 'InvalidPolicyDocument', 'valid']);
});

t.test('through the server', async (t) => {
  const rig = await ServerRig.open(t, { signatureV2: true });
  const presign = async (options: Partial<PresignedPostOptions> = {}): Promise<Headers> =>
    (await createPresignedPost(rig.client, { Bucket: 'photos', Key: 'k', ...options })).fields;
  const post = (fields: Headers, content = 'content', end = END, url = '/photos'): Promise<Reply> =>
    rig.send('POST', url, { 'content-type': TYPE }, formOf(fields, content, end));

  await t.test('what is refused stores nothing', async (t) => {
    const fields = await presign({
      Conditions: [
        ['content-length-range', 2, 10],
        ['starts-with', '$Content-Type', 'image/'],
      ],
    });
    const valid = { ...fields, 'Content-Type': 'image/png' };
    const foreign = await rig.objects.store.buckets.create({
      name: 'foreign',
      owner: 'other',
      creator: { uid: 0, gid: 0 },
    });
    const cases: [Promise<Reply>, string][] = [
      [post({ key: 'k' }), 'AccessDenied'],
      [post({ ...valid, 'X-Amz-Signature': '0'.repeat(64) }), 'SignatureDoesNotMatch'],
      [post({ ...valid, key: 'other' }), 'AccessDenied'],
      [post({ ...valid, KEY: 'other' }), 'InvalidArgument'],
      [post({ ...valid, 'x-amz-meta-a': 'b' }), 'AccessDenied'],
      [post({ ...valid, 'Content-Type': 'image/png, text/html' }), 'AccessDenied'],
      [post(fields), 'AccessDenied'],
      [post(valid, 'x'), 'EntityTooSmall'],
      [post(valid, 'x'.repeat(11)), 'EntityTooLarge'],
      [post(valid, 'content', ''), 'MalformedPOSTRequest'],
      [post(valid, 'content', part('file', 'second') + END), 'IncorrectNumberOfFilesInPostRequest'],
      [post({ ...valid, 'x-amz-checksum-crc32': 'AAAAAA==' }), 'BadDigest'],
      [post({ ...valid, 'x-ignore-a': 'x'.repeat(100_000) }), 'MaxPostPreDataLengthExceededError'],
      [post(valid, 'content', END, '/foreign'), 'AccessDenied'],
      [post(await presign({ Bucket: foreign.name }), 'content', END, '/foreign'), 'AccessDenied'],
      [post(await presign({ Expires: -5 })), 'AccessDenied'],
      [post(await presign({ Fields: { 'x-amz-storage-class': 'GLACIER' } })), 'InvalidStorageClass'],
      [post(await presign({ Fields: { acl: 'public-ready' } })), 'InvalidArgument'],
      [post(await presign({ Fields: { 'x-amz-copy-source': 'photos/other' } })), 'InvalidArgument'],
    ];
    for (const [at, [reply, code]] of cases.entries()) t.equal((await reply).outcome, code, `case ${at}`);
    t.strictSame(await rig.objects.list(), []);
    t.equal((await post({ ...valid, 'x-ignore-a': '' })).outcome, 204);
  });

  await t.test('the file name, metadata and tags', async (t) => {
    const tagging = '<Tagging><TagSet><Tag><Key>a b</Key><Value>c+d</Value></Tag></TagSet></Tagging>';
    const Fields = { 'Content-Type': 'text/plain', 'x-amz-meta-a': 'b', tagging, success_action_status: '201' };
    const content = 'ab\r\n'.repeat(200_000);
    const reply = await post(await presign({ Key: 'up/${filename}', Fields }), content);
    const path = '/photos/up/%C3%A9%20%24%26.txt';
    t.match(reply, { status: 201, text: '<Key>up/é $&amp;.txt</Key>', headers: { location: rig.server.url + path } });
    const stored = await rig.signed('GET', path);
    t.ok(stored.text === content);
    t.match(stored.headers, { 'content-type': 'text/plain', 'x-amz-meta-a': 'b', etag: reply.headers.etag });
    t.match((await rig.signed('GET', `${path}?tagging=`)).text, '<Key>a b</Key><Value>c+d</Value>');
  });

  await t.test('redirections and statuses', async (t) => {
    const redirected = await post(
      await presign({ Fields: { success_action_redirect: 'https://site.test/é?a=b#c' } }),
      '',
    );
    const location = `https://site.test/%C3%A9?a=b&bucket=photos&key=k&etag=%22${md5(Buffer.alloc(0))}%22#c`;
    t.strictSame([redirected.status, redirected.headers.location], [303, location]);
    t.equal(
      (await post(await presign({ Fields: { success_action_redirect: 'nonsense', success_action_status: '200' } })))
        .status,
      200,
    );
    t.equal((await post(await presign({ Fields: { success_action_status: '404' } }))).status, 204);
  });

  await t.test('Signature Version 2 works only if it is switched on', async (t) => {
    const policy = btoa(
      '{"expiration":"2999-01-01T00:00:00.000Z","conditions":[{"bucket":"photos"},["eq","$key","\\$k"]]}',
    );
    const fields = {
      key: '$k',
      policy,
      AWSAccessKeyId: KEY.id,
      signature: createHmac('sha1', KEY.secret).update(policy).digest('base64'),
    };
    t.equal((await post(fields)).outcome, 204);
    t.equal((await post({ ...fields, signature: 'a' })).outcome, 'SignatureDoesNotMatch');
    const strict = await ServerRig.open(t);
    t.equal(
      (await strict.send('POST', '/photos', { 'content-type': TYPE }, formOf(fields, 'x'))).outcome,
      'InvalidRequest',
    );
  });
});
