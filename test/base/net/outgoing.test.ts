/** Takes every client through a proxy, to servers with a private authority and with one of the system. */
import { spawn } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdir, writeFile } from 'node:fs/promises';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { AdminClient } from '../../../src/admin/http/client.js';
import { systemClock } from '../../../src/base/async/clock.js';
import { HttpClient, readBody } from '../../../src/base/net/http.js';
import { chooseProxy } from '../../../src/base/net/proxies.js';
import { serverIdentityOptions } from '../../../src/base/net/trust.js';
import { connectionVariables } from '../../../src/pool/config/connection-variables.js';
import { connectS3 } from '../../../src/data/disk/s3/connect.js';
import { CONTINUE_BYTES_MIN } from '../../../src/data/disk/s3/limits.js';
import { providerFetch } from '../../../src/frontend/s3/sso/provider-fetch.js';
import { loadSourceKeys, renewedKeys } from '../../../src/copies/migration/access.js';
import { MigrationSource } from '../../../src/copies/migration/source.js';
import type { AlertReceiver } from '../../../src/admin/monitoring/alerts/receivers.js';
import { sendTest } from '../../../src/admin/monitoring/alerts/send.js';
import { NatsSender } from '../../../src/copies/targets/nats.js';
import { WebhookSender } from '../../../src/copies/targets/webhook.js';
import { ManualClock } from '../../data/disk/manual-clock.js';
import { PROVIDER } from '../../frontend/s3/sso/provider-row.js';
import { natsServer } from '../../copies/targets/rig.js';
import { asProxy, breakIPv6Check, certificate, HOST, isolate, lacksIPv6, listen, LOGIN } from './rig.js';

isolate();
breakIPv6Check();
const { env } = process;
const folder = t.testdir({
  config: '[profile role]\nrole_arn = arn:aws:iam::000000000000:role/r\nsource_profile = own\n',
  keys: '[own]\naws_access_key_id = a\naws_secret_access_key = b\n',
});
const system = await certificate(folder, 'system');
await mkdir(join(folder, 'private'));
const own = await certificate(join(folder, 'private'), 'own');
const hashed = await certificate(folder, '0123abcd.0', 'DNS:localhost,IP:2001:db8::1');
Object.assign(env, { SSL_CERT_FILE: system.file, SSL_CERT_DIR: folder });
Object.assign(env, { AWS_CONFIG_FILE: join(folder, 'config'), AWS_SHARED_CREDENTIALS_FILE: join(folder, 'keys') });

const ROLE =
  '<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>new</AccessKeyId><SecretAccessKey>s</SecretAccessKey>' +
  '<SessionToken>t</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>';
let served = 0;
/** It sends "100 Continue" unasked. */
const serve: RequestListener = (request, response) =>
  void readBody(request).then((body) => {
    served++;
    response.writeContinue();
    response.setHeader('etag', '"e"');
    if (body.includes('AssumeRole')) response.end(ROLE);
    else response.end(request.method === 'PUT' ? '' : '{}');
  });
const plainPort = await listen(t, createServer(serve));
const systemPort = await listen(t, createSecureServer(system, serve));
const ownPort = await listen(t, createSecureServer(own, serve));
const proxy = `http://${LOGIN}@127.0.0.1:${await listen(t, asProxy(createServer()))}`;
t.beforeEach(() => Object.assign(env, { HTTPS_PROXY: proxy, http_proxy: proxy }));

