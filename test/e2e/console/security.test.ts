/**
 * Tests who may use the console's server: authentication, roles, CSRF, the Host header, and what an uploaded page can
 * do.
 */
import t from 'tap';
import { SIGN_IN_BYTES_MAX } from '../../../src/frontend/console/api/limits.js';
import { once } from 'node:events';
import { mkdir, readFile, rename } from 'node:fs/promises';
import { createServer, request as httpRequest, type IncomingHttpHeaders } from 'node:http';
import { request as httpsRequest } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { TOKEN_HEADER, type SignInAnswer } from '../../../src/frontend/console/api/messages.js';
import { FileRoutes } from '../../../src/frontend/console/files/routes.js';
import { ownRoutes } from '../../../src/frontend/console/server.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { ConsoleRig, needsChromium, signedIn } from './rig.js';

type Headers = Record<string, string>;

const s3 = await S3Pool.create(t, { mounted: false });
const { pool } = s3;
const consoleCommand = async (verb: string, ...more: string[]) =>
  (await pool.json(['console', verb, pool.name, ...more])) as Headers;
let origin = (await consoleCommand('enable', '--listen', '127.0.0.1:0')).url ?? '';
let ca: Buffer | undefined;
const JSON_TYPE = { 'content-type': 'application/json' };
const STATUS = JSON.stringify({ verb: 'status' });

/** Unlike fetch, this sends any header. */
function send(method: string, path: string, headers: Headers = {}, body?: string) {
  return new Promise<{ status: number; headers: IncomingHttpHeaders; text: string }>((resolve, reject) => {
    const request = origin.startsWith('https') ? httpsRequest : httpRequest;
    const sent = { ...headers, ...(body !== undefined && { 'content-length': Buffer.byteLength(body) }) };
    request(origin, { method, path, headers: sent, agent: false, ca }, (response) => {
      let text = '';
      response.on('data', (data: Buffer) => (text += data.toString()));
      response.on('end', () => resolve({ status: response.statusCode ?? 0, headers: response.headers, text }));
    })
      .on('error', reject)
      .end(body);
  });
}
const statusOf = async (...args: Parameters<typeof send>) => (await send(...args)).status;
const newLink = async () => ({ link: (await consoleCommand('login')).url?.split('#login=')[1] });
const s3Path = (target: string) => `/api/s3?target=${encodeURIComponent(target)}`;

async function signIn(credentials: object) {
  const { headers, text } = await send('POST', '/api/session', JSON_TYPE, JSON.stringify(credentials));
  const { token, ticket } = JSON.parse(text) as SignInAnswer;
  const setCookie = headers['set-cookie']?.[0] ?? '';
  const cookie = setCookie.split(';')[0] ?? '';
  return { setCookie, cookie, token, ticket, headers: { cookie, [TOKEN_HEADER]: token, ...JSON_TYPE } };
}

const alice = await s3.createKey('alice');
const aliceKey = { access_key: alice.accessKeyId, secret_key: alice.secretAccessKey };
await pool.ostraka(['bucket', 'create', pool.name, 'own', '--owner', 'alice']);
await pool.ostraka(['bucket', 'create', pool.name, 'other', '--owner', 'admin']);
const operator = await signIn(await newLink());
const user = await signIn(aliceKey);
const unused = {} as never;
const routes = [
  ...ownRoutes(unused, unused),
  ...new FileRoutes({ namespace: unused, clock: unused, random: unused, backend: unused }).routes,
];

t.test('every route but /healthz needs a session, and the cookie alone opens no API', async (t) => {
  t.match(await send('GET', '/healthz', { host: 'balancer.example' }), { status: 200, text: 'ok\n' });
  t.ok(routes.length > 10);
  for (const { method, path, access } of [...routes, { method: 'GET', path: s3Path('/'), access: 'user' }]) {
    const [own, stranger] = access === 'user' ? [user, operator] : [operator, user];
    const attempts: Headers[] = [
      {},
      { cookie: own.cookie },
      { [TOKEN_HEADER]: own.token },
      { ...own.headers, [TOKEN_HEADER]: stranger.token },
    ];
    const statuses = await Promise.all(
      [...attempts, stranger.headers].map((headers) => statusOf(method, path, headers)),
    );
    t.same(statuses, [401, 401, 401, 401, 403], `${method} ${path}`);
  }
  for (const path of ['/', '/assets/app.js', '/api/session', '/unknown']) {
    t.equal(await statusOf('GET', path), 401, path);
  }
  t.equal(await statusOf('GET', '/assets/app.js', { cookie: user.cookie }), 200);
  t.equal(await statusOf('GET', '/assets/../../package.json', user.headers), 404);
});

