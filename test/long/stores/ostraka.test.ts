/** Tests the life of pools whose stores are Ostraka pools: alone, beside local disks, with TLS, and under faults. */
import t from 'tap';
import { appendFile, readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ControlClient } from '../../../src/admin/socket/control-client.js';
import { connectS3 } from '../../../src/data/disk/s3/connect.js';
import { s3Error, type Exchange, type FaultyProxy } from '../../data/disk/s3/faulty-proxy.js';
import { credentialsFile, TestStore } from '../../data/disk/s3/test-store.js';
import { checkLife, StorePool } from '../../e2e/stores/store-pool.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';

const store = await TestStore.create(t);

await t.test('a pool of stores', (t) => checkLife(t, store));

await t.test('a refused init leaves nothing, and repeats no secret', async (t) => {
  const rig = await StorePool.prepare(t, store, 'refused');
  const init = (...more: string[]): Promise<string> =>
    rig.run('init', '--fewer-index-copies', '--disk', rig.address(0), ...more);
  await t.rejects(init(store.address('refused/0/inner', rig.proxies[0]?.endpoint)), /overlaps/);
  await t.rejects(init(rig.address(1).replace('shards', 'absent')), /the bucket does not exist/);
  await t.rejects(init(rig.address(1), '--witness', rig.address(2)), /cannot be a witness/);
  await t.rejects(
    init(store.address('refused/0', rig.proxies[1]?.endpoint)),
    /exists already/,
    'one store under two names',
  );
  (rig.proxies[1] as FaultyProxy).always = ({ method, forward }) =>
    method === 'PUT' ? s3Error(403, 'AccessDenied') : forward();
  await t.rejects(init(rig.address(1)), /refused access/);
  const { stderr } = await rig.pool.ostraka(['init', 'refused', '--disk', `${rig.address(0)}&secret=HIDDEN`], {
    mayFail: true,
  });
  t.ok(stderr.includes('must not contain credentials') && !stderr.includes('HIDDEN'));
  t.match(await init(rig.address(1), '--dry-run'), /1\+1 .* chosen/, 'a dry run needs no PUT');
  t.same(await readdir(join(rig.pool.root, 'config')).catch(() => []), []);
  t.match(await init(rig.address(2)), /is ready/);
});

await t.test('stores beside local disks, of which the last hands its vote to a witness', async (t) => {
  const rig = await StorePool.prepare(t, store, 'mixed', 1);
  const { pool } = rig;
  await rig.run(
    'init',
    '--fewer-index-copies',
    '--disk',
    ...pool.disks,
    rig.address(0),
    rig.address(1),
    '--code',
    '1+1',
    '--zone',
    `${rig.address(1)}=far`,
  );
  await pool.mount();
  await rig.write('file', 9_000_000);
  await t.rejects(rig.run('disk add', rig.address(1)), /the same store/);
  // The console passes on an address as it was typed.
  const client = await ControlClient.connect(join(pool.root, 'run', 'mixed.sock'));
  const add = async (directory: string): Promise<unknown> =>
    client?.request({ verb: 'disk-add', directory, zone: null });
  await t.rejects(add(`${rig.address(2)}&secret=HIDDEN`), /must not contain credentials/);
  t.match(await add(rig.address(2).replace('?', '/?')), { disk: { path: rig.address(2), voter: false } });
  client?.close();
  t.equal(
    (await run('grep', ['-rl', 'HIDDEN', join(pool.root, 'state')], { mayFail: true })).stdout,
    '',
    'no log has the secret',
  );
  await rig.run('disk drain', '1', '--watch');
  await rig.run('disk remove', '1');
  await pool.kill9();
  await pool.mount();
  t.same(await rig.damagedFiles(), []);
  t.match((await rig.status()).disks, [
    { voter: false },
    { voter: false, zone: 'far' },
    { voter: false },
    { role: 'witness', voter: true },
  ]);
});

