/**
 * Tests the S3 client against an Ostraka pool, directly and through a proxy that throttles, hangs and delivers late.
 */
import t from 'tap';
import { randomBytes } from 'node:crypto';
import { HeadObjectCommand } from '@aws-sdk/client-s3';
import { systemRandom } from '../../../../src/base/async/clock.js';
import type { ObjectClient } from '../../../../src/data/disk/object/object-client.js';
import { tryStore } from '../../../../src/data/disk/object/store-trial.js';
import { parseStoreAddress } from '../../../../src/data/disk/s3/address.js';
import { createBucketAccess, LazySdk } from '../../../../src/data/disk/s3/bucket-access.js';
import { connectS3 } from '../../../../src/data/disk/s3/connect.js';
import { CONNECTIONS_MAX, FAILED_ATTEMPTS_MAX } from '../../../../src/data/disk/s3/limits.js';
import { S3ObjectClient } from '../../../../src/data/disk/s3/s3-client.js';
import { until } from '../../../support/pool.js';
import { checkClient } from './client-suite.js';
import { FaultyProxy, s3Error, type Exchange, type Fault } from './faulty-proxy.js';
import { BUCKET, TestStore } from './test-store.js';

const store = await TestStore.create(t);
const proxy = await FaultyProxy.start(t, store.endpoint);
const data = randomBytes(300_000);
const EMPTY_LISTING = '<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>';
const hang: Fault = () => undefined;
const slowDown: Fault = () => s3Error(503, 'SlowDown');

async function connect(timeoutMs = 100_000): Promise<ObjectClient> {
  const client = await connectS3(store.address('faults', proxy.endpoint), timeoutMs);
  t.teardown(() => {
    client.close();
  });
  return client;
}

const client = await connect();
const hasty = await connect(400);

await t.test('the interface', (t) => checkClient(t, store));

await t.test('transient failures are retried, and others are not', async (t) => {
  const reset: Fault = ({ response }) => void response.destroy();
  proxy.next(
    slowDown,
    () => s3Error(500, 'InternalError'),
    reset,
    () => s3Error(409, 'ConditionalRequestConflict'),
  );
  await client.create('a', [data]);
  t.equal(proxy.seen.length, 5);
  for (const [status, name, code] of [
    [403, 'AccessDenied', 'EACCES'],
    [507, 'XMinioStorageFull', 'ENOSPC'],
    [404, '', 'EIO'],
  ] as const) {
    // prettier-ignore
    proxy.next(() => s3Error(status, name));
    await t.rejects(client.read('a'), { code });
    t.equal(proxy.seen.length, 1);
  }
  proxy.next(() => ({ status: 200, body: '<html><body>Welcome</body></html>' }));
  await t.rejects(client.list({ prefix: '' }), { code: 'EIO' }, 'a web page is no empty listing');
});

await t.test('a body that was damaged on its way is sent again', async (t) => {
  proxy.next(({ forward }) => forward((sent) => Buffer.concat([sent.subarray(1), sent.subarray(0, 1)])));
  await client.create('damaged', [data]);
  t.ok(data.equals(await client.read('damaged')));
});

await t.test('a read survives a hang before and within the answer, and a cut', async (t) => {
  const half =
    (cut: boolean): Fault =>
    async ({ forward, response }) => {
      // prettier-ignore
      const { status, headers } = await forward();
      response.writeHead(status, headers).write(data.subarray(0, 1000), () => cut && response.destroy());
      return undefined;
    };
  proxy.next(hang, half(false), half(true));
  t.ok(data.equals(await hasty.read('a')));
  proxy.next(...Array.from({ length: FAILED_ATTEMPTS_MAX }, () => half(true)));
  await t.rejects(client.read('a'), { code: 'EIO' }, 'an object that always breaks off is bad, and the store is not');
  proxy.next(() => ({ status: 200, body: data }));
  t.ok(
    data.subarray(99_000, 199_000).equals(await client.read('a', { offset: 99_000, bytes: 100_000 })),
    'the range was ignored',
  );
});

await t.test('a call ends when the store never answers or always throttles', async (t) => {
  const limited = await connect(50);
  for (const fault of [hang, slowDown]) {
    proxy.next(...Array.from({ length: 1000 }, () => fault));
    await t.rejects(limited.read('a'), { code: 'ETIMEDOUT' });
  }
});

