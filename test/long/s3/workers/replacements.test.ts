/** A worker is replaced after its surroundings have changed. */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { appendFile, cp, mkdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { connect } from 'node:tls';
import t from 'tap';
import { packageRoot } from '../../../../src/base/package-root.js';
import { CLIENT, FakeProvider } from '../../../frontend/s3/sso/fake-provider.js';
import { until } from '../../../support/pool.js';
import { run } from '../../../support/run.js';
import { S3Pool } from '../../../support/s3-pool.js';
import { TWO_WORKERS, workerPids } from '../../../support/workers/worker-rig.js';

const s3 = await S3Pool.create(t, { ...TWO_WORKERS, mounted: false });
const { pool } = s3;
await mkdir(pool.scratch());
const enable = (...more: string[]): Promise<unknown> =>
  pool.ostraka(['s3', 'enable', pool.name, '--listen', '127.0.0.1:0', ...TWO_WORKERS.s3Arguments, ...more]);

/** Kills all workers. Returns why no others start, or null once they have. */
async function replaceWorkers(): Promise<string | null> {
  const old = await workerPids(s3);
  for (const pid of old) await pool.killPid(pid);
  let error: string | null = null;
  await until('new workers have started or failed', async () => {
    const report = (await s3.status()).s3;
    error = report?.error ?? null;
    return error !== null || report?.workers?.pids.filter((pid) => !old.includes(pid)).length === 2;
  });
  return error;
}

await t.test('a new worker has the known keys of a provider that is down', async (t) => {
  const idp = await FakeProvider.start(t);
  await pool.ostraka(['sso', 'add', pool.name, 'corp', '--issuer', idp.issuer, '--client-id', CLIENT]);
  const exchange = async (token = idp.token({ policy: 'own-buckets' })): Promise<string> => {
    const body = new URLSearchParams({
      Action: 'AssumeRoleWithWebIdentity',
      Version: '2011-06-15',
      WebIdentityToken: token,
    });
    return (await fetch(s3.endpoint, { method: 'POST', body })).text();
  };
  t.match(await exchange(), '<SessionToken>');
  t.match(await exchange(idp.token({}, { kid: 'unknown' })), 'InvalidIdentityToken');
  idp.fault = (response) => response.writeHead(503).end();
  await replaceWorkers();
  t.match(await exchange(), '<SessionToken>');
});

await t.test('a new worker has the last good certificate', async (t) => {
  const cert = pool.scratch('cert');
  const key = pool.scratch('key');
  const renew = async (): Promise<string> => {
    await run('openssl', [
      ...'req -x509 -nodes -days 2 -newkey ed25519 -subj /CN=test'.split(' '),
      '-out',
      cert,
      '-keyout',
      key,
    ]);
    return new X509Certificate(await readFile(cert)).fingerprint;
  };
  const served = async (): Promise<string> => {
    const socket = connect({ host: '127.0.0.1', port: Number(new URL(s3.endpoint).port), rejectUnauthorized: false });
    await once(socket, 'secureConnect');
    const { fingerprint } = socket.getPeerCertificate();
    socket.destroy();
    return fingerprint;
  };
  await renew();
  await enable('--cert', cert, '--key', key);
  await s3.findEndpoint();
  const renewed = await renew();
  await until('the renewed certificate is served', async () => (await served()) === renewed);
  await writeFile(key, 'broken');
  t.equal((await replaceWorkers()) ?? (await served()), renewed);
});

await t.test('a worker of another build refuses to start, until the daemon is restarted', async (t) => {
  await enable('--plain-http');
  for (const name of ['package.json', 'dist/bundle']) {
    await cp(join(packageRoot, name), pool.scratch(name), { recursive: true });
  }
  for (const name of ['node_modules', 'native']) await symlink(join(packageRoot, name), pool.scratch(name));
  await run(process.execPath, [pool.scratch('dist/bundle/ostraka.js'), 'restart', pool.name], { env: pool.env });
  await appendFile(pool.scratch('dist/bundle/build-id'), '\n');
  const pids = await workerPids(s3);
  const change = await pool.ostraka(['s3', 'set', pool.name, '--workers', '3'], { mayFail: true });
  t.match(change.stderr, /has changed since the daemon started/);
  t.same(await workerPids(s3), pids, 'a refused change leaves the server running');
  t.match(await replaceWorkers(), /has changed since the daemon started/);
  await pool.ostraka(['restart', pool.name]);
  t.equal((await workerPids(s3)).length, 2);
});
