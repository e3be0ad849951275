/** Runs `ostraka lifecycle`, the daemon's own pass and SSE on a real, encrypted pool that has lost two disks. */
import { createHash } from 'node:crypto';
import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import type { LifecycleReport } from '../../../src/pool/lifecycle/lifecycle-report.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';

const s3 = await S3Pool.create(t, { encrypt: true, s3Arguments: ['--trusted-proxy', '127.0.0.1'] });
const { pool, client } = s3;
/** Splits a command at its spaces, and puts the pool after the verbs. */
const words = (command: string): string[] => command.split(' ').toSpliced(2, 0, pool.name);
const text = async (command: string): Promise<string> => (await pool.ostraka(words(command))).stdout;
const files = async (): Promise<string[]> => (await readdir(pool.at('photos'))).sort();

await mkdir(pool.scratch(), { recursive: true });
await text('class define COLD --code 3+2 --compression zstd');
await text('bucket create photos --owner admin');
for (const name of ['a.log', 'b\u001b.log', 'keep']) await writeFile(pool.at('photos', name), name);
for (const disk of ['1', '2']) await text(`disk offline ${disk}`);

await t.test('a dry run, then the rule', async (t) => {
  t.match(await text('lifecycle set photos logs --prefix a --expire 30d --dry-run'), /nothing to do/);
  t.match(
    await text('lifecycle set photos logs --prefix a --expire 30d --dry-run --at 32d'),
    /^expire +photos\/a\.log .*\n.*1 object deleted/,
  );
  t.match(await text('lifecycle show'), 'No bucket has lifecycle rules.');
  t.match(
    await text('lifecycle set photos logs --prefix b --expire 2020-01-01 --disabled'),
    /logs \(disabled\): prefix "b"\n +delete from 2020-01-01 on/,
  );
  t.equal(await text('lifecycle run --json'), '[]\n');
  const Rules = [
    { ID: 'logs', Status: 'Enabled', Filter: { Prefix: 'b' }, Expiration: { Date: '2020-01-01T00:00:00+00:00' } },
  ];
  await writeFile(pool.scratch('rules.json'), JSON.stringify({ Rules }));
  t.notMatch(await text(`lifecycle set photos --file ${pool.scratch('rules.json')} -n`), '\u001b');
  t.equal((await files()).length, 3);
  await text(`lifecycle set photos --file ${pool.scratch('rules.json')}`);
  await text('lifecycle run photos');
  t.strictSame(await files(), ['a.log', 'keep']);
});

await t.test('bad input changes nothing', async (t) => {
  const refusals = {
    'set photos r': /needs an action/,
    'set photos r --expire 36h': /whole days/,
    'set photos r --transition 3d:NONE': /no storage class "NONE"/,
    'set photos r --expire 1d --at 3d': /--at needs --dry-run/,
    'set photos --expire 1d': /name of a rule/,
    'set absent r --expire 1d': /no bucket "absent"/,
    'remove photos absent': /no rule "absent"/,
    'remove photos': /--all/,
  };
  for (const [command, message] of Object.entries(refusals)) {
    t.match(await pool.ostraka(words(`lifecycle ${command}`), { mayFail: true }), { stderr: message }, command);
  }
  t.match(((await pool.json(words('lifecycle show'))) as { buckets: LifecycleReport[] }).buckets, [
    { rules: { length: 1, 0: { ID: 'logs' } } },
  ]);
});

await t.test('the daemon applies a rule by itself after a restart, and audits it', async (t) => {
  await text('lifecycle set photos old --prefix a --expire 2020-01-01');
  await pool.ostraka(['restart', pool.name]);
  await s3.findEndpoint();
  await until('the pass', async () => (await files()).length === 1, 180_000);
  t.equal(await text('lifecycle run --dry-run --json'), '[]\n');
  await until('the audit line', async () =>
    (await pool.ostraka(['audit', pool.name, '--operation', 'Lifecycle'])).stdout.includes('a.log'),
  );
  t.match(await text('lifecycle remove photos --all'), 'no lifecycle rules');
});

await t.test('a transition, whose class then cannot be removed', async (t) => {
  await text('lifecycle set photos cold --transition 2020-01-01:cold');
  t.match(await pool.ostraka(words('class remove COLD'), { mayFail: true }), {
    stderr: /a lifecycle rule of bucket "photos"/,
  });
  await text('lifecycle run');
  t.match(await client.send(new GetObjectCommand({ Bucket: 'photos', Key: 'keep' })), { StorageClass: 'COLD' });
});

await t.test('SSE-S3, and ENOKEY for a customer key', async (t) => {
  t.match(await client.send(new GetObjectCommand({ Bucket: 'photos', Key: 'keep' })), {
    ServerSideEncryption: 'AES256',
  });
  const key = Buffer.alloc(32, 7);
  const command = new PutObjectCommand({
    Bucket: 'photos',
    Key: 'secret',
    Body: 'text',
    SSECustomerAlgorithm: 'AES256',
    SSECustomerKey: key.toString('base64'),
    SSECustomerKeyMD5: createHash('md5').update(key).digest('base64'),
  });
  command.middlewareStack.add(
    (next) => (call) => {
      Object.assign((call.request as { headers: object }).headers, {
        'x-forwarded-for': '127.0.0.2',
        'x-forwarded-proto': 'https',
      });
      return next(call);
    },
    { step: 'build' },
  );
  await client.send(command);
  await text('snapshot create now');
  for (const path of [pool.at('photos', 'secret'), pool.at('.ostraka', 'snapshots', 'now', 'photos', 'secret')]) {
    t.match(await run('cat', [path], { mayFail: true, env: { LC_ALL: 'C' } }), {
      stdout: /^$/,
      stderr: 'Required key not available',
    });
  }
});
