/** Tests both signature versions with published examples, with damaged copies of them, and with the AWS SDK. */
import t from 'tap';
import { GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { S3Error } from '../../../../src/frontend/s3/protocol/errors.js';
import { parseRequestUri } from '../../../../src/frontend/s3/protocol/request-uri.js';
import { KEY, ServerRig, USER, mutate, type Headers } from '../server-rig.js';
import { EXAMPLES, authenticate, type Example } from './examples.js';

function outcome(...args: Parameters<typeof authenticate>): string {
  try {
    return authenticate(...args).identity?.user.name ?? 'anonymous';
  } catch (error) {
    if (error instanceof S3Error) return error.s3Code;
    throw error;
  }
}

const withHeaders = (example: Example, headers: Headers): Example => ({
  ...example,
  headers: { ...example.headers, ...headers },
});
const later = (example: Example, seconds: number): Example => ({ ...example, seconds: example.seconds + seconds });
const { get, presigned, getV2, presignedV2 } = EXAMPLES;

t.test('the published examples', async (t) => {
  for (const [name, example] of Object.entries(EXAMPLES)) {
    t.equal(outcome(example), 'main', name);
    t.equal(outcome({ ...example, method: 'DELETE' }), 'SignatureDoesNotMatch', `${name} with another method`);
    t.equal(
      outcome(example, { signatureV2: false }),
      name.endsWith('V2') ? 'InvalidRequest' : 'main',
      `${name} without version 2`,
    );
  }
  t.equal(authenticate(presigned).query.size, 0, 'operations do not see the signature');
});

t.test('time', async (t) => {
  const skewed = 'RequestTimeTooSkewed';
  for (const example of [get, getV2]) {
    t.strictSame(
      [-901, -900, 900, 901].map((seconds) => outcome(later(example, seconds))),
      [skewed, 'main', 'main', skewed],
    );
  }
  t.strictSame(
    [-901, -900, 86_399, 86_400].map((seconds) => outcome(later(presigned, seconds))),
    ['AccessDenied', 'main', 'main', 'AccessDenied'],
  );
  t.equal(outcome(later(presignedV2, 620)), 'AccessDenied');
  t.throws(() => authenticate({ ...presigned, url: presigned.url.replace('86400', '604801') }), /at most a week/);
  t.equal(outcome(withHeaders(get, { 'x-amz-date': '20139999T000000Z' })), 'AccessDenied');
});

t.test('a wrong region is answered with the right one', async (t) => {
  const region = 'eu-west-1';
  const named = {
    name: 'OperatingError',
    status: 400,
    fields: { Region: region },
    headers: { 'x-amz-bucket-region': region },
  };
  t.throws(() => authenticate(get, { region }), { ...named, s3Code: 'AuthorizationHeaderMalformed' });
  t.throws(() => authenticate(presigned, { region }), { ...named, s3Code: 'AuthorizationQueryParametersError' });
  const rig = await ServerRig.open(t, { region });
  t.match((await rig.signed('GET', '/photos?location=')).text, region, 'GetBucketLocation may be signed for us-east-1');
  t.match(await rig.signed('HEAD', '/photos'), { status: 400, headers: named.headers });
});

t.test('nothing can be added to a signed request', async (t) => {
  const copy = { 'x-amz-copy-source': 'other/key' };
  for (const example of [get, presigned]) t.throws(() => authenticate(withHeaders(example, copy)), /not signed/);
  for (const example of [getV2, presignedV2]) t.equal(outcome(withHeaders(example, copy)), 'SignatureDoesNotMatch');
  for (const example of [presigned, presignedV2]) {
    for (const more of ['&x-amz-copy-source=a/b', '&acl', '&retention', '&legal-hold']) {
      t.equal(outcome({ ...example, url: example.url + more }), 'SignatureDoesNotMatch');
    }
  }
  t.equal(outcome(withHeaders(presigned, get.headers)), 'InvalidArgument', 'two signatures');
  t.equal(outcome({ ...get, headers: { host: 'h' } }), 'anonymous', 'no signature');
});

t.test('a damaged request is refused with a client error', async (t) => {
  const random = seededRandom(Number(process.env.SEED ?? 1));
  const damage = (text: string): string => mutate(random, Buffer.from(text, 'latin1')).toString('latin1');
  const meaning = ({ url, headers }: Example, name: string): string => {
    const { key, query } = parseRequestUri(url, 'b.localhost', undefined);
    // Version 2 signs few parameters, and spaces mean nothing in these headers.
    const parameters = name.endsWith('V2') ? [] : [...query];
    const values = Object.entries(headers).map(([header, value]) =>
      name.endsWith('V2') && header === 'host' ? '' : value.replace(/\s/g, ''),
    );
    return JSON.stringify([key, parameters, values]);
  };
  const outcomes = new Set<string>();
  const accepted: Example[] = [];
  for (const [name, example] of Object.entries<Example>(EXAMPLES)) {
    for (let round = 0; round < 500; round++) {
      const [header, value] = Object.entries(example.headers)[random.below(12)] ?? [];
      const damaged =
        header === undefined
          ? { ...example, url: damage(example.url) }
          : withHeaders(example, { [header]: damage(value ?? '') });
      const result = outcome(damaged);
      outcomes.add(result);
      if (result === 'main' && meaning(damaged, name) !== meaning(example, name)) accepted.push(damaged);
    }
  }
  t.strictSame(accepted, []);
  t.ok(outcomes.size >= 8, [...outcomes].join(' '));
});

t.test('the AWS SDK', async (t) => {
  const rig = await ServerRig.open(t);
  const object = { Bucket: 'photos', Key: "a b/+é*'%2F?#&=.txt" };
  const upload = await getSignedUrl(
    rig.client,
    new PutObjectCommand({ ...object, Metadata: { colour: 'light  red' } }),
  );
  t.equal((await rig.send('PUT', upload, {}, 'content')).outcome, 200);
  const download = await getSignedUrl(rig.client, new GetObjectCommand({ ...object, ResponseContentType: 'a/b; c' }));
  t.match(await rig.send('GET', download), {
    text: 'content',
    headers: { 'content-type': 'a/b; c', 'x-amz-meta-colour': 'light  red' },
  });
  const bound = await getSignedUrl(rig.client, new PutObjectCommand({ ...object, ChecksumCRC32: 'y/Q5Jg==' }));
  t.equal((await rig.send('PUT', bound, {}, 'other')).outcome, 'BadDigest', 'a checksum in the URL is enforced');
  t.equal((await rig.send('PUT', bound, {}, '123456789')).outcome, 200);
  await rig.client.send(new PutObjectCommand({ ...object, Body: 'x', Metadata: { a: 'b   c' } }));
  t.equal((await rig.signed('GET', '/photos', { 'x-amz-security-token': 'a' })).outcome, 'InvalidToken');

  const { accounts } = rig.objects.store;
  await accounts.edit((edit) => edit.deleteKey(KEY.id));
  t.equal((await rig.send('GET', download)).outcome, 'InvalidAccessKeyId', 'a deleted key stops working at once');
  await accounts.addKey(USER, { id: KEY.id, secret: 'x'.repeat(40) });
  t.equal(
    (await rig.send('GET', download)).outcome,
    'SignatureDoesNotMatch',
    'the cached signing key is not used for a new secret',
  );
});
