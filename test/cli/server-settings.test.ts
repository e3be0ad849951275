/** Tests that a change of the S3 server, the console or the server of websites changes nothing else (I20). */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import type { PoolDefinition } from '../../src/pool/config/pool-definition.js';
import { certificate } from '../base/net/rig.js';
import { TestPool } from '../support/pool.js';

const pool = await TestPool.create(t);
const { file, keyFile } = await certificate(pool.root, 'cert');
const tls = { cert: file, key: keyFile };
const HTTPS = `--cert ${tls.cert} --key ${tls.key}`;
const listening = { host: '127.0.0.2', port: 1234, tls };

function wordsOf(line: string): string[] {
  const [noun = '', verb = '', ...options] = line.split(' ');
  return [noun, verb, pool.name, ...options];
}
const ostraka = (line: string) => pool.json(wordsOf(line)) as Promise<{ dropped: string[] }>;
const stored = async () =>
  JSON.parse(await readFile(join(pool.root, 'config', `${pool.name}.json`), 'utf8')) as PoolDefinition;

await t.test('S3', async (t) => {
  await t.rejects(ostraka('s3 set --region moon'), /S3 is not enabled/);
  await ostraka(`s3 enable --listen 127.0.0.2:1234 ${HTTPS} --limit key-rate=5 --trusted-proxy ::1`);
  const changes = [
    '--region moon --signature-v2',
    '--block-public-access --workers 2',
    '--limit requests=2000',
    '--compat minio --domain s3.test',
  ];
  await Promise.all(changes.map((change) => ostraka(`s3 set ${change}`)));
  const lasting = { ...listening, compat: 'minio', blockPublicAccess: true, trustedProxies: ['::1'] };
  const others = { region: 'moon', signatureV2: true, workers: 2, domain: 's3.test' };
  t.strictSame(
    (await stored()).s3,
    { ...lasting, ...others, limits: { key_rate: 5, requests: 2000 } },
    'concurrent changes add up',
  );

  const { dropped } = await ostraka('s3 enable --workers 3');
  t.same(dropped, ['--domain s3.test', '--region moon', '--signature-v2', '--limit requests=2000']);
  const usual = { region: 'us-east-1', signatureV2: false };
  t.strictSame((await stored()).s3, { ...lasting, ...usual, workers: 3, limits: { key_rate: 5 } });

  await ostraka(
    's3 set --plain-http --compat none --no-block-public-access --unset trusted-proxy,workers,limit,signature-v2',
  );
  t.strictSame((await stored()).s3, { host: '127.0.0.2', port: 1234, ...usual });
});

await t.test('the console', async (t) => {
  await ostraka(`console enable --listen 127.0.0.2:1234 ${HTTPS} --domain a.test`);
  await ostraka('console token');
  const before = (await stored()).console;
  await ostraka('console set --trusted-proxy ::1');
  const { stderr } = await pool.ostraka(wordsOf('console enable --domain b.test'));
  t.match(stderr, /dropped: --domain a.test\n.*kept: --listen 127.0.0.2:1234 --cert/);
  t.strictSame((await stored()).console, { ...before, domains: ['b.test'], trustedProxies: ['::1'] });
  t.ok((await ostraka('console disable')).dropped.includes(HTTPS));
});

await t.test('websites', async (t) => {
  await ostraka('website enable --listen 127.0.0.2:1234 --domain a.test');
  await ostraka(`website set-server ${HTTPS}`);
  t.same((await ostraka('website enable')).dropped, ['--domain a.test']);
  await t.rejects(ostraka(`website set-server --listen 1 --cert ${tls.key} --key ${tls.key}`), /cannot be used/);
  t.strictSame((await stored()).website, listening);
});
