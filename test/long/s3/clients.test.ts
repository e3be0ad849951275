/**
 * Runs current S3 clients against one pool, with their default settings. Each stores a tree, which must then be the
 * same in the mount, and reads back a tree that the mount has changed. The AWS CLI, boto3 and restic use HTTPS, where
 * clients choose other forms of request.
 */
import { existsSync, readdirSync } from 'node:fs';
import { appendFile, mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { packageRoot } from '../../../src/base/package-root.js';
import { exists, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { lacksS3Program, s3Program, s3ProgramFolder } from '../../support/s3-programs.js';
import { digests, randomFile } from '../../support/tree.js';

const MiB = 1024 ** 2;
const s3 = await S3Pool.create(t);
const { pool } = s3;
const [source, home, cert, key] = ['source', 'home', 'cert.pem', 'key.pem'].map((name) => pool.scratch(name)) as [
  string,
  string,
  string,
  string,
];

for (const directory of [home, join(source, 'a/b'), join(source, 'many')]) await mkdir(directory, { recursive: true });
await randomFile(join(source, 'big'), 40 * MiB + 1);
for (const name of ['a-b', 'a.txt', 'a/b/c', 'a/space and+plus', 'a/größe 100%', 'a/x=y&z']) {
  await randomFile(join(source, name), 5000);
}
for (let i = 0; i < 30; i++) await writeFile(join(source, 'many', String(i)), 'x'.repeat(i));
const subject = ['-subj', '/CN=127.0.0.1', '-addext', 'subjectAltName=IP:127.0.0.1'];
await run('openssl', [
  'req',
  '-x509',
  '-newkey',
  'rsa:2048',
  '-nodes',
  '-days',
  '2',
  ...subject,
  '-keyout',
  key,
  '-out',
  cert,
]);

async function listen(scheme: 'http' | 'https'): Promise<void> {
  if (s3.endpoint.startsWith(`${scheme}:`)) return;
  await pool.ostraka([
    's3',
    'enable',
    pool.name,
    '--listen',
    '0',
    ...(scheme === 'https' ? ['--cert', cert, '--key', key] : ['--plain-http']),
  ]);
  await s3.findEndpoint();
}

/** The clients get none of this machine's settings, and no address but the pool's. */
function environment(): NodeJS.ProcessEnv {
  const { accessKeyId, secretAccessKey } = s3.credentials;
  return {
    PATH: process.env.PATH,
    HOME: home,
    LC_ALL: 'C.UTF-8',
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
    AWS_DEFAULT_REGION: 'us-east-1',
    AWS_ENDPOINT_URL: s3.endpoint,
    AWS_EC2_METADATA_DISABLED: 'true',
    ...(s3.endpoint.startsWith('https') && { AWS_CA_BUNDLE: cert, SSL_CERT_FILE: cert }),
    S3_ENDPOINT_URL: s3.endpoint,
    RCLONE_CONFIG_POOL_TYPE: 's3',
    RCLONE_CONFIG_POOL_PROVIDER: 'Other',
    RCLONE_CONFIG_POOL_ENV_AUTH: 'true',
    RCLONE_CONFIG_POOL_ENDPOINT: s3.endpoint,
    RESTIC_REPOSITORY: `s3:${s3.endpoint}/restic`,
    RESTIC_PASSWORD: 'dummy',
    MC_HOST_pool: s3.endpoint.replace('//', `//${accessKeyId}:${secretAccessKey}@`),
    MC_UPDATE: 'off',
  };
}

function client(name: string, ...always: readonly string[]): (...args: readonly string[]) => Promise<string> {
  return async (...args) =>
    (await run(s3Program(name), [...always, ...args], { env: environment(), cwd: source, limitMs: 300_000 })).stdout;
}

interface Steps {
  store(): Promise<unknown>;
  fetch(to: string): Promise<unknown>;
  /** Deletes the bucket with its contents. */
  remove(): Promise<unknown>;
}

async function roundTrip(t: Test, bucket: string, steps: Steps): Promise<void> {
  await steps.store();
  t.same(await digests(pool.at(bucket, 'tree')), await digests(source), 'the mount shows what was stored');
  await appendFile(pool.at(bucket, 'tree/a-b'), 'appended through the mount');
  await randomFile(pool.at(bucket, 'tree/a/new'), 9 * MiB);
  const copy = pool.scratch(`from-${bucket}`);
  await mkdir(copy);
  await steps.fetch(`${copy}/`);
  t.same(await digests(copy), await digests(pool.at(bucket, 'tree')), 'the client reads what the mount shows');
  await steps.remove();
  t.notOk(await exists(pool.at(bucket)), 'the bucket is gone');
}

for (const scheme of ['http', 'https'] as const) {
  t.test(`AWS CLI over ${scheme}`, { skip: lacksS3Program('aws') }, async (t) => {
    await listen(scheme);
    const aws = client('aws', 's3');
    const bucket = `aws-${scheme}`;
    await roundTrip(t, bucket, {
      store: async () => {
        await aws('mb', `s3://${bucket}`);
        await aws('sync', source, `s3://${bucket}/first`);
        t.equal(await aws('sync', '--dryrun', source, `s3://${bucket}/first`), '', 'a second sync has nothing to do');
        await aws('mv', '--recursive', `s3://${bucket}/first`, `s3://${bucket}/tree`);
      },
      fetch: (to) => aws('sync', '--page-size', '7', `s3://${bucket}/tree`, to),
      remove: () => aws('rb', '--force', `s3://${bucket}`),
    });
  });
}

t.test('boto3', { skip: lacksS3Program('python') }, async (t) => {
  await listen('https');
  const big = pool.scratch('big');
  await randomFile(big, 20 * MiB);
  t.equal(
    await client('python')(join(packageRoot, 'test/long/s3/boto3-client.py'), big, pool.at('boto')),
    'finished\n',
  );
});

t.test('restic', { skip: lacksS3Program('restic') }, async (t) => {
  await listen('https');
  const restic = client('restic', '--no-cache');
  await restic('init');
  await restic('backup', 'a', 'big');
  await restic('backup', '.');
  await restic('forget', '--keep-last', '1', '--group-by', 'host', '--prune');
  await restic('check', '--read-data');
  await restic('restore', 'latest', '--target', pool.scratch('restored'));
  t.same(await digests(pool.scratch('restored')), await digests(source));
  await restic('--repo', pool.at('restic'), '--no-lock', 'restore', 'latest', '--target', pool.scratch('local'));
  t.same(await digests(pool.scratch('local')), await digests(source), 'the bucket is a local repository too');
});

t.test('rclone', { skip: lacksS3Program('rclone') }, async (t) => {
  await listen('http');
  const rclone = client('rclone', '--s3-upload-cutoff', '16M', '--retries', '1', '--low-level-retries', '1');
  await roundTrip(t, 'rclone', {
    store: async () => {
      await rclone('sync', source, 'pool:rclone/first');
      await rclone('move', 'pool:rclone/first', 'pool:rclone/tree');
      await rclone('check', source, 'pool:rclone/tree');
    },
    fetch: (to) => rclone('copy', '--s3-list-chunk', '7', 'pool:rclone/tree', to),
    remove: () => rclone('purge', 'pool:rclone'),
  });
});

t.test('s3cmd', { skip: lacksS3Program('s3cmd') }, async (t) => {
  await listen('http');
  const { host } = new URL(s3.endpoint);
  const s3cmd = client('s3cmd', '--no-ssl', `--host=${host}`, `--host-bucket=${host}`, '--stop-on-error');
  await roundTrip(t, 's3cmd', {
    store: async () => {
      await s3cmd('mb', 's3://s3cmd');
      await s3cmd('sync', `${source}/`, 's3://s3cmd/first/');
      await s3cmd('mv', '--recursive', 's3://s3cmd/first/', 's3://s3cmd/tree/');
      t.match(await s3cmd('info', 's3://s3cmd/tree/a.txt'), /File size: +5000/);
    },
    fetch: (to) => s3cmd('sync', 's3://s3cmd/tree/', to),
    remove: () => s3cmd('rb', '--recursive', '--force', 's3://s3cmd'),
  });
});

t.test('s5cmd', { skip: lacksS3Program('s5cmd') }, async (t) => {
  await listen('http');
  const s5cmd = client('s5cmd', '--retry-count', '0');
  await roundTrip(t, 's5cmd', {
    store: async () => {
      await s5cmd('mb', 's3://s5cmd');
      await s5cmd('cp', '--part-size', '8', `${source}/`, 's3://s5cmd/first/');
      await s5cmd('mv', 's3://s5cmd/first/*', 's3://s5cmd/tree/');
    },
    fetch: (to) => s5cmd('sync', 's3://s5cmd/tree/*', to),
    remove: () => s5cmd('rm', 's3://s5cmd/*').then(() => s5cmd('rb', 's3://s5cmd')),
  });
});

t.test('mc', { skip: lacksS3Program('mc') }, async (t) => {
  await listen('http');
  const mc = client('mc', '--quiet');
  await roundTrip(t, 'mc-test', {
    store: async () => {
      await mc('mb', 'pool/mc-test');
      await mc('mirror', source, 'pool/mc-test/first');
      await mc('mv', '--recursive', 'pool/mc-test/first/', 'pool/mc-test/tree/');
      t.match(await mc('stat', 'pool/mc-test/tree/big'), /40 MiB/);
    },
    fetch: (to) => mc('mirror', 'pool/mc-test/tree', to),
    remove: () => mc('rb', '--force', 'pool/mc-test'),
  });
});

t.test('AWS CLI with versions and locks', { skip: lacksS3Program('aws') }, async (t) => {
  await listen('http');
  const api = client('aws', 's3api', '--output', 'text');
  const bucket = ['--bucket', 'aws-locked'];
  const later = new Date(Date.now() + 86_400_000).toISOString();
  const object = [...bucket, '--key', 'file'];
  await api('create-bucket', ...bucket, '--object-lock-enabled-for-bucket');
  const id = (await api('put-object', ...object, '--body', 'a.txt', '--query', 'VersionId')).trim();
  await api('put-object-retention', ...object, '--retention', `Mode=GOVERNANCE,RetainUntilDate=${later}`);
  await client('aws', 's3')('cp', 'big', 's3://aws-locked/file');
  await t.rejects(api('delete-object', ...object, '--version-id', id), /AccessDenied/);
  await api('copy-object', ...object, '--copy-source', `aws-locked/file?versionId=${id}`);
  t.same(await readFile(pool.at('aws-locked/file')), await readFile(join(source, 'a.txt')));
  await api('delete-object', ...object, '--version-id', id, '--bypass-governance-retention');
  t.equal(
    await api('list-object-versions', ...bucket, '--page-size', '1', '--query', 'Versions[].Size'),
    `5000\n${40 * MiB + 1}\n`,
  );
});

/** Returns a time between all earlier and all later changes. The clock of files may lag by a tick of the kernel. */
async function momentBetween(): Promise<number> {
  const moment = Date.now() + 1;
  await until('the clock has advanced', async () => Date.now() > moment + 50);
  return moment;
}

t.test('rclone reads a versioned bucket as it was', { skip: lacksS3Program('rclone') }, async (t) => {
  await listen('http');
  const rclone = client('rclone', '--retries', '1', '--low-level-retries', '1', '--s3-list-chunk', '7');
  await rclone('mkdir', 'pool:rclone-versions');
  t.match(await rclone('backend', 'versioning', 'pool:rclone-versions', 'Enabled'), /Enabled/);
  await rclone('sync', source, 'pool:rclone-versions');
  const before = await momentBetween();
  await writeFile(pool.at('rclone-versions/a.txt'), 'encrypted');
  await rm(pool.at('rclone-versions/many'), { recursive: true });
  await rclone('delete', 'pool:rclone-versions/a');
  await rclone(
    'copy',
    '--s3-version-at',
    new Date(before).toISOString(),
    'pool:rclone-versions',
    pool.scratch('as-it-was'),
  );
  t.same(await digests(pool.scratch('as-it-was')), await digests(source));
  t.match(await rclone('lsf', '--s3-versions', 'pool:rclone-versions'), /^a-v[\d-]+\.txt$/m);
  await rclone('purge', 'pool:rclone-versions');
  t.notOk(await exists(pool.at('rclone-versions')));
});

t.test('mc with versions and locks', { skip: lacksS3Program('mc') }, async (t) => {
  await listen('http');
  const mc = client('mc', '--quiet');
  const file = 'pool/mc-locked/file';
  await mc('mb', '--with-lock', 'pool/mc-locked');
  await mc('retention', 'set', '--default', 'governance', '1d', 'pool/mc-locked');
  await mc('cp', '--legal-hold', 'on', 'big', file);
  t.match(await mc('legalhold', 'info', file), /ON/);
  await mc('legalhold', 'clear', file);
  await mc('retention', 'set', 'governance', '2d', file);
  t.match(await mc('retention', 'info', file), /GOVERNANCE/);
  await mc('rm', file);
  t.match(await mc('ls', '--versions', file), /v2 DEL file\n.* v1 PUT file/);
  await mc('undo', file);
  await t.rejects(mc('rm', '--versions', '--force', file), /retained in governance mode/);
  t.same(await readFile(pool.at('mc-locked/file')), await readFile(join(source, 'big')));
  await mc('rm', '--versions', '--force', '--bypass', file);
  await mc('rb', 'pool/mc-locked');
});

t.test(
  'a restic repository in a locked bucket outlives its deletion',
  { skip: lacksS3Program('restic') || lacksS3Program('rclone') },
  async (t) => {
    await listen('http');
    await pool.ostraka(['bucket', 'create', pool.name, 'vault', '--object-lock', '--retention', '1d', '--compliance']);
    const restic = client('restic', '--no-cache', '--repo', `s3:${s3.endpoint}/vault/repo`);
    await restic('init');
    await restic('backup', 'a', 'big');
    await restic('backup', '.');
    await restic('forget', '--keep-last', '1', '--group-by', 'host', '--prune');
    await restic('check', '--read-data');
    t.equal(await restic('list', 'locks', '--no-lock'), '', 'delete markers hide its lock files');
    const before = Math.ceil(Date.now() / 1000) * 1000;
    await until('a later second has begun', async () => Date.now() > before + 1100);
    await client('rclone')('delete', 'pool:vault');
    await t.rejects(client('rclone', '--retries', '1')('purge', 'pool:vault'), /AccessDenied/);
    await client('rclone')(
      'copy',
      '--s3-version-at',
      new Date(before).toISOString(),
      'pool:vault/repo',
      pool.scratch('repo'),
    );
    // The purge has removed the delete markers, so the old lock files are back.
    await restic('--repo', pool.scratch('repo'), '--no-lock', 'restore', 'latest', '--target', pool.scratch('rescued'));
    t.same(await digests(pool.scratch('rescued')), await digests(source));
  },
);

/** conda-forge packages the extension. DuckDB itself would download it. */
function findHttpfs(): string | undefined {
  const folder = join(s3ProgramFolder, '../duckdb/extensions');
  const names = existsSync(folder) ? readdirSync(folder, { recursive: true, encoding: 'utf8' }) : [];
  return names.map((name) => join(folder, name)).find((path) => path.endsWith('/httpfs.duckdb_extension'));
}

const httpfs = findHttpfs();

t.test(
  'DuckDB',
  { skip: lacksS3Program('duckdb') || (httpfs === undefined && 'duckdb-extension-httpfs is not installed') },
  async (t) => {
    await listen('http');
    await pool.ostraka(['bucket', 'create', pool.name, 'duck']);
    const { accessKeyId, secretAccessKey } = s3.credentials;
    const setUp = `SET autoinstall_known_extensions = false; LOAD '${httpfs ?? ''}';
    CREATE SECRET (TYPE s3, KEY_ID '${accessKeyId}', SECRET '${secretAccessKey}', ENDPOINT '${new URL(s3.endpoint).host}',
      URL_STYLE 'path', USE_SSL false);`;
    const query = async (sql: string): Promise<string | undefined> => {
      const script = pool.scratch('query.sql');
      await writeFile(script, `${setUp}\n${sql};\n`);
      return (await client('duckdb')('-unsigned', '-bail', '-csv', '-noheader', '-f', script))
        .trim()
        .split('\n')
        .at(-1);
    };
    const rows = 'SELECT i, i % 4 AS part, md5(i::text) AS text FROM range(400000) AS numbers(i)';
    const summary = 'SELECT count(*), sum(i), bit_xor(hash(text)) FROM';
    const want = await query(`${summary} (${rows})`);
    t.match(want, /^400000,79999800000,\d+$/);
    await query(`COPY (${rows}) TO 's3://duck/table' (FORMAT parquet, PARTITION_BY (part))`);
    t.equal(await query(`${summary} 's3://duck/table/*/*.parquet'`), want);
    t.equal(await query(`${summary} '${pool.at('duck/table')}/*/*.parquet'`), want, 'through the mount');
    await query(`COPY (${rows}) TO '${pool.at('duck/mounted.parquet')}'`);
    t.equal(await query(`${summary} 's3://duck/mounted.parquet'`), want, 'written through the mount');
    await query(`COPY (SELECT 42 AS answer) TO 's3://duck/answer.csv'`);
    t.equal(await readFile(pool.at('duck/answer.csv'), 'utf8'), 'answer\n42\n');
  },
);

t.test('the pool is consistent afterwards', async (t) => {
  await pool.unmount();
  t.equal((await pool.ostraka(['check', pool.name], { mayFail: true })).code, 0);
});
