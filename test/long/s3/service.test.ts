/** Tests `s3`, `key`, `bucket` and `serve` with real daemons and the AWS SDK. */
import { once } from 'node:events';
import { chown, mkdir, open, readdir, readFile, stat, symlink, writeFile } from 'node:fs/promises';
import { createServer, type AddressInfo } from 'node:net';
import { GetObjectCommand, PutObjectCommand, type S3Client } from '@aws-sdk/client-s3';
import t from 'tap';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { mainProgram, TestPool, until, type Teardown } from '../../support/pool.js';
import { run, type RunResult } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import type { KeyReport, NewKeyReport } from '../../../src/admin/accounts/reports.js';

const put = (client: S3Client, Bucket: string, Key: string, Body: string): Promise<unknown> =>
  client.send(new PutObjectCommand({ Bucket, Key, Body }));
const get = async (client: S3Client, Bucket: string, Key: string): Promise<string | undefined> =>
  (await client.send(new GetObjectCommand({ Bucket, Key }))).Body?.transformToString();
const refused = (pool: TestPool, ...args: readonly string[]): Promise<RunResult> =>
  pool.ostraka(args, { mayFail: true });

/** Holds a free port of the loopback address until `release` is called. */
async function takePort(t: Teardown): Promise<{ listen: string; release: () => void }> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const release = (): void => void server.close();
  t.teardown(release);
  return { listen: `127.0.0.1:${(server.address() as AddressInfo).port}`, release };
}

t.test('a mounted pool', async (t) => {
  const s3 = await S3Pool.create(t);
  const { pool, client } = s3;
  const { name } = pool;
  const alice = await s3.createKey('alice', '--uid', '1234', '--gid', '1235');
  await mkdir(pool.at('shared/für alle'), { recursive: true });
  await writeFile(pool.at('shared/für alle/old'), 'from the mount');
  await pool.ostraka(['bucket', 'create', name, 'shared', '--path', pool.at('shared/für alle'), '--owner', 'alice']);
  await pool.ostraka(['bucket', 'create', name, 'admins']);

  t.equal(await get(s3.clientFor(alice), 'shared', 'old'), 'from the mount');
  await put(s3.clientFor(alice), 'shared', 'new', 'from S3');
  t.match(await stat(pool.at('shared/für alle/new')), { uid: 1234, gid: 1235, size: 7 });
  await t.rejects(put(s3.clientFor(alice), 'admins', 'a', 'a'), { name: 'AccessDenied' });
  await put(client, 'admins', 'a', 'a');
  t.match(await stat(pool.at('admins/a')), { uid: 65_534, gid: 65_534 }, 'by default, files do not belong to root');

  const listing = (await pool.ostraka(['key', 'list', name, '--json'])).stdout;
  t.match(JSON.parse(listing) as KeyReport[], [
    { user: 'admin', admin: true },
    { user: 'alice', admin: false, access_key: alice.accessKeyId },
  ]);
  t.notOk(
    [listing, ...(await pool.daemonLog())].some((text) => text.includes(alice.secretAccessKey)),
    'no secret is listed or logged',
  );
  await pool.ostraka(['key', 'delete', name, alice.accessKeyId]);
  await t.rejects(get(s3.clientFor(alice), 'shared', 'old'), { name: 'InvalidAccessKeyId' });

  const { listen } = await takePort(t);
  t.match(await refused(pool, 's3', 'enable', name, '--listen', listen), { code: 1, stderr: /in use/ });
  t.match((await s3.status()).s3, { endpoint: s3.endpoint, listen: '127.0.0.1:0' }, 'a failure changes nothing');
  const file = await open(pool.at('busy'), 'w');
  t.equal((await refused(pool, 'unmount', name)).code, 4);
  t.equal(await get(client, 'admins', 'a'), 'a', 'a refused unmount keeps serving');
  await pool.ostraka(['restart', name]);
  await file.close();
  await s3.findEndpoint();
  t.equal(await get(client, 'admins', 'a'), 'a', 'after a restart');
  t.match(await refused(pool, 'serve', name), { code: 4, stderr: /already mounted/ });

  await pool.ostraka(['s3', 'disable', name]);
  t.equal((await s3.status()).s3, null);
  await pool.unmount();
});

t.test('a served pool', async (t) => {
  const s3 = await S3Pool.create(t, { mounted: false });
  const { pool, client } = s3;
  await pool.ostraka(['bucket', 'create', pool.name, 'data']);
  await put(client, 'data', 'key', 'value');
  t.match(await s3.status(), { state: 'served', health: 'good', mountpoint: null, work: null });
  t.match(await refused(pool, 'mount', pool.name, pool.mountpoint), {
    code: 4,
    stderr: /already served.*\n.*ostraka stop/,
  });
  await pool.killPid(await pool.pid());
  await until('the next daemon serves', async () => (await s3.findEndpoint()) !== '', 60_000);
  t.equal(await get(client, 'data', 'key'), 'value', 'after a crash');
  await pool.ostraka(['restart', pool.name]);
  await s3.findEndpoint();
  t.equal(await get(client, 'data', 'key'), 'value', 'after a restart');
  t.match(await pool.json(['stop', pool.name]), { durable: true, mountpoint: null });
  t.match(await s3.status(), { state: 'unmounted', s3: { endpoint: null } });
});

