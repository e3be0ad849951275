/** Tests the HTTP behaviour of the S3 server: early errors, timeouts, disconnects, odd requests and shutdown. */
import t from 'tap';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { OperatingError } from '../../../../src/base/errors.js';
import type { S3Handler } from '../../../../src/frontend/s3/api/exchange.js';
import { IDLE_MS } from '../../../../src/frontend/s3/http/connection.js';
import { FIRST_REQUEST_LINGER_MS } from '../../../../src/frontend/s3/http/listener.js';
import {
  CLOSE_GRACE_MS,
  LINGER_MS,
  STALL_MS,
  TIMEOUT_CHECK_MS,
  TRANSFER_BYTES_PER_SECOND_MIN,
} from '../../../../src/frontend/s3/protocol/limits.js';
import { ServerRig, mutate, until } from '../server-rig.js';

const MiB = 1 << 20;

/**
 * Returns operations that count what they do. A GET's key is its size in MiB, and its parameter `fail` is the piece
 * that fails.
 */
function counting(): { handler: S3Handler; seen: { received: number; sent: number; open: number } } {
  const seen = { received: 0, sent: 0, open: 0 };
  const piece = Buffer.alloc(MiB, 'x');
  const handler: S3Handler = async ({ method, key, query, body }) => {
    seen.open++;
    if (method === 'PUT') {
      await body.receive(async (data) => void (seen.received += data.length)).finally(() => seen.open--);
      return {};
    }
    async function* content(): AsyncGenerator<Uint8Array, void, undefined> {
      for (let at = 0; at < Number(key); at++, seen.sent++) {
        if (query.get('fail') === String(at)) throw new OperatingError('EIO', 'a blob is lost');
        yield piece;
      }
    }
    const odd = { 'content-disposition': '\xc3\xa9\xff', 'a b': 'c', d: 'e\r\nf: g', h: '€' };
    return {
      headers: { 'content-length': Number(key) * MiB, ...odd },
      content: content(),
      close: async () => void seen.open--,
    };
  };
  return { handler, seen };
}

