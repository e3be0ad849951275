/**
 * Migrates a real MinIO that `mc` has filled, kills the command and the daemon on the way, and compares the two
 * servers.
 */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdir, readFile, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import * as s3 from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import { Peer } from '../../bench/s3/servers.js';
import { FaultyProxy, historiesOf, keysIn, migrate, settingsOf } from '../../copies/migration/support.js';
import { mainProgram, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool, type Credentials } from '../../support/s3-pool.js';
import { lacksS3Program, s3Program } from '../../support/s3-programs.js';

const ODD_KEYS = [
  'a b+c',
  '100%',
  'ü/日本語/🙂',
  'q?x=1&y#z',
  "it's <b>",
  'tab\there',
  `${'long'.repeat(60)}/x`,
  '.s3-keys/x',
  'a-b',
  'a/b',
  'a.b',
];
const BUCKETS = ['history', 'locked', 'many', 'plain'];
/** More than one page of a listing. */
const MANY = 1100;
/** The listings with their ETags are enough for most of those. */
const UNREAD = /^\d\d+[1-9]\.txt$/;

class Move {
  readonly client: s3.S3Client;
  readonly endpoint: string;

  constructor(
    readonly minio: Peer,
    readonly target: S3Pool,
  ) {
    this.endpoint = `http://127.0.0.1:${minio.port}`;
    this.client = this.oldClient(minio.credentials);
  }

  oldClient(credentials: Credentials): s3.S3Client {
    // MinIO drops the connection after it has refused a request.
    return this.target.clientFor(credentials, {
      endpoint: this.endpoint,
      requestHandler: { httpAgent: { keepAlive: false } },
    });
  }

  /** The aliases `old` and `new` stand for the two servers. */
  async mc(...args: readonly string[]): Promise<string> {
    const url = (endpoint: string, keys: Credentials): string =>
      endpoint.replace('//', `//${keys.accessKeyId}:${keys.secretAccessKey}@`);
    const { root } = this.minio.place;
    const hosts = {
      MC_HOST_old: url(this.endpoint, this.minio.credentials),
      MC_HOST_new: url(this.target.endpoint, this.target.credentials),
    };
    return (
      await run(s3Program('mc'), args, {
        cwd: root,
        env: { HOME: root, MC_UPDATE: 'off', MC_DISABLE_PAGER: '1', ...hosts },
      })
    ).stdout;
  }

  async file(name: string, content: string | Buffer): Promise<string> {
    const path = join(this.minio.place.root, 'files', name);
    await mkdir(dirname(path), { recursive: true });
    await writeFile(path, content);
    return path;
  }

  async put(name: string, content: string | Buffer, ...options: readonly string[]): Promise<void> {
    await this.mc('cp', ...options, await this.file('upload.txt', content), `old/${name}`);
  }

  /** Returns the versions in the order in which `mc` shows them, without their ids. */
  async listing(alias: string, bucket: string): Promise<string[]> {
    const lines = (await this.mc('ls', '--recursive', '--versions', '--json', `${alias}/${bucket}`)).trim().split('\n');
    const fields = ['key', 'versionOrdinal', 'isDeleteMarker', 'lastModified', 'etag', 'size'];
    return lines.map((line) => JSON.stringify(JSON.parse(line), fields)).sort();
  }

  async agree(t: Test): Promise<void> {
    for (const bucket of BUCKETS) {
      // As on AWS, a bucket without versioning lists whole seconds.
      const rounded = (value: unknown): unknown =>
        bucket === 'plain'
          ? JSON.parse(
              JSON.stringify(value)
                .replace(/\.\d+Z/g, 'Z')
                .replace(/("at":\d+)\d{3}/g, '$1'),
            )
          : value;
      t.strictSame(
        rounded(await this.listing('new', bucket)),
        rounded(await this.listing('old', bucket)),
        `the listing of ${bucket}`,
      );
      const [here, there] = await Promise.all(
        [this.target.client, this.client].map((client) => historiesOf(client, bucket, UNREAD, 1000)),
      );
      t.strictSame(rounded(here), rounded(there), `the contents of ${bucket}`);
      const [ours, theirs] = await Promise.all(
        [this.target.client, this.client].map((client) => settingsOf(client, bucket)),
      );
      // MinIO lists the actions of a policy in random order, and its policies get a dialect here.
      const same = (name: string, value: unknown): unknown => {
        if (name === 'Dialect') return undefined;
        return name === 'Action' && Array.isArray(value) ? value.toSorted() : value;
      };
      const sorted = (settings: unknown): unknown => JSON.parse(JSON.stringify(settings, same));
      t.strictSame(sorted(ours), sorted(theirs), `the settings of ${bucket}`);
    }
  }
}

