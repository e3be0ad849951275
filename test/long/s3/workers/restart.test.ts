/** `ostraka restart` refuses and resets no new connection, of S3 or of the websites. */
import { once } from 'node:events';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import http, { type IncomingMessage } from 'node:http';
import https from 'node:https';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { ListBucketsCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { sleep, until } from '../../../support/pool.js';
import { run } from '../../../support/run.js';
import { S3Pool } from '../../../support/s3-pool.js';
import { Bucket, hasEnded, outcomeOf, TWO_WORKERS, workerPids } from '../../../support/workers/worker-rig.js';

const PUBLIC = {
  Statement: [
    { Effect: 'Allow', Principal: '*', Action: ['s3:GetObject', 's3:PutObject'], Resource: `arn:aws:s3:::${Bucket}/*` },
  ],
};
const PAUSE_MS = 10;
const REQUESTS_MAX = 20_000;
const hasIPv6 = networkInterfaces().lo?.some(({ address }) => address === '::1') === true;

/** Sends requests one after the other, each on a new connection, and collects their outcomes. */
class Visitor {
  readonly outcomes = new Set<string>();
  requests = 0;
  stopped = false;
  readonly ended: Promise<void>;

  constructor(url: string, options: https.RequestOptions, body?: Buffer) {
    const send = async (): Promise<void> => {
      const request = (url.startsWith('https') ? https : http).request(url, { ...options, agent: false });
      const [response] = (await once(request.end(body), 'response')) as [IncomingMessage];
      await response.toArray();
      if (response.statusCode !== 200) throw Object.assign(new Error(), { code: `status ${response.statusCode}` });
    };
    this.ended = (async () => {
      for (; !this.stopped && this.requests < REQUESTS_MAX; this.requests++, await sleep(PAUSE_MS)) {
        this.outcomes.add(await outcomeOf(send()));
      }
    })();
  }
}

for (const mounted of [true, false]) {
  await t.test(mounted ? 'a mounted pool' : 'a served pool, with TLS and IPv6', async (t) => {
    const s3 = await S3Pool.create(t, { ...TWO_WORKERS, mounted });
    const { pool } = s3;
    const cert = pool.scratch('cert');
    const key = pool.scratch('key');
    const policy = pool.scratch('policy');
    await mkdir(pool.scratch());
    await writeFile(policy, JSON.stringify({ Version: '2012-10-17', ...PUBLIC }));
    const subject = '-subj /CN=test -addext subjectAltName=DNS:photos.localhost';
    await run('openssl', [
      ...`req -x509 -nodes -days 2 -newkey ed25519 ${subject}`.split(' '),
      '-out',
      cert,
      '-keyout',
      key,
    ]);
    const address = [
      '--listen',
      !mounted && hasIPv6 ? '[::1]:0' : '127.0.0.1:0',
      ...(mounted ? [] : ['--cert', cert, '--key', key]),
    ];
    await pool.ostraka(['s3', 'enable', pool.name, ...address, ...TWO_WORKERS.s3Arguments]);
    await pool.ostraka(['website', 'enable', pool.name, ...address]);
    await pool.ostraka(['bucket', 'create', pool.name, Bucket]);
    await pool.ostraka(['bucket', 'set', pool.name, Bucket, '--policy', policy]);
    await pool.ostraka(['website', 'set', pool.name, Bucket]);
    const { endpoint = '', website } = (await s3.status()).s3 ?? {};
    const tls = { ca: await readFile(cert), servername: `${Bucket}.localhost` };
    const page = `${endpoint}/${Bucket}/index.html`;
    const progress = (
      visitors: readonly Visitor[],
      wanted = visitors.map(({ requests }) => requests + 3),
    ): Promise<void> =>
      until('all are served', async () => visitors.every(({ requests }, at) => requests >= (wanted[at] ?? 0)), 120_000);
    const visitors = [new Visitor(page, { ...tls, method: 'PUT' }, Buffer.alloc(200_000, 'x'))];
    t.teardown(() => visitors.forEach((visitor) => (visitor.stopped = true)));
    await progress(visitors);
    visitors.push(
      new Visitor(page, tls),
      new Visitor(`${website?.url}/`, { ...tls, headers: { host: tls.servername } }),
    );
    for (let round = 0; round < 2; round++) {
      const pids = await workerPids(s3);
      await progress(visitors);
      await pool.ostraka(['restart', pool.name]);
      await progress(visitors);
      t.strictSame(await Promise.all(pids.map(hasEnded)), [true, true]);
    }
    for (const visitor of visitors) visitor.stopped = true;
    await Promise.all(visitors.map(({ ended }) => ended));
    t.strictSame(
      visitors.map(({ outcomes }) => [...outcomes]),
      [['ok'], ['ok'], ['ok']],
    );
    t.match(
      (await s3.status()).s3,
      { endpoint, website: { url: website?.url } },
      'the ports that the kernel chose stay',
    );
    const last = await workerPids(s3);
    await pool.unmount();
    t.strictSame(await Promise.all(last.map(hasEnded)), [true, true]);
    t.equal(
      await outcomeOf(once(http.get(page.replace('https', 'http')), 'response')),
      'ECONNREFUSED',
      'a stop closes the socket',
    );
  });
}

await t.test('a restart keeps no socket that the new settings do not use', async (t) => {
  const s3 = await S3Pool.create(t, { ...TWO_WORKERS, mounted: false });
  const { pool, endpoint } = s3;
  const file = join(pool.root, 'config', `${pool.name}.json`);
  await writeFile(file, (await readFile(file, 'utf8')).replace('127.0.0.1', '127.0.0.2'));
  await pool.ostraka(['restart', pool.name]);
  t.match(await s3.findEndpoint(), '127.0.0.2');
  t.equal(await outcomeOf(s3.client.send(new ListBucketsCommand())), 'ok');
  t.equal(await outcomeOf(once(http.get(endpoint), 'response')), 'ECONNREFUSED');
});