const credentials = { accessKeyId: 'a', secretAccessKey: 'b' };
const region = (): string => '';
const CLIENTS: Record<string, (url: string, ca?: typeof own) => Promise<unknown>> = {
  async 'the S3 client of stores, backups and replication'(url, ca) {
    const client = await connectS3(`s3://bucket?endpoint=${url}${ca ? `&ca=${ca.file}` : ''}`, undefined, credentials);
    await client.read('key');
    await client.create('key', [Buffer.alloc(CONTINUE_BYTES_MIN)]).finally(() => client.close());
  },
  async 'a migration'(from, ca) {
    const abort = new AbortController();
    const source = await MigrationSource.open({ from, credentials, ca: ca?.cert }, systemClock, abort.signal);
    await source.bytes({ path: '/' }).finally(() => abort.abort());
  },
  'a webhook': (url, ca) => new WebhookSender({ kind: 'webhook', url }, ca?.cert, systemClock, region).test('{}'),
  'sign-on'(url, ca) {
    const settings = { ...PROVIDER.settings, allowHttp: true, ca: ca?.cert ?? '' };
    return providerFetch({ ...PROVIDER, settings }, systemClock, url, { method: 'GET', headers: {} });
  },
  async 'an alert'(target) {
    const receiver = { id: 1, type: 'webhook', target, format: 'json' } as AlertReceiver;
    const [result] = await sendTest([receiver], { name: 'tank', poolId: '' }, 'ok', new AbortController().signal);
    if (result?.error !== null) throw new Error(result?.error);
  },
  'the admin client': (endpoint) => new AdminClient({ endpoint, token: 't' }).call('status', {}),
  'the provider of a role'(from) {
    env.AWS_ENDPOINT_URL_STS = from;
    return loadSourceKeys({ from, profile: 'role' }, systemClock);
  },
};

for (const [name, ask] of Object.entries(CLIENTS)) {
  t.test(name, async (t) => {
    for (const url of [
      `http://${HOST}:${plainPort}`,
      `https://${HOST}:${systemPort}`,
      `https://127.0.0.1:${systemPort}`,
    ]) {
      served = 0;
      await ask(url);
      t.ok(served, url);
    }
    await t.rejects(ask(`https://${HOST}:${ownPort}`), /self.signed/);
    await t.rejects(ask(`https://other.invalid:${systemPort}`), /does not match/);
    if (ask.length === 2) {
      await t.resolves(ask(`https://${HOST}:${ownPort}`, own));
      await t.rejects(
        ask(`https://${HOST}:${systemPort}`, own),
        /self.signed/,
        'a private authority replaces the others',
      );
    }
    env.HTTPS_PROXY = `socks5://${LOGIN}@127.0.0.1:${plainPort}`;
    await t.rejects(ask(`https://${HOST}:${systemPort}`), /HTTPS_PROXY is not the URL of an HTTP proxy$/);
  });

  t.test(`${name}, at an IPv6 address`, { skip: lacksIPv6 }, async (t) => {
    const port = await listen(t, createSecureServer(system, serve), '::1');
    const strangerPort = await listen(t, createSecureServer(hashed, serve), '::1');
    const proxyPort = await listen(t, asProxy(createServer()), '::1');
    served = 0;
    await ask(`https://[::1]:${port}`);
    t.ok(served);
    await t.rejects(ask(`https://[::1]:${strangerPort}`), /does not match/);
    env.HTTPS_PROXY = `http://${LOGIN}@[::1]:${proxyPort}`;
    await t.resolves(ask(`https://${HOST}:${systemPort}`));
  });
}

const get = async (url: string): Promise<string> => String(await readBody(await new HttpClient(new URL(url)).send({})));

t.test('a proxy may use TLS, refuse or hang', async (t) => {
  const url = `https://${HOST}:${systemPort}`;
  env.http_proxy = `https://${LOGIN}@127.0.0.1:${await listen(t, asProxy(createSecureServer(system)))}`;
  env.HTTPS_PROXY = env.http_proxy;
  t.same([await get(url), await get(`http://${HOST}:${plainPort}`)], ['{}', '{}']);
  env.HTTPS_PROXY = proxy.replace('ann', 'bob');
  await t.rejects(get(url), { code: 'ECONNREFUSED', message: /^Failed to establish tunnel .* 407 / });
  const silent = createServer();
  const clock = new ManualClock();
  env.HTTPS_PROXY = `127.0.0.1:${await listen(t, silent)}`;
  const http = new HttpClient(new URL(url), {}, clock);
  const late = t.rejects(http.send({ limitMs: 1000 }), { code: 'ETIMEDOUT' });
  const [, socket] = (await once(silent, 'connect')) as [unknown, Socket];
  await Promise.all([clock.advance(1000), late]);
  http.close();
  await once(socket.resume(), 'end');
  socket.destroy();
});

