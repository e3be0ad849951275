/** Tests `ostraka server`: what survives the loss of its machine, and what must never make a new pool. */
import { mkdir, readdir, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';
import { expandDirectories } from '../../../src/cli/commands/starting/server-pool.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { SECRET, startWebhook } from '../../admin/monitoring/alerts/rig.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { ROOT, signIn, TestServer } from './rig.js';

for (const count of [1, 3]) {
  t.test(`a new machine has everything that was acknowledged on ${count} directories`, async (t) => {
    const server = await TestServer.create(t, { disks: count });
    const hook = await startWebhook(t);
    const { disks } = server.place;
    await server.start([...disks, '--bucket', 'data']);
    t.match(server.stdout, /"msg":"S3 is served at/, 'the log goes to standard output');
    await server.put('kept', 'content');
    const key = await server.json<NewKeyReport>('key', 'create', 'main', 'ann', '--admin');
    await server.json('settings', 'main', 'compression=zstd');
    await server.json('doctor', 'main', '--dismiss', 'backup');
    await server.json('alert', 'add', 'main', '--webhook', hook.url);
    await server.json('s3', 'enable', 'main', '--region', 'moon');
    await server.replaceMachine();
    for (const secret of [SECRET, ROOT.secretAccessKey]) {
      t.equal((await run('grep', ['-rl', secret, ...disks], { mayFail: true })).stdout, '');
    }

    const moved = disks.map((disk) => `${disk}-moved`).reverse();
    for (const [at, disk] of disks.entries()) await rename(disk, moved[at] ?? '');
    await server.start([...moved, '--bucket', 'data']);
    server.region = 'moon';
    t.equal(await server.get('kept', { accessKeyId: key.access_key, secretAccessKey: key.secret_key }), 'content');
    t.match(await server.json('status', 'main'), { health: 'good', s3: { region: 'moon' } });
    t.match(await server.json('settings', 'main'), { compression: /zstd/, 'scrub-interval': '30d' });
    t.match((await server.ostraka(['doctor', 'main'])).stdout, 'dismissed (backup)');
    t.match((await server.ostraka(['audit', 'main'])).stdout, 'key-create');
    await until('the alert has arrived', async () => hook.events().some(({ kind }) => kind === 'unclean-stop'));
    const hasScrubbed = ({ jobs }: StatusReport): boolean =>
      jobs.some(({ kind, state }) => kind === 'scrub' && state === 'done');
    await until('the schedule has scrubbed', async () => hasScrubbed(await server.json('status', 'main')));
    t.equal((await server.ostraka(['server-health'])).code, 0);
    t.equal(await server.stop(), 0);
    t.match(server.stdout, 'everything is durable');
    t.equal((await server.ostraka(['server-health'])).code, 1);
    t.match(await server.json('destroy', 'main', '--confirm', 'main'), { kept: { length: 0 } });
    for (const disk of moved) t.same(await readdir(disk), []);
  });
}

t.test('new credentials replace the old ones, in S3 and in the console', async (t) => {
  const server = await TestServer.create(t, { disks: 1 });
  const words = [...server.place.disks, '--bucket', 'data'];
  const file = join(server.place.root, 'password');
  await server.start(words);
  await server.put('kept', 'content');
  t.match(await signIn(server.console, ROOT.accessKeyId, ROOT.secretAccessKey), { role: 'operator' });
  t.match(await signIn(server.console, ROOT.accessKeyId, 'another password'), { role: 401 });
  await writeFile(file, 'another password\n');
  t.match(await server.ostraka(['console', 'password', 'main', '--password-file', file]), {
    code: 2,
    stderr: /root user/,
  });
  await server.stop();

  await server.start(words, {
    OSTRAKA_ROOT_USER: '',
    OSTRAKA_ROOT_PASSWORD: '',
    MINIO_ROOT_USER: 'boss',
    MINIO_ROOT_PASSWORD_FILE: file,
  });
  t.equal(await server.get('kept', { accessKeyId: 'boss', secretAccessKey: 'another password' }), 'content');
  await t.rejects(server.get('kept'), { name: 'InvalidAccessKeyId' });
  t.match(await signIn(server.console, 'boss', 'another password'), { role: 'operator' });
  t.match(await signIn(server.console, ROOT.accessKeyId, ROOT.secretAccessKey), { role: 401 });
});

t.test('an empty directory is a missing disk, and never causes a new pool', async (t) => {
  const server = await TestServer.create(t, { disks: 3 });
  const { disks } = server.place;
  const forget = async (disk = ''): Promise<void> => rename(disk, `${disk}-away`).then(() => mkdir(disk));
  await server.start([...disks, '--bucket', 'data']);
  await server.put('kept', 'x'.repeat(100_000));
  await server.replaceMachine();
  await forget(disks[0]);
  await server.start();
  t.match(server.stdout, 'Pool "main" is degraded');
  t.equal((await server.get('kept'))?.length, 100_000);
  await server.stop();
  await forget(disks[1]);
  t.match(await server.ostraka(['server', ...disks]), { code: 5, stderr: /2 of its disks were not given/ });
  await forget(disks[2]);
  t.match(await server.ostraka(['server', ...disks]), { code: 5, stderr: /No pool was created/ });
  await server.replaceMachine();
  for (const disk of disks) t.same(await readdir(disk), []);
});

t.test('bad input changes nothing', async (t) => {
  const server = await TestServer.create(t, { disks: 2 });
  const [disk = '', minio = ''] = server.place.disks;
  await mkdir(join(minio, '.minio.sys'));
  for (const [words, env, code, stderr] of [
    [[disk], { OSTRAKA_ROOT_PASSWORD: '' }, 2, /no default credentials/],
    [[disk], { OSTRAKA_ROOT_PASSWORD: 'short' }, 2, /8 to 256 bytes/],
    [[disk], { OSTRAKA_ROOT_PASSWORD_FILE: '/dev/null' }, 2, /both/],
    [[disk, '--bucket', 'Not_One'], {}, 2, /bucket/],
    [[disk, minio], {}, 4, /MinIO[^]*ostraka migrate/],
    [[disk, '/no-such-volume'], { container: 'oci' }, 5, /no volume/],
    [[disk, join(disk, '..', 'new'), '--code', '4+2'], {}, 2, /needs 6 disks/],
  ] as const) {
    t.match(await server.ostraka(['server', ...words], env), { code, stderr });
  }
  t.same(await readdir(disk), []);
  t.notOk((await readdir(join(disk, '..'))).includes('new'));
});

t.test('ranges and lists of directories', async (t) => {
  t.same(expandDirectories(['/d{1...2}/{a,b}', '/e{09..10}']), ['/d1/a', '/d1/b', '/d2/a', '/d2/b', '/e09', '/e10']);
  for (const word of ['/d{2...1}', '/d{1...9999999999}', '/{1...99}{1...99}', 'http://h{1...4}/d', '']) {
    t.throws(() => expandDirectories([word]), { code: 'EINVAL' });
  }
});