t.test('a link works once, and a session ends when it signs out or loses its key', async (t) => {
  t.match(operator.setCookie, /HttpOnly; SameSite=Strict$/);
  const link = await newLink();
  const second = await signIn(link);
  for (const wrong of [
    link,
    { link: '' },
    { ...aliceKey, secret_key: 'wrong' },
    { access_key: 'NONE', secret_key: '' },
  ]) {
    t.equal(await statusOf('POST', '/api/session', JSON_TYPE, JSON.stringify(wrong)), 401);
  }
  t.equal(await statusOf('POST', '/api/control', second.headers, STATUS), 200);
  await send('DELETE', '/api/session', second.headers);
  t.equal(await statusOf('POST', '/api/control', second.headers, STATUS), 401);

  const key = await s3.createKey('bob');
  const bob = await signIn({ access_key: key.accessKeyId, secret_key: key.secretAccessKey });
  t.equal(await statusOf('GET', s3Path('/'), bob.headers), 200);
  await send(
    'POST',
    '/api/control',
    operator.headers,
    JSON.stringify({ verb: 'key-set', id: key.accessKeyId, disabled: true }),
  );
  t.equal(await statusOf('GET', s3Path('/'), bob.headers), 401);
});

t.test('other sites and other host names are refused', async (t) => {
  const { port } = new URL(origin);
  const foreign: Headers[] = [
    { origin: 'http://other.example' },
    { origin: s3.endpoint },
    { origin: 'null' },
    { 'sec-fetch-site': 'same-site' },
    { host: `rebound.example:${port}` },
    { host: `127.0.0.1.rebound.example:${port}` },
  ];
  for (const headers of foreign) {
    t.equal(
      await statusOf('POST', '/api/control', { ...operator.headers, ...headers }, STATUS),
      403,
      JSON.stringify(headers),
    );
    t.equal(await statusOf('POST', '/api/session', { ...JSON_TYPE, ...headers }, JSON.stringify(aliceKey)), 403);
  }
  t.equal(await statusOf('GET', '/', { host: 'rebound.example' }), 403);
  t.equal(
    await statusOf('POST', '/api/control', { ...operator.headers, origin, 'sec-fetch-site': 'same-origin' }, STATUS),
    200,
  );
  t.equal(
    await statusOf('POST', '/api/session', { 'content-type': 'text/plain' }, JSON.stringify(aliceKey)),
    400,
    'a form cannot sign in',
  );
  t.notOk((await send('OPTIONS', '/api/control', { origin: s3.endpoint })).headers['access-control-allow-origin']);
});

t.test('the operator cannot run programs, and bad input is refused', async (t) => {
  const control = (body: string) => statusOf('POST', '/api/control', operator.headers, body);
  const forbidden = [
    { verb: 'restart', command: ['/bin/true', 'x'] },
    { verb: 'stop', lazy: true },
    { verb: 'console-login' },
    { verb: 's3' },
  ];
  for (const request of forbidden) t.equal(await control(JSON.stringify(request)), 403, request.verb);
  const paths = ['"a\\u0000"', '"\\ud800"'].map((path) => `{"verb":"disk-add","zone":null,"directory":${path}}`);
  for (const body of ['', '{', 'null', '{"verb":"x"}', '['.repeat(50_000) + ']'.repeat(50_000), ...paths]) {
    t.equal(await control(body), 400, body.slice(0, 60));
  }
  t.equal(await statusOf('POST', '/api/session', JSON_TYPE, ' '.repeat(SIGN_IN_BYTES_MAX + 1)), 413);
  for (const path of ['/api/s3?target=%', '/api/s3?target=%ff', '/api/s3', s3Path('/own/%'), s3Path('/own/é')]) {
    t.equal(await statusOf('GET', path, user.headers), 400, path);
  }
});