async function fill(move: Move): Promise<void> {
  const mc = move.mc.bind(move);
  await mc('mb', 'old/plain', 'old/history', 'old/many');
  for (const key of ODD_KEYS) await move.put(`plain/${key}`, key);
  await mc('mb', 'old/plain/folder/');
  await move.put('plain/empty', '');
  await move.put('plain/described', 'x', '--attr', 'Colour=red;Cache-Control=max-age=5', '--tags', 'a=b c&d=');
  await move.put('plain/parts', randomBytes(35_000_000), '--checksum', 'crc32c');
  await move.put('plain/sse-s3', randomBytes(17_000_000), '--enc-s3', 'old/plain');
  await move.put('plain/sse-kms', 'secret', '--enc-kms', 'old/plain=test');
  await mc('anonymous', 'set', 'download', 'old/plain/a');
  await mc('tag', 'set', 'old/plain', 'team=blue');
  await mc('quota', 'set', 'old/plain', '--size', '1GiB');

  await move.put('history/file', 'before versioning');
  await mc('version', 'enable', 'old/history');
  for (const content of ['one', 'one', randomBytes(20_000_000), 'four']) await move.put('history/file', content);
  await mc('rm', 'old/history/file');
  await move.put('history/file', 'after a marker');
  await move.put('history/gone', 'x');
  await mc('rm', 'old/history/gone');
  await mc('version', 'suspend', 'old/history');
  await move.put('history/gone', 'a null version');
  await mc(
    'ilm',
    'rule',
    'add',
    'old/history',
    '--prefix',
    'tmp/',
    '--expire-days',
    '30',
    '--noncurrent-expire-days',
    '7',
  );

  await mc('mb', '--with-lock', 'old/locked');
  await move.put('locked/free', 'from before the default retention');
  await mc('retention', 'set', '--default', 'governance', '2d', 'old/locked');
  for (const key of ['by-default', 'strict', 'held', 'held']) await move.put(`locked/${key}`, key);
  await mc('retention', 'set', '--bypass', 'compliance', '3d', 'old/locked/strict');
  await mc('legalhold', 'set', 'old/locked/held');
  await mc('rm', 'old/locked/by-default');

  await mc('version', 'enable', 'old/many');
  let folder = '';
  for (let i = 0; i < MANY / 2; i++) folder = dirname(await move.file(`many/${i}.txt`, `file ${i}`));
  for (let round = 0; round < 2; round++) await mc('cp', '--recursive', `${folder}/`, 'old/many/');
  await move.put('many/0.txt', 'this makes a page end inside a key');
}

const USERS = ['reader', 'writer', 'prefixed', 'nobody'];
const keysOf = (user: string): Credentials => ({ accessKeyId: user, secretAccessKey: `secret-of-${user}` });

async function addUsers(move: Move): Promise<void> {
  for (const user of USERS) await move.mc('admin', 'user', 'add', 'old', user, keysOf(user).secretAccessKey);
  const Statement = [
    { Effect: 'Allow', Action: ['s3:GetObject', 's3:PutObject'], Resource: ['arn:aws:s3:::rights/mine/*'] },
    { Effect: 'Allow', Action: ['s3:ListBucket'], Resource: ['arn:aws:s3:::history'] },
  ];
  await move.mc(
    'admin',
    'policy',
    'create',
    'old',
    'mine',
    await move.file('mine.json', JSON.stringify({ Version: '2012-10-17', Statement })),
  );
  for (const [user, policy] of Object.entries({ reader: 'readonly', writer: 'readwrite', prefixed: 'mine' })) {
    await move.mc('admin', 'policy', 'attach', 'old', policy, '--user', user);
  }
  await move.mc('mb', 'old/rights');
  for (const key of ['mine/a', 'public/a', 'public/hidden']) await move.put(`rights/${key}`, key);
  const everyone = (Effect: string, key: string): object => ({
    Effect,
    Principal: '*',
    Action: 's3:GetObject',
    Resource: `arn:aws:s3:::rights/${key}`,
  });
  const policy = {
    Version: '2012-10-17',
    Statement: [everyone('Allow', 'public/*'), everyone('Deny', 'public/hidden')],
  };
  await move.mc('anonymous', 'set-json', await move.file('public.json', JSON.stringify(policy)), 'old/rights');
}

