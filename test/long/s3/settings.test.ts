/** A change of the settings of S3, the websites or the console interrupts no transfer. */
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { CreateBucketCommand, PutBucketPolicyCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import t from 'tap';
import type { ConsoleReport, S3Report } from '../../../src/admin/monitoring/api/server-report.js';
import { TOKEN_HEADER, type SignInAnswer } from '../../../src/frontend/console/api/messages.js';
import { holdUpload } from '../../support/held-upload.js';
import { sleep, until } from '../../support/pool.js';
import { freePort } from '../../support/ports.js';
import { S3Pool } from '../../support/s3-pool.js';
import { Bucket, hasEnded, outcomeOf, TWO_WORKERS, workerPids } from '../../support/workers/worker-rig.js';

const PUBLIC = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: `arn:aws:s3:::${Bucket}/*` };
const VISITS_MAX = 20_000;

const s3 = await S3Pool.create(t, { ...TWO_WORKERS, mounted: false });
const { pool, client } = s3;
const set = async (...options: string[]): Promise<S3Report> =>
  (await pool.json(['s3', 'set', pool.name, ...options])) as S3Report;
const signer = s3.clientFor(s3.credentials, { requestChecksumCalculation: 'WHEN_REQUIRED' });
const uploadUrl = (Key: string): Promise<string> => getSignedUrl(signer, new PutObjectCommand({ Bucket, Key }));

/** Returns the status of an anonymous GET on a new connection. */
async function statusOf(url: string, host = 'localhost'): Promise<number | undefined> {
  const [response] = (await once(get(url, { headers: { host }, agent: false }), 'response')) as [IncomingMessage];
  return response.resume().statusCode;
}

await client.send(new CreateBucketCommand({ Bucket }));
await client.send(new PutObjectCommand({ Bucket, Key: 'index.html', Body: 'page' }));
const Policy = JSON.stringify({ Version: '2012-10-17', Statement: [PUBLIC] });
await client.send(new PutBucketPolicyCommand({ Bucket, Policy }));
await pool.ostraka(['website', 'enable', pool.name, '--listen', '127.0.0.1:0']);
await pool.ostraka(['website', 'set', pool.name, Bucket]);
const site = (await s3.status()).s3?.website?.url ?? '';
const page = `${s3.endpoint}/${Bucket}/index.html`;

await t.test('rules change in place', async (t) => {
  const pids = await workerPids(s3);
  const finish = await holdUpload(t, await uploadUrl('rules'));
  const statuses = (): Promise<unknown> => Promise.all([statusOf(page), statusOf(site, `${Bucket}.localhost`)]);
  t.same(await statuses(), [200, 200]);
  await set('--block-public-access', '--limit', 'key-rate=500', '--trusted-proxy', '127.0.0.9', '--signature-v2');
  t.same(await statuses(), [403, 403]);
  t.match(await set('--no-block-public-access'), { endpoint: s3.endpoint, limits: { key_rate: 500 } });
  await pool.ostraka(['website', 'set-server', pool.name, '--domain', 'sites.example']);
  t.equal(await statusOf(site, `${Bucket}.sites.example`), 200);
  t.equal(await finish(), 'ok');
  t.same(await workerPids(s3), pids);
});

await t.test('other workers take the socket over, and the old ones end after their transfers', async (t) => {
  const old = await workerPids(s3);
  const finish = await holdUpload(t, await uploadUrl('workers'));
  const outcomes = new Set<string>();
  const state = { isChanged: false };
  const visit = async (): Promise<void> => {
    for (let visits = 0; !state.isChanged && visits < VISITS_MAX; visits++) {
      outcomes.add(await outcomeOf(Promise.all([statusOf(page), statusOf(site, `${Bucket}.sites.example`)])));
      await sleep(5);
    }
  };
  const [report] = await Promise.all([set('--workers', '1').finally(() => (state.isChanged = true)), visit()]);
  t.same([...outcomes], ['ok']);
  t.match(report, { endpoint: s3.endpoint, workers: { wanted: 1 }, website: { url: site } });
  t.match((await s3.status()).s3?.load, { requests: 1 }, 'the load includes the old workers');
  t.equal(await finish(), 'ok');
  for (const pid of old) await until('the old worker has ended', () => hasEnded(pid));
  t.notMatch((await pool.daemonLog()).join('\n'), 'worker has ended');
});

await t.test('an upload outlasts its address', async (t) => {
  const first = await holdUpload(t, await uploadUrl('first'));
  const port = await freePort();
  await set('--listen', `127.0.0.1:${port}`);
  t.equal(await outcomeOf(statusOf(page)), 'ECONNREFUSED');
  await s3.findEndpoint();
  const second = await holdUpload(t, await uploadUrl('second'));
  // The new server needs the port that the old one holds.
  await set('--listen', `localhost:${port}`);
  t.equal(await statusOf(`http://localhost:${port}/${Bucket}/index.html`), 200);
  t.same([await first(), await second()], ['ok', 'ok']);
});

await t.test('the console keeps its sessions', async (t) => {
  const { url } = (await pool.json(['console', 'enable', pool.name, '--listen', '127.0.0.1:0'])) as ConsoleReport;
  const { accessKeyId, secretAccessKey } = s3.credentials;
  const answer = await fetch(`${url}/api/session`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ access_key: accessKeyId, secret_key: secretAccessKey }),
  });
  const { token } = (await answer.json()) as SignInAnswer;
  const headers = { cookie: answer.headers.get('set-cookie')?.split(';')[0] ?? '', [TOKEN_HEADER]: token };
  t.equal(await statusOf(`${url}/`, 'nas.example'), 403);
  await pool.ostraka(['console', 'set', pool.name, '--domain', 'nas.example']);
  t.equal(await statusOf(`${url}/`, 'nas.example'), 401, 'the page for signing in');
  t.equal((await fetch(`${url}/api/s3?target=%2F`, { headers })).status, 200);
});