t.test("a user's requests follow the policies, and are audited", async (t) => {
  t.equal(await statusOf('PUT', s3Path('/own/a%2F..%2Fb'), user.headers, 'content'), 200);
  t.equal(
    await (await s3.client.send(new GetObjectCommand({ Bucket: 'own', Key: 'a/../b' }))).Body?.transformToString(),
    'content',
  );
  t.match(await send('PUT', s3Path('/other/a'), user.headers, 'content'), { status: 403, text: /AccessDenied/ });
  const withTicket = (method: string, target: string) =>
    statusOf(method, `${s3Path(target)}&x-ticket=${user.ticket}`, { cookie: user.cookie });
  t.same(
    [await withTicket('GET', '/own/a%2F..%2Fb'), await withTicket('GET', '/own'), await withTicket('DELETE', '/own/b')],
    [200, 403, 401],
  );

  const publicAcl = () => statusOf('PUT', s3Path('/own/public'), { ...user.headers, 'x-amz-acl': 'public-read' }, '');
  t.equal(await publicAcl(), 200);
  await pool.ostraka(['s3', 'enable', pool.name, '--listen', '127.0.0.1:0', '--block-public-access']);
  await s3.findEndpoint();
  t.equal(await publicAcl(), 403, 'a change of the S3 settings applies at once');

  const audit = async () => (await pool.ostraka(['audit', pool.name, '--json'])).stdout;
  await until('the requests are recorded', async () => (await audit()).includes('public'));
  const text = await audit();
  t.match(text, /"user":"alice".*"operation":"PutObject","bucket":"other".*"result":"denied"/);
  t.match(text, /"operation":"ConsoleSignIn".*"result":"denied"/);
  t.match(text, /"address":"127.0.0.1".*"operation":"key-disable"/);
  const logs = text + (await pool.daemonLog()).join('');
  t.notOk([alice.secretAccessKey, user.ticket, operator.token].some((secret) => logs.includes(secret)));
});

t.test('a refused share does not reveal whether the object exists', async (t) => {
  await s3.client.send(new PutObjectCommand({ Bucket: 'other', Key: 'present', Body: 'x' }));
  const share = (key: string) =>
    send('POST', '/api/share', user.headers, JSON.stringify({ bucket: 'other', key, seconds: 60 }));
  const present = await share('present');
  const absent = await share('absent');
  t.same([present.status, absent.status, absent.text], [403, 403, present.text]);
});

t.test('the pages have a strict policy, and an object cannot choose its headers', async (t) => {
  for (const headers of [{}, operator.headers]) {
    const policy = (await send('GET', '/', headers)).headers['content-security-policy'];
    t.match(policy, /^default-src 'none';.*frame-ancestors 'none'.*script-src/);
    t.notMatch(policy, /unsafe|\*|http/);
  }
  const page = {
    Bucket: 'own',
    Key: 'p.html',
    Body: '<script></script>',
    ContentType: 'text/html',
    ContentDisposition: 'inline',
  };
  await s3.client.send(new PutObjectCommand({ ...page, CacheControl: 'public, max-age=9999' }));
  t.match(
    (await send('GET', `${s3Path('/own/p.html?response-content-type=text/html')}&x-inline`, user.headers)).headers,
    {
      'content-type': 'application/octet-stream',
      'content-disposition': /^attachment/,
      'content-security-policy': /^sandbox;/,
      'x-content-type-options': 'nosniff',
      'cache-control': 'no-store',
    },
  );
});