t.test('with the real operations', async (t) => {
  const rig = await ServerRig.open(t, { domain: 'S3.Test' });

  await t.test('virtual hosts, and keys that are not normalised', async (t) => {
    t.equal((await rig.signed('PUT', '/a/../b', { host: 'photos.s3.test:1' }, 'dots')).outcome, 200);
    t.equal((await rig.signed('GET', '/a/../b', { host: 'photos.localhost' })).text, 'dots');
    t.equal((await rig.signed('GET', '/photos/a/../b', { host: 's3.test' })).text, 'dots');
    t.strictSame(await rig.objects.list(), ['a/../b']);
  });

  await t.test('error documents', async (t) => {
    const first = await rig.signed('GET', '/photos/%3C');
    const head = await rig.signed('HEAD', '/photos/%3C');
    t.match(
      first.text,
      `<Resource>/photos/&lt;</Resource><RequestId>${String(first.headers['x-amz-request-id'])}</RequestId>`,
    );
    t.strictSame([first.outcome, head.status, head.text], ['NoSuchKey', 404, '']);
    t.not(first.headers['x-amz-request-id'], head.headers['x-amz-request-id']);
    t.equal((await rig.send('GET', '/photos/%ff')).outcome, 'InvalidURI');
    t.equal((await rig.send('GET', '/photos')).outcome, 'AccessDenied');
    t.equal((await rig.send('GET', '/photos', { a: 'b'.repeat(40_000) })).outcome, 'RequestHeaderSectionTooLarge');
  });

  await t.test('100 Continue is sent only for a request that can succeed', async (t) => {
    const raw = await rig.connect();
    const headers = { expect: '100-continue', 'content-length': '3' };
    raw.socket.write(rig.head('PUT', '/photos/k', headers));
    t.equal(await raw.receive(/\r\n\r\n/), 'HTTP/1.1 100 Continue\r\n\r\n');
    raw.socket.write('abc');
    await raw.receive(/200 OK[^]*\r\n\r\n/);
    raw.text = '';
    raw.socket.write(rig.head('PUT', '/absent/k', headers));
    t.match(await raw.receive(/<\/Error>/), /^HTTP\/1.1 404[^]*Connection: close/);
    raw.socket.destroy();
  });

  await t.test('an early error reaches a client that is still sending', async (t) => {
    const raw = await rig.connect();
    raw.socket.write(rig.head('PUT', '/absent/k', { 'content-length': '500000' }));
    await raw.receive(/NoSuchBucket/);
    raw.socket.write(Buffer.concat([Buffer.alloc(500_000), rig.head('GET', '/photos/k')]));
    t.match(await raw.receive(/abc$/), /200 OK[^]*abc$/, 'after a small body the connection is used again');
    raw.socket.pause().write(rig.head('PUT', '/photos/k', { 'content-length': String(30 * MiB) }, 'wrong'));
    t.notOk(
      await new Promise((resolve) => raw.socket.write(Buffer.alloc(30 * MiB), resolve)),
      'a large body is not cut off',
    );
    raw.socket.resume();
    await raw.closed;
    t.match(raw.text, /403 Forbidden[^]*Connection: close[^]*SignatureDoesNotMatch/);
  });

  await t.test('pipelined requests run in order, and bytes that are not HTTP end the connection', async (t) => {
    const raw = await rig.connect();
    raw.socket.write(
      Buffer.concat([
        rig.head('PUT', '/photos/k', { 'content-length': '3' }),
        Buffer.from('new'),
        rig.head('GET', '/photos/k'),
      ]),
    );
    t.match(await raw.receive(/200 OK[^]*200 OK[^]*\r\n\r\n.../), /new$/);
    raw.socket.write(
      Buffer.concat([
        rig.head('PUT', '/photos/k', { 'transfer-encoding': 'chunked' }),
        Buffer.from('1\r\na\r\nnonsense'),
      ]),
    );
    await raw.closed;
    t.match(raw.text, /IncompleteBody/);
    t.equal(String(await rig.objects.get('k')), 'new');
  });

  await t.test('damaged requests do no harm', async (t) => {
    const random = seededRandom(Number(process.env.SEED ?? 1));
    const valid = Buffer.concat([
      rig.head('PUT', '/photos/k?x-id=1', { 'content-length': '3', expect: '100-continue' }),
      Buffer.from('new'),
    ]);
    const statuses = new Set<string>();
    for (let round = 0; round < 300; round++) {
      const raw = await rig.connect();
      raw.socket.end(mutate(random, valid));
      await raw.closed;
      statuses.add(raw.text.slice(9, 12));
    }
    t.ok(statuses.has('400') && statuses.has('403') && !statuses.has('500'), [...statuses].join(' '));
    t.strictSame([(await rig.signed('GET', '/photos/k')).text, rig.logs], ['new', []]);
  });

  await t.rejects(ServerRig.open(t, { port: rig.port }), {
    code: 'EADDRINUSE',
    message: /cannot listen on 127.0.0.1:\d+/,
  });
});