t.test('a certificate must name the address', async (t) => {
  const port = await listen(t, createSecureServer(hashed, serve));
  await t.rejects(get(`https://127.0.0.1:${port}`), /does not match/);
  const certificate = new X509Certificate(hashed.cert).toLegacyObject();
  for (const host of ['[2001:db8::1]', '2001:DB8:0:0:0:0:0:1', '2001:db8::0.0.0.1', '2001:db8::1%eth0']) {
    t.equal(serverIdentityOptions(host).checkServerIdentity('', certificate), undefined, host);
  }
  t.ok(serverIdentityOptions('[2001:db8::2]').checkServerIdentity('localhost', certificate));
});

async function reachNats(t: Test, host: string): Promise<void> {
  const server = spawn(natsServer, [
    '-a',
    host,
    '-p',
    '-1',
    '--tls',
    '--tlscert',
    system.file,
    '--tlskey',
    system.keyFile,
  ]);
  t.teardown(() => server.kill('SIGKILL'));
  let output = '';
  server.stderr.on('data', (data: Buffer) => (output += data.toString()));
  while (!output.includes('Server is ready')) await once(server.stderr, 'data');
  const ask = (scheme: string, ca?: string): Promise<unknown> => {
    const url = `${scheme}://${/client connections on (\S+)/.exec(output)?.[1] ?? ''}`;
    const sender = new NatsSender({ kind: 'nats', url }, ca, systemClock, region, '');
    return sender.test('{}').finally(() => sender.close());
  };
  await t.resolves(Promise.all([ask('tls'), ask('nats'), ask('tls', system.cert)]));
  await t.rejects(ask('tls', own.cert), /self.signed/);
}

t.test('NATS', (t) => reachNats(t, '127.0.0.1'));
t.test('NATS, at an IPv6 address', { skip: lacksIPv6 }, (t) => reachNats(t, '::1'));

t.test('a migration renews temporary keys once, and keeps them while that fails', async (t) => {
  const from = `https://${HOST}:${systemPort}`;
  env.AWS_ENDPOINT_URL_STS = from;
  let seconds = 0;
  const clock = { ...systemClock, now: () => ({ seconds, nanoseconds: 0 }) };
  const given = { from, credentials: { ...credentials, sessionToken: 't', expiresSeconds: 3600 } };
  const sources = await Promise.all(
    ['role', 'own', 'later', undefined].map((profile) => renewedKeys({ ...given, profile }, clock)),
  );
  const ids = async (): Promise<string> =>
    (await Promise.all(sources.map((keys) => keys()))).map((keys) => keys.accessKeyId).join(' ');
  t.equal(await ids(), 'a a a a');
  seconds = 3400;
  served = 0;
  t.same([await Promise.all([ids(), ids()]), served], [['new a a a', 'new a a a'], 1]);
  await writeFile(
    join(folder, 'keys'),
    '[later]\naws_access_key_id = late\naws_secret_access_key = b\naws_session_token = t\n',
  );
  seconds = 3550;
  t.equal(await ids(), 'new a late a');
});

t.test('the variables', async (t) => {
  const variables = {
    HTTPS_PROXY: 'upper',
    https_proxy: 'lower',
    NO_PROXY: 'A.test, .b.test,*.c.test d.test:443,10.0.0.0/8,fd00::/8,[fe80::1]:9,11.0.0.0/99,',
  };
  const via = (host: string): string | undefined => chooseProxy(`https://${host}`, variables)?.host;
  for (const host of 'localhost 127.0.0.2 [::1] a.test x.a.test b.test x.c.test d.test 10.1.2.3 [fd00::5] [fe80::1]:9'.split(
    ' ',
  )) {
    t.equal(via(host), undefined, host);
  }
  for (const host of 'xa.test d.test:9 11.0.0.0 [fe80::1] e.test.'.split(' ')) t.equal(via(host), 'lower', host);
  t.equal(chooseProxy('http://e.test', variables), undefined);
  t.equal(chooseProxy('https://e.test', { ...variables, no_proxy: '*' }), undefined);
  t.strictSame(
    connectionVariables({ ...variables, HTTP_PROXY: proxy }),
    variables,
    'a unit gets those without a password',
  );
});
