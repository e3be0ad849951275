/**
 * Takes `ostraka server` through a full pool, the failure of the disk with its state, the loss of a majority, and early
 * signals.
 */
import { DeleteObjectCommand } from '@aws-sdk/client-s3';
import { randomBytes } from 'node:crypto';
import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { RESERVE_FILE } from '../../../src/data/disk/device/reserve-file.js';
import { signIn, ROOT, TestServer } from '../../e2e/starting/rig.js';
import { startWebhook } from '../../admin/monitoring/alerts/rig.js';
import { lacking } from '../../support/place.js';
import { exists, until } from '../../support/pool.js';
import { run } from '../../support/run.js';

const MiB = 1024 ** 2;
const skip = await lacking('xfs_io');

t.test('a full pool starts on a new machine, and can be emptied', { skip }, async (t) => {
  const server = await TestServer.create(t, { disks: 3, loopBytes: 192 * MiB });
  await server.start([...server.place.disks, '--bucket', 'data']);
  let count = 0;
  for (const bytes of [8 * MiB, 64 * 1024]) {
    await t.rejects(async () => {
      while (count < 5000) {
        const key = `k${count}`;
        count++;
        await server.put(key, randomBytes(bytes));
      }
    }, /space|full/i);
  }
  await server.replaceMachine();
  await server.start();
  t.ok(await server.get('k0'));
  t.match(await signIn(server.console, ROOT.accessKeyId, ROOT.secretAccessKey), { role: 'operator' });
  for (let at = 0; at < 8; at++) {
    await server.s3((client) => client.send(new DeleteObjectCommand({ Bucket: 'data', Key: `k${at}` })));
  }
  await until('there is room', () => server.put('new', randomBytes(MiB)).then(Boolean, () => false), 120_000);
  t.equal(await server.stop(), 0);
});

t.test('a volume that another program has filled serves reads after a start', { skip }, async (t) => {
  const server = await TestServer.create(t, { disks: 1, loopBytes: 192 * MiB });
  const [volume = ''] = server.place.disks;
  const config = join(server.place.root, 'ostraka.yaml');
  const words = [join(volume, 's3'), '--config', config];
  await writeFile(config, 'buckets: { data: { versioning: true } }');
  await server.start(words);
  await server.put('kept', 'content');
  await until('the reserve has been made', () => exists(join(volume, 's3', RESERVE_FILE)), 120_000);
  await server.replaceMachine();
  // A running server would have given up its reserve, and a new container builds its working replica again.
  for (const name of [RESERVE_FILE, 'ostraka.state']) await rm(join(volume, 's3', name), { recursive: true });
  await run('dd', ['if=/dev/zero', `of=${volume}/other`, 'bs=4k'], { mayFail: true });
  await server.start(words);
  t.equal(await server.get('kept'), 'content');
  t.match(server.stdout, 'kept in shared memory');
  await rm(join(volume, 'other'));
  await until('there is room', () => server.put('new', 'x').then(Boolean, () => false), 120_000);
});

for (const fileSystem of ['xfs', 'ext4'] as const) {
  t.test(`the server outlives the ${fileSystem} disk that holds its state`, { skip }, async (t) => {
    const server = await TestServer.create(t, { disks: 3, loopBytes: 512 * MiB, fileSystem });
    const { disks, mountpoint, root } = server.place;
    await server.start([...disks, '--bucket', 'data', '--mount', mountpoint]);
    await server.put('before', 'old');
    await run('xfs_io', ['-x', '-F', '-c', 'shutdown', disks[0] ?? '']);
    const stateFolder = async (): Promise<string> =>
      (JSON.parse(await readFile(join(root, 'config/main.json'), 'utf8')) as { server: { stateFolder: string } }).server
        .stateFolder;
    let count = 0;
    const hasMoved = async (): Promise<boolean> => {
      await server.put(`k${count}`, 'x').catch(String);
      count++;
      return (await stateFolder()) === `${disks[1]}/ostraka.state`;
    };
    await until('the state has moved', hasMoved, 120_000);
    const endpoint = async () =>
      (await server.json<StatusReport>('status', 'main').catch(() => undefined))?.s3?.endpoint ?? '';
    await until('S3 is back', async () => (server.endpoint = await endpoint()) !== '', 120_000);
    await server.put('after', 'new');
    t.same([await server.get('before'), await readFile(join(mountpoint, 'data/after'), 'utf8')], ['old', 'new']);
    t.match(await server.json('status', 'main'), {
      health: 'degraded',
      problems: { length: 2, 1: { code: 'disk-offline' } },
    });
    t.equal(await server.stop(), 0);
  });
}