await t.test('throttling, hangs and late requests lose nothing and strand nothing', async (t) => {
  const rig = await StorePool.prepare(t, store, 'faults', 3);
  const { pool, proxies } = rig;
  const printed = await rig.run(
    'init',
    '--disk',
    ...[0, 1, 2].map((index) => rig.address(index)),
    '--witness',
    ...pool.disks,
  );
  t.notMatch(printed, /Stores hold no vote/, 'three witnesses survive as much as the data');
  await pool.mount();
  await rig.write('kept', 1_000_000);
  const kept = await rig.records();
  const held: Exchange[] = [];
  let count = 0;
  for (const proxy of proxies) {
    proxy.always = (exchange) => {
      count++;
      if (count % 3 === 0) return s3Error(503, 'SlowDown');
      const holds = exchange.method === 'PUT' && exchange.url.includes('/segments/') && held.length < 2;
      return holds ? void held.push(exchange) : exchange.forward();
    };
  }
  await rig.write('file', 5_000_000);
  await pool.remount();
  t.same(await rig.damagedFiles(), []);
  for (const proxy of proxies) proxy.always = ({ forward }) => forward();
  await run('rm', [pool.at('file')]);
  rig.files.delete('file');
  const onlyKept = async (): Promise<boolean> => (await rig.records()).length === kept.length;
  await until('the records are freed', onlyKept, 200_000);
  for (const { forward } of held) await forward();
  t.equal(await onlyKept(), false, 'the late requests have left objects');
  await pool.remount();
  t.same(await readdir(pool.mountpoint), ['kept']);
  await rig.run('scrub', '--watch');
  await until('the stranded records are freed', onlyKept, 200_000);
  t.same(await rig.damagedFiles(), []);
});

await t.test('slow uploads take no store offline, and status reports a bucket that gains versioning', async (t) => {
  const rig = await StorePool.prepare(t, store, 'slow');
  await rig.run('init', '--fewer-index-copies', '--disk', ...[0, 1, 2].map((index) => rig.address(index)));
  await rig.run('settings', 'store-timeout=4s');
  await rig.pool.mount();
  let uploads = 0;
  for (const [index, proxy] of rig.proxies.entries()) {
    proxy.always = async ({ headers, forward }) => {
      if (Number(headers['content-length']) < 1_000_000 || headers['content-length'] === undefined) return forward();
      uploads++;
      await sleep(index === 0 ? 25_000 : 6000);
      return forward();
    };
  }
  await rig.write('file', 8_000_000);
  t.equal(uploads, 3, 'no upload was repeated');
  t.match(
    (await rig.status()).disks,
    [0, 1, 2].map(() => ({ state: /online|suspect/ })),
  );
  await rig.pool.unmount();
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
  (rig.proxies[0] as FaultyProxy).always = ({ url, forward }) =>
    url.includes('?versioning') ? { status: 200, body } : forward();
  await rig.pool.mount();
  t.match((await rig.status()).problems, [{ code: 'store-unsuitable', message: /has versioning/ }]);
  await t.rejects(rig.run('disk add', store.address('slow/more', rig.proxies[0]?.endpoint)), /has versioning/);
});

await t.test('a client notices new keys in the credentials file', async (t) => {
  const profile = (secret: string): string =>
    `[rotated]\naws_access_key_id=${store.credentials.accessKeyId}\naws_secret_access_key=${secret}\n`;
  await appendFile(credentialsFile, profile('outdated'));
  const client = await connectS3(store.address('rotated').replace(/profile=.*/, 'profile=rotated'));
  t.teardown(() => {
    client.close();
  });
  await t.rejects(client.list({ prefix: '' }), { code: 'EACCES' });
  await writeFile(
    credentialsFile,
    (await readFile(credentialsFile, 'utf8')).replace('outdated', store.credentials.secretAccessKey),
  );
  await until('the new key is used', () => client.list({ prefix: '' }).then(Boolean), 120_000);
});

await t.test('a store with a private certificate authority', async (t) => {
  const pool = await TestPool.create(t, { raw: true, disks: 0 });
  const cert = join(pool.root, 'store.crt');
  const key = join(pool.root, 'store.key');
  await run('openssl', [
    'req',
    '-x509',
    '-newkey',
    'ec',
    '-pkeyopt',
    'ec_paramgen_curve:prime256v1',
    '-nodes',
    '-days',
    '2',
    '-subj',
    '/CN=store',
    '-addext',
    'subjectAltName=IP:127.0.0.1',
    '-keyout',
    key,
    '-out',
    cert,
  ]);
  const address = (await TestStore.create(t, { s3Arguments: ['--cert', cert, '--key', key] })).address('tls');
  await t.rejects(pool.init(['--disk', address]), /TLS connection to the store failed/);
  await t.rejects(pool.init(['--disk', `${address}&ca=${key}`]), /holds no certificate/);
  await pool.init(['--disk', `${address}&ca=${cert}&size=1G`]);
  await pool.mount();
  await run('cp', [process.execPath, pool.at('node')]);
  await pool.remount();
  t.ok((await readFile(pool.at('node'))).equals(await readFile(process.execPath)));
  t.ok((await pool.status()).usable_bytes <= 1024 ** 3, 'the size limits the pool');
});