t.test(
  'a page on another port of this host can neither act nor read, and the policy stops injected script',
  needsChromium,
  async (t) => {
    const rig = await ConsoleRig.create(t, pool);
    const page = await rig.operator(t);
    const cookies: string[] = [];
    const other = createServer((request, response) => {
      cookies.push(request.headers.cookie ?? '');
      response.end('<title>other</title>');
    }).listen(0, '127.0.0.1');
    await once(other, 'listening');
    t.teardown(() => void other.close().closeAllConnections());
    const tab = await page.context().newPage();
    await tab.goto(`http://127.0.0.1:${(other.address() as AddressInfo).port}/`);
    const body = JSON.stringify({ verb: 'user-create', name: 'intruder' });
    for (const options of [{ mode: 'no-cors' }, { headers: JSON_TYPE }]) {
      await tab.evaluate(
        `fetch('${origin}/api/control', ${JSON.stringify({ method: 'POST', credentials: 'include', body, ...options })}).catch(String)`,
      );
    }
    t.equal(await tab.evaluate('document.cookie + localStorage.length'), '0');
    t.match(cookies[0], /^ostraka-/, 'the other server has received the cookie');
    t.equal(
      await statusOf('POST', '/api/control', { cookie: cookies[0] ?? '', ...JSON_TYPE }, body),
      401,
      'but cannot use it',
    );
    t.notMatch((await pool.ostraka(['user', 'list', pool.name])).stdout, /intruder/);

    await tab.goto(`http://localhost:${(other.address() as AddressInfo).port}/`);
    await tab.evaluate(`location.href = '${origin}/#/buckets'`);
    await signedIn(tab);
    t.equal(tab.url(), `${origin}/#/buckets`, 'a link from another site leads to its page');

    page.context().removeAllListeners('console');
    const injected = `new Promise((resolve) => {
    window.ran = () => resolve('ran');
    document.addEventListener('securitypolicyviolation', () => resolve('blocked'));
    document.body.insertAdjacentHTML('beforeend', '<img src="data:," onerror="ran()">');
  })`;
    t.equal(await page.evaluate(injected), 'blocked');

    await Promise.all([page.waitForEvent('load'), tab.goto(await rig.link())]);
    t.pass('a tab loads again when another one signs in');
  },
);

t.test('/metrics is open on loopback until it has a token, which every request then needs', async (t) => {
  const proxied = { 'x-forwarded-for': '192.0.2.7' };
  t.equal(await statusOf('GET', '/metrics'), 200);
  for (const headers of [
    proxied,
    { host: 'rebound.example' },
    { ...proxied, authorization: 'Bearer undefined' },
  ] as Headers[]) {
    t.equal(await statusOf('GET', '/metrics', headers), 401);
  }
  const first = await consoleCommand('token');
  const second = await consoleCommand('token');
  t.equal(await statusOf('GET', '/metrics'), 401, 'a proxy can make any visitor look local');
  t.equal(await statusOf('GET', '/metrics', { ...proxied, authorization: `Bearer ${first.token}` }), 401);
  t.equal(
    await statusOf('GET', '/metrics', { ...proxied, host: 'nas.example', authorization: `Bearer ${second.token}` }),
    200,
  );
  t.notMatch(await readFile(join(pool.root, 'config', `${pool.name}.json`), 'utf8'), second.token ?? '');
  t.equal(await statusOf('GET', '/api/session', operator.headers), 200, 'a new token ends no session');
});

t.test('the settings and the token outlive the daemon; HTTPS; /healthz of a failing pool', async (t) => {
  await mkdir(pool.scratch('tls'), { recursive: true });
  const cert = pool.scratch('tls/cert');
  const key = pool.scratch('tls/key');
  const subject = ['-subj', '/CN=nas', '-addext', 'subjectAltName=IP:127.0.0.1,DNS:nas.example'];
  await run('openssl', ['req', '-x509', '-newkey', 'ed25519', '-nodes', '-out', cert, '-keyout', key, ...subject]);
  ca = await readFile(cert);
  await pool.kill9();
  t.match(await consoleCommand('enable', '--listen', '0', '--cert', cert, '--key', key, '--domain', 'NAS.example'), {
    url: null,
  });
  await s3.start();
  const report = (await s3.status()).console;
  t.match(report, { url: /^https:/, metrics_token: true });
  origin = report?.url ?? '';
  t.equal(await statusOf('GET', '/', { host: 'nas.example' }), 401);
  t.match((await consoleCommand('login')).url, /^https:\/\/nas\.example:\d+\/#login=/);
  t.match((await signIn(aliceKey)).setCookie, /; Secure$/);
  for (const disk of pool.disks.slice(0, 3)) await rename(disk, `${disk}.gone`);
  await until('/healthz fails', async () => (await statusOf('GET', '/healthz')) === 503);
  for (const disk of pool.disks.slice(0, 3)) await rename(`${disk}.gone`, disk);
  await consoleCommand('disable');
  await t.rejects(send('GET', '/healthz'), { code: 'ECONNREFUSED' });
});