async function rightsOf(client: s3.S3Client): Promise<Record<string, boolean>> {
  const Bucket = 'rights';
  const get = (Key: string) => async () =>
    (await client.send(new s3.GetObjectCommand({ Bucket, Key }))).Body?.transformToString();
  const attempts = {
    getMine: get('mine/a'),
    getHidden: get('public/hidden'),
    putMine: () => client.send(new s3.PutObjectCommand({ Bucket, Key: 'mine/new', Body: 'x' })),
    putOther: () => client.send(new s3.PutObjectCommand({ Bucket, Key: 'other', Body: 'x' })),
    remove: () => client.send(new s3.DeleteObjectCommand({ Bucket, Key: 'other' })),
    list: () => client.send(new s3.ListObjectsV2Command({ Bucket })),
    listHistory: () => client.send(new s3.ListObjectVersionsCommand({ Bucket: 'history' })),
    readPolicy: () => client.send(new s3.GetBucketPolicyCommand({ Bucket })),
  };
  const rights: Record<string, boolean> = {};
  for (const [name, attempt] of Object.entries<() => Promise<unknown>>(attempts)) {
    rights[name] = await attempt().then(
      () => true,
      (error: unknown) => ((error as Error).name === 'AccessDenied' ? false : Promise.reject(error as Error)),
    );
  }
  return rights;
}

/** Starts the command, and returns once the proxy holds back the `count`th answer that matches. */
async function startUntil(
  move: Move,
  proxy: FaultyProxy,
  pattern: RegExp,
  count: number,
): Promise<ReturnType<typeof spawn>> {
  const { pool } = move.target;
  let left = count;
  proxy.fault = ({ method, url = '' }) => {
    if (method !== 'GET' || !pattern.test(url)) return undefined;
    left--;
    return left === 0 ? 'hold' : undefined;
  };
  const env = { ...keysIn(pool, move.minio.credentials), NODE_OPTIONS: '' };
  const command = spawn(process.execPath, [mainProgram, 'migrate', pool.name, '--from', proxy.endpoint, '--watch'], {
    env,
    stdio: 'ignore',
  });
  await until('the proxy holds an answer', async () => left <= 0, 200_000);
  return command;
}

