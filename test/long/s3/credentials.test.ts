/**
 * Runs the AWS CLI with temporary credentials, and the commands `share`, `policy test` and `bucket set --policy`, on a
 * real pool.
 */
import { mkdir, readdir, rename, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import type { ShareReport } from '../../../src/admin/access/reports.js';
import { allow, deny, policyOf, toEveryone } from '../../frontend/s3/access/fixture.js';
import { codeOf } from '../../frontend/s3/operations/fixture.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { lacksS3Program, s3Program } from '../../support/s3-programs.js';

const s3 = await S3Pool.create(t);
const { pool } = s3;
const ROLE = 'arn:aws:iam::000000000000:role/reader';
const home = pool.scratch('home');
const policyFile = pool.scratch('policy.json');
const file = pool.at('photos', 'größe 1.txt');

/** Splits a command at its spaces, and puts the pool after the verbs. */
const words = (command: string): string[] => command.split(' ').toSpliced(2, 0, pool.name);
const text = async (command: string): Promise<string> => (await pool.ostraka(words(command))).stdout;
const attempt = (args: string[]): ReturnType<typeof pool.ostraka> => pool.ostraka(args, { mayFail: true });
const download = async (url: string): Promise<string> => (await fetch(url)).text();

const ann = await s3.createKey('ann', '--policy', 'write-only');
await text('role create reader --policy read-only --trust-user ann');
await text('bucket create photos --owner admin');
await writeFile(file, 'content');
await mkdir(join(home, '.aws'), { recursive: true });

/** The CLI gets none of this machine's settings, and no address but the pool's. */
function aws(args: readonly string[], more: NodeJS.ProcessEnv = {}): ReturnType<typeof run> {
  const endpoints = {
    AWS_ENDPOINT_URL: s3.endpoint,
    AWS_ENDPOINT_URL_STS: s3.endpoint,
    AWS_EC2_METADATA_DISABLED: 'true',
  };
  const env = {
    PATH: process.env.PATH,
    HOME: home,
    LC_ALL: 'C.UTF-8',
    AWS_DEFAULT_REGION: 'us-east-1',
    ...endpoints,
    ...more,
  };
  return run(s3Program('aws'), args, { env, limitMs: 300_000, mayFail: true });
}

await t.test('share', async (t) => {
  const { stdout, stderr } = await pool.ostraka(['share', file, '--expires', '1d']);
  t.match(stdout, /^http:\S+X-Amz-Expires=86400\S+\n$/);
  t.match(stderr, new RegExp(`only on this machine[^]*ostraka key disable ${pool.name} ${s3.credentials.accessKeyId}`));
  t.equal(await download(stdout.trim()), 'content');
  const shared = async (...args: string[]): Promise<string> =>
    download(((await pool.json(['share', ...args])) as ShareReport).url);
  await symlink(file, pool.scratch('link'));
  t.equal(await shared(pool.scratch('link')), 'content');
  t.equal(await shared('s3://photos/größe 1.txt', '--pool', pool.name), 'content');
  for (const Key of ['plain', 'plain/below']) {
    await s3.client.send(new PutObjectCommand({ Bucket: 'photos', Key, Body: Key }));
  }
  const [name = ''] = await readdir(pool.at('photos', '.s3-keys'));
  const escaped = pool.at('photos', '.s3-keys', name);
  t.equal(await shared(escaped), 'plain/below');
  await rename(pool.at('photos', 'plain'), pool.at('outside'));
  await mkdir(pool.at('photos', 'plain'));
  await writeFile(pool.at('photos', 'plain', 'below'), 'another file');
  const mistakes: [string[], RegExp][] = [
    [[escaped], /no S3 key leads to this file/],
    [[pool.at('photos')], /is a directory/],
    [[pool.at('outside')], /not in a bucket/],
    [[pool.at('photos', 'missing')], /missing/],
    [[file, '--expires', '8d'], /1s to 7d/],
    [[file, '--user', 'ann'], /"ann" may not read/],
    [['s3://photos/a'], /--pool/],
  ];
  for (const [args, message] of mistakes) t.match(await attempt(['share', ...args]), { stdout: /^$/, stderr: message });
  const log = (await pool.ostraka(['audit', pool.name, '--json'])).stdout;
  t.match(log, /"operation": ?"share"/);
  t.notMatch(log, /X-Amz-|Signature/);
});

await t.test('the operator ends a lock-out', async (t) => {
  const get = (): Promise<string> =>
    codeOf(
      s3.client
        .send(new GetObjectCommand({ Bucket: 'photos', Key: 'plain/below' }))
        .then(({ Body }) => Body?.transformToString()),
    );
  await writeFile(policyFile, policyOf(deny('s3:*', { ...toEveryone, Sid: 'Everyone' })));
  await text(`bucket set photos --policy ${policyFile}`);
  t.equal(await get(), 'AccessDenied');
  const denied = await attempt(words('policy test --user admin s3:GetObject s3://photos/a'));
  t.match(denied, { code: 9, stdout: /^Denied: statement 1 \("Everyone"\) of the bucket policy[^]*"Effect": "Deny"/ });
  t.match(await text('bucket show photos'), /public +no\.[^]*"Sid":"Everyone"/);
  await text('bucket set photos --no-policy');
  t.equal(await get(), 'none');
  await writeFile(policyFile, policyOf(allow('s3:GetObject', toEveryone)));
  t.match(await pool.json(words(`bucket set photos --policy ${policyFile}`)), { public: 'yes' });
  t.match(await text('bucket list'), /PUBLIC\nphotos .* yes\n/);
  t.match(await pool.json(words('policy test --anonymous GetObject photos/a')), {
    allowed: true,
    decided_by: 'bucket policy',
  });
  t.match(await text('bucket set photos --private'), /Nothing in the bucket is public/);
  t.match(await download(`${s3.endpoint}/photos/plain/below`), /AccessDenied/);
});

await t.test('the AWS CLI assumes a role', { skip: lacksS3Program('aws') }, async (t) => {
  const keys = `aws_access_key_id = ${ann.accessKeyId}\naws_secret_access_key = ${ann.secretAccessKey}`;
  await writeFile(
    join(home, '.aws/config'),
    `[default]\n${keys}\n[profile reader]\nrole_arn = ${ROLE}\nsource_profile = default\n`,
  );
  const read = ['s3', 'cp', 's3://photos/größe 1.txt', '-'];
  t.match(await aws(read), { stderr: /403/ });
  t.match(await aws([...read, '--profile', 'reader']), { code: 0, stdout: 'content' });
  const limits = [
    '--policy',
    policyOf(allow('s3:GetObject')),
    '--policy-arns',
    'arn=arn:aws:iam::000000000000:policy/write-only',
  ];
  const { stdout } = await aws(['sts', 'assume-role', '--role-arn', ROLE, '--role-session-name', 'job', ...limits]);
  const { AccessKeyId, SecretAccessKey, SessionToken } = (JSON.parse(stdout) as { Credentials: Record<string, string> })
    .Credentials;
  const session = {
    AWS_ACCESS_KEY_ID: AccessKeyId,
    AWS_SECRET_ACCESS_KEY: SecretAccessKey,
    AWS_SESSION_TOKEN: SessionToken,
  };
  t.match(await aws(['sts', 'get-caller-identity'], session), { stdout: /assumed-role\/reader\/job/ });
  t.match(await aws(['s3', 'ls', 's3://photos'], session), { stderr: /AccessDenied/ });
  await pool.kill9();
  for (const disk of pool.disks.slice(1, 3)) await rename(disk, `${disk}.away`);
  await s3.start();
  t.match(
    await aws(read, session),
    { code: 0, stdout: 'content' },
    'the token survives kill -9 and the loss of two disks',
  );
  t.match(await aws(['sts', 'get-session-token']), { code: 0, stdout: /"SessionToken"/ });
  const url = (await aws(['s3', 'presign', 's3://photos/größe 1.txt'], session)).stdout.trim();
  t.equal(await download(url), 'content');
  await text(`key disable ${ann.accessKeyId}`);
  t.match(await download(url), /InvalidToken/);
  t.match(await aws(['sts', 'get-caller-identity'], session), { stderr: /InvalidClientTokenId/ });
});

await t.test('without S3 and without a daemon', async (t) => {
  await text('s3 disable');
  t.match(await attempt(['share', file]), { stderr: /S3 is not enabled/ });
  await pool.unmount();
  t.match(
    await text('policy test --role reader s3:ListBucket photos'),
    /^Allowed: statement 1 \("List"\) of the policy "read-only"/,
  );
});
