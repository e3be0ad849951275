/** Tests that a running server takes new settings, and that a replaced one finishes its transfers. */
import { Buffer } from 'node:buffer';
import t from 'tap';
import type { S3Handler } from '../../../../src/frontend/s3/api/exchange.js';
import type { ChangeableSettings } from '../../../../src/frontend/s3/api/server.js';
import { CLOSE_GRACE_MS, LINGER_MS } from '../../../../src/frontend/s3/protocol/limits.js';
import { ServerRig, until, type RawConnection } from '../server-rig.js';

const USUAL = { region: 'us-east-1', signatureV2: false, limits: { failures: 1_000_000 } };
const ANONYMOUS_GET = 'GET /box/key HTTP/1.1\r\nHost: localhost\r\n\r\n';
const PUBLIC = JSON.stringify({
  Version: '2012-10-17',
  Statement: [
    {
      Effect: 'Allow',
      Principal: '*',
      Action: ['s3:GetObject', 's3:ListenBucketNotification'],
      Resource: ['arn:aws:s3:::box', 'arn:aws:s3:::box/*'],
    },
  ],
});

/** Sends a request on an open connection, and returns the response as far as `end` matches. */
function ask(
  connection: RawConnection,
  request: Buffer | string,
  end = /\r\n\r\n[^]*(data|<\/Error>)/,
): Promise<string> {
  connection.text = '';
  connection.socket.write(request);
  return connection.receive(end);
}

const update = (rig: ServerRig, settings: Partial<ChangeableSettings>): Promise<void> =>
  rig.server.update({ ...USUAL, ...settings });

t.test('new settings hold on a connection that is kept alive', async (t) => {
  const rig = await ServerRig.open(t);
  await rig.signed('PUT', '/box');
  await rig.signed('PUT', '/box/key', {}, 'data');
  await rig.signed('PUT', '/box?policy=', {}, PUBLIC);
  const upload = await rig.connect();
  upload.socket.write(Buffer.concat([rig.head('PUT', '/box/slow', { 'content-length': '2' }), Buffer.from('a')]));
  await until(() => rig.server.load.requests === 1);
  const line = await rig.connect();
  const signedGet = (host = 'localhost', path = '/box/key'): Promise<string> =>
    ask(line, rig.head('GET', path, { host }));

  const events = await rig.connect();
  const listen = 'GET /box?events=s3:ObjectCreated:* HTTP/1.1\r\nHost: localhost\r\n\r\n';
  t.match(await ask(events, listen, /\r\n\r\n/), '200 OK');
  t.match(await ask(line, ANONYMOUS_GET), '200 OK');
  await update(rig, { blockPublicAccess: true });
  t.match(await ask(line, ANONYMOUS_GET), 'AccessDenied');
  await rig.clock.advance(1000);
  await events.closed;
  await update(rig, {});
  t.match(await ask(line, ANONYMOUS_GET), '200 OK', 'a setting that is left out is removed');

  await update(rig, { region: 'north' });
  t.match(await signedGet(), 'AuthorizationHeaderMalformed');
  await update(rig, { domain: 's3.example' });
  t.match(await signedGet('box.s3.example', '/key'), '200 OK');
  await update(rig, { limits: { key_requests: 1 } });
  t.match(await signedGet(), 'SlowDown', 'the upload counts toward the new limit');
  await update(rig, { limits: { key_rate: 1 } });
  await signedGet();
  t.match(await signedGet(), 'SlowDown');
  await rig.clock.advance(2000);
  await update(rig, {});
  t.match(await ask(upload, 'b', /\r\n\r\n/), '200 OK');

  await update(rig, { limits: { key_connections: 1 } });
  const answers = [await signedGet(), await ask(upload, rig.head('GET', '/box/key'))];
  t.equal(answers.filter((text) => text.includes('Connection: close')).length, 1);
});

t.test('a proxy that is no longer trusted is not believed on its open connection', async (t) => {
  const handler: S3Handler = ({ client }) => Promise.resolve({ xml: `${client.address} data` });
  const rig = await ServerRig.open(t, { trustedProxies: ['127.0.0.1'] }, handler);
  const line = await rig.connect();
  const request = rig.head('GET', '/box/key', { 'x-forwarded-for': '192.0.2.1' });
  t.match(await ask(line, request), '192.0.2.1 data');
  await update(rig, {});
  t.match(await ask(line, request), '127.0.0.1 data');
  await update(rig, { trustedProxies: ['127.0.0.0/8'] });
  t.match(await ask(line, request), '192.0.2.1 data');
});

t.test('a retired server finishes its transfers, however long they take, and begins no request', async (t) => {
  const resume = new Map<string, () => void>();
  async function* content(key: string): AsyncGenerator<Uint8Array, void, undefined> {
    yield* [Buffer.from('d'), Buffer.from('a')];
    await new Promise<void>((resolve) => resume.set(key, resolve));
    yield Buffer.from('ta');
  }
  const keys: string[] = [];
  const rig = await ServerRig.open(t, {}, ({ key }) => {
    keys.push(key);
    return Promise.resolve({ headers: { 'Content-Length': 4 }, content: content(key) });
  });
  const first = await rig.connect();
  const second = await rig.connect();
  const idle = await rig.connect();
  await ask(first, rig.head('GET', '/box/first'), /\r\n\r\nd/);
  await ask(second, rig.head('GET', '/box/second'), /\r\n\r\nd/);
  await Promise.all([rig.server.retire(), rig.clock.advance(20 * LINGER_MS)]);
  await idle.closed;
  await t.rejects(rig.connect(), { code: 'ECONNREFUSED' });

  await rig.clock.advance(2 * CLOSE_GRACE_MS);
  first.socket.allowHalfOpen = true;
  resume.get('first')?.();
  t.match(await first.receive(/data$/), /data$/);
  await until(() => first.socket.readableEnded);
  first.socket.end(rig.head('GET', '/box/late'));
  await until(() => rig.server.load.connections === 1 || keys.length > 2);
  t.same(keys, ['first', 'second']);
  resume.get('second')?.();
  t.match(await second.receive(/data$/), /data$/);
  await rig.server.ended;
});