await t.test('a store that resets only writes is not called unreachable', async (t) => {
  proxy.next();
  proxy.always = ({ method, forward, response }) => (method === 'PUT' ? void response.destroy() : forward());
  await t.rejects(client.create('reset', [Buffer.from('x')]), {
    code: 'ENOTCONN',
    message: /during a write, although it answers reads/,
  });
  proxy.always = ({ forward }) => forward();
});

await t.test("a gateway's own answer does not count as a write", async (t) => {
  proxy.next(({ response }) => void response.end());
  await t.rejects(client.create('unstored', [data]), { code: 'EIO', message: /not that of an S3 store/ });
});

await t.test('a PUT whose answer was lost succeeds, and a late one overwrites nothing', async (t) => {
  proxy.next(({ forward, response }) => forward().then(() => void response.destroy()));
  await client.create('lost', [data]);
  t.same(proxy.seen.slice(-3), ['PUT', 'PUT', 'GET']);

  const held: Exchange[] = [];
  const forwarded: Promise<unknown>[] = [];
  proxy.always = (exchange) => {
    if (held.length === 0) return void held.push(exchange);
    const answer = exchange.forward();
    forwarded.push(answer);
    return answer;
  };
  await hasty.create('late', [data]);
  await Promise.allSettled(forwarded);
  await client.delete(['late']);
  await client.create('late', [Buffer.from('newer')]);
  t.equal((await held[0]?.forward())?.status, 412);
  t.equal(String(await client.read('late')), 'newer');
});

await t.test('a store may lack conditions and batch deletion, or fail for single keys', async (t) => {
  const plain = await connect();
  proxy.next(() => s3Error(501, 'NotImplemented'));
  for (const key of ['x/1', 'x/2', 'x/3', 'x/4']) await plain.create(key, [Buffer.from(key)]);
  const errors = ['x/1', 'x/2'].map((key) => `<Error><Key>faults/${key}</Key><Code>InternalError</Code></Error>`);
  proxy.next(() => ({ status: 200, body: `<DeleteResult>${errors.join('')}</DeleteResult>` }));
  await plain.delete(['x/1', 'x/2']);
  proxy.next(() => s3Error(400, 'MissingContentMD5'));
  await plain.delete(['x/3', 'x/4']);
  t.equal((await store.objects('faults/x/')).size, 0);
});

await t.test('a refused header is left out, and only that one', async (t) => {
  const refusals = { 'x-amz-checksum-crc32': 400, expect: 417, 'if-none-match': 501 };
  for (const [refused, status] of Object.entries(refusals)) {
    const own = await connect();
    await own.create(`before/${refused}`, [data]);
    let last: Exchange['headers'] = {};
    proxy.always = ({ headers, forward }) => {
      last = headers;
      return refused in headers ? s3Error(status, 'InvalidArgument') : forward();
    };
    await own.create(`first/${refused}`, [data]);
    proxy.next();
    await own.create(`second/${refused}`, [data]);
    t.same(proxy.seen, ['PUT'], 'the refusal is remembered');
    t.same(
      Object.keys(refusals).filter((name) => !(name in last)),
      [refused],
    );
    t.equal('content-md5' in last, refused === 'x-amz-checksum-crc32');
    t.ok(data.equals(await own.read(`second/${refused}`)));
    proxy.always = ({ forward }) => forward();
  }
});