t.test('a port that is taken at the start', async (t) => {
  const pool = await TestPool.create(t);
  const status = async (): Promise<StatusReport> => (await pool.json(['status', pool.name])) as StatusReport;
  const { listen, release } = await takePort(t);
  await pool.ostraka(['s3', 'enable', pool.name, '--listen', listen]);
  await t.resolves(pool.ostraka(['key', 'create', pool.name, 'alice']), 'the daemon of a command does not listen');
  t.match(await refused(pool, 'serve', pool.name), { code: 1, stderr: /in use/ });
  t.match((await pool.mount()).stderr, /S3 is not served/);
  await writeFile(pool.at('file'), 'the mount works');
  t.match(await status(), { health: 'degraded', problems: [{ code: 's3' }], s3: { endpoint: null, error: /in use/ } });
  release();
  await until('the daemon has tried again', async () => (await status()).health === 'good', 120_000);
  t.equal((await status()).s3?.endpoint, `http://${listen}`);
  t.match(await pool.json(['s3', 'enable', pool.name, '--listen', listen, '--region', 'eu']), {
    endpoint: `http://${listen}`,
    region: 'eu',
  });
  const notPem = pool.at('file');
  t.match(await refused(pool, 's3', 'enable', pool.name, '--listen', listen, '--cert', notPem, '--key', notPem), {
    code: 2,
  });
  t.match((await status()).s3, { endpoint: `http://${listen}`, region: 'eu' });
  await pool.ostraka(['s3', 'disable', pool.name]);
  const again = createServer().listen(Number(listen.split(':')[1]), '127.0.0.1');
  await t.resolves(once(again, 'listening'), 'disable frees the port');
  again.close();
  await pool.unmount();
});

t.test('keys and buckets of a closed pool', async (t) => {
  const pool = await TestPool.create(t);
  const { name } = pool;
  await pool.mount();
  for (const directory of ['a/b', 'c']) await mkdir(pool.at(directory), { recursive: true });
  await symlink('c', pool.at('link'));
  await writeFile(pool.at('c/file'), 'kept');
  await pool.unmount();
  await pool.ostraka(['key', 'create', name, 'bob', '--admin', '--uid', '7']);
  t.match(await pool.json(['key', 'create', name, 'bob', '--gid', '8']), {
    admin: true,
    uid: 7,
    gid: 8,
    secret_key: /^\w{40}$/,
  });
  t.match(await pool.json(['key', 'create', name, 'bob', '--no-admin']), { admin: false, uid: 7, gid: 8 });
  t.match(await pool.json(['bucket', 'create', name, 'one', '--path', '/a/b', '--uid', '9']), {
    path: '/a/b',
    uid: 9,
    published: true,
  });
  t.match(await pool.json(['bucket', 'create', name, 'two', '--path', pool.at('c')]), { path: '/c' });
  const faults: [number, ...string[]][] = [
    [2, 'Upper'],
    [4, 'one'],
    [2, 'nested', '--path', 'a'],
    [2, 'empty', '--path', ''],
    [2, 'here', '--path', '.'],
    [3, 'absent', '--path', '/absent'],
    [3, 'link', '--path', '/link'],
    [3, 'unowned', '--owner', 'carol'],
    [2, 'negative', '--uid', '-1'],
  ];
  for (const [code, ...args] of faults) {
    t.equal((await refused(pool, 'bucket', 'create', name, ...args)).code, code, args.join(' '));
  }
  t.match(await pool.json(['bucket', 'delete', name, 'two']), { files_kept: true });
  await pool.ostraka(['bucket', 'create', name, 'made']);
  await pool.mount();
  t.equal(await readFile(pool.at('c/file'), 'utf8'), 'kept');
  await writeFile(pool.at('made/file'), 'kept');
  t.match(await refused(pool, 'bucket', 'delete', name, 'made'), { code: 4, stderr: /--keep-files/ });
  await pool.ostraka(['bucket', 'delete', name, 'made', '--keep-files']);
  t.same(await readdir(pool.at('made')), ['file']);
  t.match(JSON.parse((await pool.ostraka(['bucket', 'list', name, '--json'])).stdout), {
    length: 1,
    0: { bucket: 'one', owner: null },
  });
  await pool.unmount();
});

t.test('serve needs neither root nor FUSE', async (t) => {
  const uid = 4038;
  const s3 = S3Pool.around(t, await TestPool.create(t, { raw: true }), false);
  const { pool } = s3;
  for (const path of [pool.root, ...pool.disks]) await chown(path, uid, uid);
  // Without new privileges, fusermount3 cannot mount for the user either.
  const drop = [`--reuid=${uid}`, `--regid=${uid}`, '--clear-groups', '--no-new-privs'];
  const options = { env: { ...pool.env, HOME: pool.root, NODE_OPTIONS: '' }, cwd: pool.root };
  const asUser = (...args: readonly string[]): Promise<RunResult> =>
    run('setpriv', [...drop, process.execPath, mainProgram, ...args], options);
  await asUser('init', pool.name, '--disk', ...pool.disks);
  await asUser('s3', 'enable', pool.name, '--listen', '0');
  s3.endpoint = (JSON.parse((await asUser('serve', pool.name, '--json')).stdout) as { endpoint: string }).endpoint;
  const { stdout: files } = await run('setpriv', [...drop, 'ls', '-l', `/proc/${await pool.pid()}/fd`], {
    mayFail: true,
  });
  t.match(files, /ostraka\.lock/);
  t.notMatch(files, '/dev/fuse');
  const key = JSON.parse((await asUser('key', 'create', pool.name, 'me', '--json')).stdout) as NewKeyReport;
  t.equal(key.uid, uid);
  await asUser('bucket', 'create', pool.name, 'mine', '--owner', 'me');
  const client = s3.clientFor({ accessKeyId: key.access_key, secretAccessKey: key.secret_key });
  await put(client, 'mine', 'key', 'value');
  t.equal(await get(client, 'mine', 'key'), 'value');
  t.match(await asUser('destroy', pool.name, '--confirm', pool.name).catch(String), /already served/);
  await asUser('sync', pool.name);
  t.match((await asUser('stop', pool.name)).stdout, /stopped/);
});