await t.test(
  'a MinIO moves in',
  { skip: lacksS3Program('minio') || lacksS3Program('mc'), timeout: 900_000 },
  async (t) => {
    const minio = await Peer.create(t);
    const target = await S3Pool.create(t);
    const { pool } = target;
    await minio.spawnMinio(join(minio.place.root, 'disk0'), {
      MINIO_KMS_SECRET_KEY: `test:${randomBytes(32).toString('base64')}`,
    });
    const move = new Move(minio, target);
    await until('MinIO answers', async () => (await move.mc('ls', 'old')) === '', 120_000);
    await fill(move);
    await addUsers(move);
    const proxy = await FaultyProxy.before(t, move.endpoint);
    proxy.headers = { server: 'nginx' };
    const again = (...more: string[]) => migrate(pool, proxy.endpoint, minio.credentials, ...more);

    const planned = await again('--dry-run');
    t.match(planned, { code: 0, buckets: { many: { copied_versions: MANY + 1 } } });
    t.equal(await move.mc('ls', 'new'), '', 'a dry run creates no bucket');

    for (const [pattern, count] of [
      [/^\/history\/file\?partNumber=2/, 1],
      [/^\/many\/\d+\.txt/, 300],
    ] as const) {
      const command = await startUntil(move, proxy, pattern, count);
      command.kill('SIGKILL');
      await Promise.all([once(command, 'exit'), pool.kill9()]);
      await target.start();
      t.match(await pool.ostraka(['migrate', pool.name], { mayFail: true }), {
        code: 1,
        stdout: /interrupted[^]*Run the command again/,
      });
    }
    proxy.fault = () => undefined;
    const last = await again();
    t.match(last, { code: 0, problems: { length: 0 } });
    t.ok(
      last.copied > 0 && last.copied < planned.copied,
      `the last run has copied ${last.copied} of ${planned.copied} versions`,
    );
    await move.agree(t);
    t.match((await pool.ostraka(['quota', 'list', pool.name])).stdout, /plain .* 1\.0 GiB/);
    const { LastModified } = await move.client.send(new s3.HeadObjectCommand({ Bucket: 'history', Key: 'file' }));
    t.equal(await readFile(pool.at('history', 'file'), 'utf8'), 'after a marker');
    t.equal(
      Math.floor((await stat(pool.at('history', 'file'))).mtimeMs / 1000) * 1000,
      LastModified?.getTime(),
      'the mount shows the time',
    );
    const { Versions = [] } = await target.client.send(
      new s3.ListObjectVersionsCommand({ Bucket: 'locked', Prefix: 'strict' }),
    );
    const removal = {
      Bucket: 'locked',
      Key: 'strict',
      VersionId: Versions[0]?.VersionId,
      BypassGovernanceRetention: true,
    };
    await t.rejects(target.client.send(new s3.DeleteObjectCommand(removal)), { name: 'AccessDenied' });

    proxy.requests.length = 0;
    t.match(await again(), { code: 0, copied: 0 });
    t.ok(proxy.requests.length < 200, `a run without a difference makes ${proxy.requests.length} requests`);

    await move.put('history/file', 'the last word');
    await move.put('plain/a-b', 'replaced', '--enc-kms', 'old/plain=test');
    await move.mc('rm', 'old/plain/100%');
    await move.mc('tag', 'set', 'old/locked/held', 'case=closed');
    await move.mc('legalhold', 'clear', 'old/locked/held');
    await move.mc('retention', 'set', 'compliance', '5d', 'old/locked/strict');
    await move.mc('retention', 'clear', '--default', 'old/locked');
    t.match(await again('--delete'), {
      code: 0,
      copied: 2,
      buckets: { plain: { removed_versions: 1, unverified_versions: 1 }, locked: { updated_versions: 2 } },
    });
    await move.agree(t);

    t.match(await move.mc('anonymous', 'list', 'new/plain'), /plain\/a.*readonly/);
    // `mc cp` would take `a` for a folder.
    const putPlain = (Key: string, Body: string) =>
      move.client.send(new s3.PutObjectCommand({ Bucket: 'plain', Key, Body }));
    await putPlain('a', 'MinIO no longer lists a/b');
    t.match(await again('--delete', '--bucket', 'plain'), {
      code: 0,
      copied: 1,
      buckets: { plain: { removed_versions: 0 } },
    });
    await putPlain('a/b', 'changed while it is hidden');
    t.match(await again('--delete', '--bucket', 'plain'), {
      code: 10,
      problems: [/^plain\/a\/b: .*no longer lists it/],
    });
    t.match(
      (await pool.ostraka(['migrate', pool.name], { mayFail: true })).stdout,
      /MinIO does not list a key such as a\/b/,
    );
    const guide = await readFile(new URL('../../../../docs/guides/minio.md', import.meta.url), 'utf8');
    const search = (/^find [^`]+/m.exec(guide)?.[0] ?? 'false').replace('/mnt/disk*', 'disk*');
    t.equal(
      (await run('sh', ['-c', search], { cwd: minio.place.root })).stdout,
      'plain/a/b\n',
      "the guide's search finds the hidden key",
    );
    await move.mc('cp', 'old/plain/a/b', 'new/plain/a/b');
    t.equal(await move.mc('cat', 'new/plain/a/b'), 'changed while it is hidden');

    await move.mc('admin', 'cluster', 'iam', 'export', 'old');
    await pool.ostraka(['user', 'import', pool.name, join(minio.place.root, 'old-iam-info.zip')]);
    for (const user of USERS) {
      t.strictSame(
        await rightsOf(target.clientFor(keysOf(user))),
        await rightsOf(move.oldClient(keysOf(user))),
        `the rights of ${user}`,
      );
    }
    for (const [key, status] of Object.entries({ 'public/a': 200, 'public/hidden': 403, 'mine/a': 403 })) {
      for (const endpoint of [move.endpoint, target.endpoint]) {
        t.equal((await fetch(`${endpoint}/rights/${key}`)).status, status, key);
      }
    }

    await pool.ostraka(['check', pool.name]);
    await pool.unmount();
    const found = await run('grep', ['-rlF', minio.credentials.secretAccessKey, pool.root], { mayFail: true });
    t.equal(found.stdout, '', "no file of the pool has the source's secret");
    t.match(
      await readFile(join(pool.root, 'state', `${pool.name}.log`), 'utf8'),
      /the migration of a bucket has ended/,
    );
  },
);