t.test('one of two directories is served read-only, and recovered as the guide says', async (t) => {
  const server = await TestServer.create(t, { disks: 2 });
  const [lost = '', kept = ''] = server.place.disks;
  await server.start([lost, kept, '--bucket', 'data']);
  await server.json('alert', 'add', 'main', '--webhook', (await startWebhook(t)).url);
  await server.put('kept', 'x'.repeat(100_000));
  await server.ostraka(['scrub', 'main', '--watch']);
  t.match(
    await server.json('status', 'main'),
    { disks: { length: 2 }, voters: { length: 2 } },
    'no disk gets a second vote',
  );
  await server.replaceMachine();
  await rename(lost, `${lost}-away`).then(() => mkdir(lost));
  t.match(await server.ostraka(['server', lost, kept], { OSTRAKA_ROOT_PASSWORD: 'another password' }), {
    stderr: /previous credentials/,
  });
  await server.start([lost, kept, '--bucket', 'data']);
  t.equal((await server.get('kept'))?.length, 100_000);
  await t.rejects(server.put('new', 'x'));
  t.match(await server.ostraka(['s3', 'set', 'main', '--region', 'moon']), { stderr: /nothing was changed/ });
  t.match(await server.json('status', 'main'), { s3: { endpoint: server.endpoint, region: 'us-east-1' } });
  await server.replaceMachine();

  for (const words of [
    ['import', '--disk', kept],
    ['recover', 'main', '--yes'],
  ]) {
    t.match(await server.ostraka(words), { code: 0 });
  }
  await server.start(undefined, { OSTRAKA_ROOT_USER: 'boss', container: 'oci' });
  await t.rejects(server.get('kept'), { name: 'InvalidAccessKeyId' }, 'the recovery has not kept the old root key');
  t.match(
    (await server.ostraka(['alert', 'list', 'main'])).stdout,
    /127\.0\.0\.1/,
    'the receiver has outlasted the import',
  );
  t.match(await server.ostraka(['disk', 'replace', 'main', lost, lost]), { stderr: /no volume/ });
  await server.stop();
  await server.start();
  t.match(await server.ostraka(['disk', 'replace', 'main', lost, lost, '--watch']), { code: 0 });
  await server.put('new', 'x');
  t.equal((await server.get('kept'))?.length, 100_000);
});

t.test('a pool that grows from one directory', async (t) => {
  const server = await TestServer.create(t, { disks: 3 });
  const [first = '', ...added] = server.place.disks;
  await server.ostraka(['init', 'main', '--disk', first]);
  const old = await server.json<{ access_key: string; secret_key: string }>('key', 'create', 'main', 'root', '--admin');
  await server.start([first, '--bucket', 'data']);
  await server.put('kept', 'x');
  await t.rejects(
    server.get('kept', { accessKeyId: old.access_key, secretAccessKey: old.secret_key }),
    'an earlier root key is disabled',
  );
  t.ok((await readdir(first)).includes('ostraka.share2'), 'the disk opens the secrets without the machine');
  for (const disk of added) await server.json('disk', 'add', 'main', disk);
  await server.replaceMachine();
  t.match(await server.ostraka(['import', '--disk', first]), { stderr: /--force/ });
  t.match(await server.ostraka(['import', '--disk', first, '--force']), { code: 0 });
  await server.replaceMachine();
  await server.start();
  await server.ostraka(['class', 'define', 'main', 'STANDARD', '--code', '2+1', '--watch']);
  await server.replaceMachine();
  await server.start();
  t.equal(await server.get('kept'), 'x');
  await until('no disk has two shares', async () => !(await readdir(first)).includes('ostraka.share2'));
});

t.test('a signal during the start stops the server, and the next start works', async (t) => {
  const server = await TestServer.create(t, { disks: 3 });
  for (const line of ['Created pool', 'Opening the index', 'open without a mount', 'S3 is served']) {
    server.spawn();
    await until(line, async () => server.stdout.includes(line), 60_000, 2);
    t.equal(await server.stop(), 0, `${line}: ${server.stderr}`);
  }
  await server.start([...server.place.disks, '--bucket', 'data']);
  await server.put('key', 'x');
});