await t.test('the trial of a store names what is unsuitable, and leaves nothing', async (t) => {
  const trial = async (fault: Fault): Promise<string[]> => {
    proxy.always = async (exchange) => (await fault(exchange)) ?? exchange.forward();
    return tryStore(await connect(), systemRandom);
  };
  const setting =
    (settings: Record<string, string>): Fault =>
    ({ url }) => {
      const body = settings[/\?([\w-]+)=?$/.exec(url)?.[1] ?? ''];
      return body === undefined ? undefined : { status: 200, body: `<Configuration>${body}</Configuration>` };
    };
  const versioning = '<Status>Enabled</Status>';
  const rule = (prefix: string, action: string): string =>
    `<Rule><ID>r</ID><Status>Enabled</Status><Filter><Prefix>${prefix}</Prefix></Filter>${action}</Rule>`;
  const expiry = '<Expiration><Days>9</Days></Expiration>';
  const noncurrent = '<NoncurrentVersionExpiration/>';
  t.same(await trial(setting({ versioning, lifecycle: rule('other/', expiry) + rule('', noncurrent) })), []);
  const cases: [RegExp, Fault][] = [
    [/has versioning/, setting({ versioning })],
    [
      /Object Lock/,
      setting({ versioning, 'object-lock': '<Rule><DefaultRetention><Days>1</Days></DefaultRetention></Rule>' }),
    ],
    [/lifecycle rule "r"/, setting({ lifecycle: rule('faults/segments', expiry) })],
    [
      /writing \d+ bytes.*of this size/,
      ({ headers }) => (Number(headers['content-length']) > 1e6 ? { status: 413 } : undefined),
    ],
    [
      /listing new objects/,
      ({ url }) => (url.includes('list-type') ? { status: 200, body: EMPTY_LISTING } : undefined),
    ],
  ];
  for (const [message, fault] of cases) await t.rejects(trial(fault), { message });
  t.equal((await store.objects('faults/ostraka.parts/')).size, 0);
  proxy.always = ({ forward }) => forward();
});

await t.test("a host's store verifies a checksum, and computes no MD5", async (t) => {
  const address = store.address('host', proxy.endpoint);
  const parsed = { ...parseStoreAddress(address), cluster: 'unknown' };
  const own = new S3ObjectClient(address, parsed, undefined, () => 100_000, store.credentials);
  t.teardown(() => own.close());
  proxy.next(({ forward }) => forward((sent) => Buffer.from(sent).reverse()));
  await own.create('a', [data]);
  t.same(proxy.seen, ['PUT', 'PUT']);
  t.ok(data.equals(await own.read('a')));
  await t.rejects(own.create('a', [data.subarray(1)]), { code: 'EEXIST' });
  const { ETag } = await store.withClient((sdk) => sdk.send(new HeadObjectCommand({ Bucket: BUCKET, Key: 'host/a' })));
  t.match(ETag, /^"[\da-f]{32}-1"$/);
});

await t.test("requests take the store's time once it has refused ours", async (t) => {
  const own = await connect();
  const date = 'Tue, 01 Jan 2019 12:00:00 GMT';
  proxy.next(
    () => ({ ...s3Error(403, 'RequestTimeTooSkewed'), headers: { date } }),
    ({ headers }) => ({ status: 200, body: String(headers['x-amz-date']) }),
  );
  t.match(String(await own.read('a')), /^20190101T12/);
});

await t.test("a bucket's URL follows Amazon's rules", async (t) => {
  for (const [address, url] of Object.entries({
    's3://bucket/a?region=eu-west-1': 'https://bucket.s3.eu-west-1.amazonaws.com/',
    's3://with.dot/a?region=us-east-1': 'https://s3.us-east-1.amazonaws.com/with.dot',
    's3://bucket/a?region=cn-north-1&style=path': 'https://s3.cn-north-1.amazonaws.com.cn/bucket',
    's3://bucket/a?endpoint=https://store.invalid:9000&style=virtual': 'https://bucket.store.invalid:9000/',
  })) {
    const given = { address, parsed: parseStoreAddress(address), ca: undefined, keys: store.credentials };
    t.equal((await createBucketAccess(given, new LazySdk(given)).url()).href, url);
  }
});

await t.test('connections are bounded, and an abort or a close ends the calls', async (t) => {
  const own = await connect();
  proxy.next();
  proxy.always = hang;
  const controller = new AbortController();
  const first = t.rejects(own.read('a', undefined, controller.signal), { code: 'ECANCELED' });
  const others = Promise.allSettled(Array.from({ length: 2 * CONNECTIONS_MAX }, () => own.read('a')));
  await until('the requests arrive', async () => proxy.seen.length >= CONNECTIONS_MAX);
  t.equal(proxy.seen.length, CONNECTIONS_MAX);
  controller.abort();
  await first;
  own.close();
  t.same(
    new Set((await others).map((each) => each.status === 'rejected' && (each.reason as { code: string }).code)),
    new Set(['EBADF']),
  );
});
