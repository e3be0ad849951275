/** pgBackRest backs PostgreSQL up to a bucket, archives its WAL there, and restores it. It needs TLS. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmod, mkdir, readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { lacking } from '../../support/place.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';

const AS_POSTGRES = ['--reuid=postgres', '--regid=postgres', '--init-groups'];
const ROWS = 'select count(*), md5(string_agg(id || note, chr(10) order by id)) from notes';
const insert = (from: number, to: number): string =>
  `insert into notes select n, md5(random()::text) from generate_series(${from}, ${to}) n`;

t.test('pgBackRest', { skip: await lacking('pgbackrest', 'openssl'), timeout: 600_000 }, async (t) => {
  const pool = await TestPool.create(t);
  const home = pool.scratch('postgres');
  const data = join(home, 'data');
  const cert = join(home, 'cert');
  const key = pool.scratch('key');
  const config = join(home, 'pgbackrest.conf');
  await mkdir(home, { recursive: true });
  for (const folder of [join(home, '..'), join(home, '../..')]) await chmod(folder, 0o711);
  const subject = ['-subj', '/CN=127.0.0.1', '-addext', 'subjectAltName=IP:127.0.0.1,DNS:127.0.0.1'];
  await run('openssl', ['req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-out', cert, '-keyout', key, ...subject]);
  await pool.ostraka(['s3', 'enable', pool.name, '--listen', '127.0.0.1:0', '--cert', cert, '--key', key]);
  const s3 = S3Pool.around(t, pool, true);
  await s3.start();
  const { accessKeyId, secretAccessKey } = await s3.createKey('backup');
  await pool.ostraka(['bucket', 'create', pool.name, 'database', '--owner', 'backup']);

  const repository = {
    type: 's3',
    path: '/repo',
    'retention-full': 1,
    's3-bucket': 'database',
    's3-region': 'us-east-1',
    's3-uri-style': 'path',
    's3-endpoint': '127.0.0.1',
    'storage-port': new URL(s3.endpoint).port,
    'storage-ca-file': cert,
    's3-key': accessKeyId,
    's3-key-secret': secretAccessKey,
    'storage-upload-chunk-size': '5MiB',
  };
  const general = [
    `lock-path=${home}`,
    `spool-path=${home}`,
    'log-level-file=off',
    'start-fast=y',
    'process-max=4',
    'compress-type=none',
  ];
  const stanza = ['[main]', `pg1-path=${data}`, `pg1-socket-path=${home}`];
  const options = Object.entries(repository).map(([name, value]) => `repo1-${name}=${value}`);
  await writeFile(config, ['[global]', ...general, ...options, ...stanza, ''].join('\n'));
  await run('chown', ['-R', 'postgres:', home]);

  const version = Math.max(...(await readdir('/usr/lib/postgresql')).map(Number));
  const env = {
    PATH: `/usr/lib/postgresql/${version}/bin:/usr/bin:/bin`,
    PGHOST: home,
    PGBACKREST_CONFIG: config,
    PGBACKREST_STANZA: 'main',
  };
  const as = async (...command: string[]): Promise<string> =>
    (await run('setpriv', [...AS_POSTGRES, ...command], { env, cwd: home, limitMs: 300_000 })).stdout;
  const sql = (statement: string): Promise<string> => as('psql', '-AtXc', statement);
  /** Returns the function that stops the server. */
  const start = async (): Promise<() => Promise<unknown>> => {
    const settings = [
      'listen_addresses=',
      `unix_socket_directories=${home}`,
      'archive_mode=on',
      'archive_command=pgbackrest archive-push %p',
    ];
    const command = ['postgres', '-D', data, ...settings.flatMap((setting) => ['-c', setting])];
    const server = spawn('setpriv', [...AS_POSTGRES, ...command], { env, cwd: home, stdio: 'ignore' });
    const exited = once(server, 'exit');
    const stop = (): Promise<unknown> => {
      server.kill('SIGQUIT');
      return exited;
    };
    t.teardown(stop);
    await until(
      'PostgreSQL accepts writes',
      async () => (await sql('select pg_is_in_recovery()').catch(String)) === 'f\n',
      120_000,
      200,
    );
    return stop;
  };

  await as('initdb', '-D', data, '--data-checksums', '--no-sync', '-A', 'trust', '--locale=C');
  const stop = await start();
  await as('pgbackrest', 'stanza-create');
  await sql(`create table notes (id int primary key, note text); ${insert(1, 200_000)}`);
  await as('pgbackrest', 'backup', '--type=full');
  await sql(`delete from notes where id % 7 = 0; ${insert(200_001, 210_000)}`);
  await as('pgbackrest', 'backup', '--type=incr');
  // Only the archive of the WAL has these rows.
  await sql(insert(210_001, 211_000));
  const rows = await sql(ROWS);
  await as('pgbackrest', 'check');
  await stop();
  t.match(JSON.parse(await as('pgbackrest', 'info', '--output=json')), [
    { status: { code: 0 }, backup: [{ type: 'full' }, { type: 'incr' }] },
  ]);

  await rm(data, { recursive: true });
  await as('pgbackrest', 'restore');
  const stopRestored = await start();
  t.match(rows, /^182429\|/);
  t.equal(await sql(ROWS), rows, 'the restored database has every row');

  await as('pgbackrest', 'backup', '--type=full');
  const labels = (await readdir(pool.at('database/repo/backup/main'))).filter((name) => /^\d/.test(name));
  t.equal(labels.length, 1, 'a new full backup expires the older ones');
  t.notMatch(await as('pgbackrest', 'verify', '--output=text', '--verbose'), /status: error/);
  await stopRestored();
});