t.test('with counting operations', async (t) => {
  const { handler, seen } = counting();
  const rig = await ServerRig.open(t, {}, handler);
  const timeOut = (): Promise<void> => rig.clock.advance(Math.max(STALL_MS, IDLE_MS) + TIMEOUT_CHECK_MS);

  await t.test('headers keep their bytes, and those that HTTP cannot carry are left out', async (t) => {
    const { headers } = await rig.signed('GET', '/b/0');
    t.strictSame(
      [headers['content-disposition'], headers.d, headers.f, headers.h],
      ['\xc3\xa9\xff', undefined, undefined, undefined],
    );
  });

  await t.test('a failed read is an error response or a broken connection', async (t) => {
    t.equal((await rig.signed('GET', '/b/3?fail=0')).outcome, 'InternalError');
    await t.rejects(rig.signed('GET', '/b/3?fail=2'), { code: 'ECONNRESET' });
    await until(() => seen.open === 0);
    t.strictSame(
      rig.logs,
      ['an S3 request failed: a blob is lost'],
      'the second failure within a second is only counted',
    );
  });

  await t.test('a slow upload continues, and a stalled one ends', async (t) => {
    const slow = await rig.connect();
    const silent = await rig.connect();
    const enough = Buffer.alloc((TRANSFER_BYTES_PER_SECOND_MIN * STALL_MS) / 1000);
    silent.socket.write('GET / HT');
    slow.socket.write(rig.head('PUT', '/b/k', { 'content-length': '1000000' }));
    for (let sent = 1; sent <= 4; sent++) {
      slow.socket.write(enough);
      await until(() => seen.received === sent * enough.length);
      await rig.clock.advance(STALL_MS - TIMEOUT_CHECK_MS);
    }
    await silent.closed;
    t.strictSame([seen.open, slow.text], [1, '']);
    await timeOut();
    await slow.closed;
    t.match(slow.text, /RequestTimeout/);
    t.equal(seen.open, 0);
  });

  await t.test('a slow download continues, and a stalled one ends', async (t) => {
    const raw = await rig.connect();
    raw.socket.removeAllListeners('data').pause().write(rig.head('GET', '/b/100000'));
    for (let round = 0; round < 3; round++) {
      const goal = seen.sent + 2;
      await until(() => {
        while (raw.socket.read() !== null);
        return seen.sent >= goal;
      });
      await rig.clock.advance(STALL_MS - TIMEOUT_CHECK_MS);
    }
    t.equal(seen.open, 1);
    await until(async () => {
      await timeOut();
      return seen.open === 0;
    });
    t.ok(seen.sent < 1000, 'the server read no more than the client took');
    raw.socket.destroy();
  });

  await t.test('a client that disconnects frees its request', async (t) => {
    const reader = await rig.connect();
    const writer = await rig.connect();
    reader.socket.pause().write(rig.head('GET', '/b/100000'));
    writer.socket.write(rig.head('PUT', '/b/k', { 'content-length': String(MiB) }));
    await until(() => seen.open === 2);
    for (const { socket } of [reader, writer]) socket.destroy();
    await until(() => seen.open === 0);
    t.equal(rig.logs.length, 1, 'and nothing is logged');
  });

  await t.test('close lets requests finish for a while', async (t) => {
    const idle = await rig.connect();
    const quick = await rig.connect();
    const stalled = await rig.connect();
    for (const { socket } of [quick, stalled]) socket.write(rig.head('PUT', '/b/k', { 'content-length': '1' }));
    await until(() => seen.open === 2);
    const closed = rig.server.close();
    await idle.closed;
    quick.socket.write('x');
    await quick.closed;
    t.match(quick.text, /200 OK[^]*Connection: close/);
    t.equal(seen.open, 1);
    await rig.clock.advance(CLOSE_GRACE_MS);
    await closed;
    t.equal(seen.open, 0);
    await t.rejects(rig.connect(), { code: 'ECONNREFUSED' });
  });
});

t.test('a server that lingers waits for the first request of a new connection', async (t) => {
  const rig = await ServerRig.open(t, {}, counting().handler);
  const used = await rig.connect();
  const slow = await rig.connect();
  const silent = await rig.connect();
  const request = rig.head('PUT', '/b/k', { 'content-length': '0' });
  used.socket.write(request);
  await used.receive(/200 OK/);
  await until(() => rig.server.load.connections === 3);
  const closed = rig.server.close(LINGER_MS);
  await rig.clock.advance(2 * LINGER_MS);
  slow.socket.write(request);
  await slow.closed;
  t.match(slow.text, /200 OK[^]*Connection: close/);
  await rig.clock.advance(FIRST_REQUEST_LINGER_MS);
  await Promise.all([closed, used.closed, silent.closed]);
});
