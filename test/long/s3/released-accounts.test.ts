/**
 * Upgrades pools that have access keys from release 0.2.0, with that release's own program. OSTRAKA_RELEASE_0_2 can
 * name a directory with an existing build.
 */
import { mkdir, writeFile } from 'node:fs/promises';
import { ListBucketsCommand, S3 } from '@aws-sdk/client-s3';
import t from 'tap';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { mainProgram, TestPool, until } from '../../support/pool.js';
import { run, type RunResult } from '../../support/run.js';
import { S3Pool, type Credentials } from '../../support/s3-pool.js';
import { release020, upgradeAllNodes } from '../operations/release.js';

const { skip, program } = await release020(t);
const PROVIDER = ['corp', '--issuer', 'http://127.0.0.1:1', '--client-id', 'ostraka'];

const credentialsOf = (key: NewKeyReport): Credentials => ({
  accessKeyId: key.access_key,
  secretAccessKey: key.secret_key,
});

function released(pool: TestPool, args: readonly string[], mayFail = false): Promise<RunResult> {
  return run('env', ['NODE_OPTIONS=', process.execPath, program, ...args], { env: pool.env, mayFail });
}

t.test('a handover seals the secrets, and the keys keep working', { skip }, async (t) => {
  const pool = await TestPool.create(t, { raw: true });
  const { name, disks } = pool;
  await released(pool, ['init', name, '--disk', ...disks]);
  await released(pool, ['s3', 'enable', name, '--listen', '127.0.0.1:0']);
  await released(pool, ['mount', name, pool.mountpoint]);
  const key = JSON.parse((await released(pool, ['key', 'create', name, 'ann', '--json'])).stdout) as NewKeyReport;
  const s3 = S3Pool.around(t, pool, true);
  const client = s3.clientFor(credentialsOf(key));
  const expectKey = async (when: string): Promise<void> => {
    await s3.findEndpoint();
    t.same([(await client.send(new ListBucketsCommand({}))).Buckets, (await s3.status()).health], [[], 'good'], when);
  };
  const search = ['-rlF', '--exclude=ostraka.reserve', '-e', key.secret_key, ...disks];
  const isOnDisks = async (): Promise<boolean> => (await run('grep', search, { mayFail: true })).stdout !== '';
  t.ok(await isOnDisks());
  await pool.ostraka(['restart', name]);
  await expectKey('after the handover');
  await until('no disk has the secret', async () => !(await isOnDisks()), 120_000, 500);
  await pool.remount();
  await expectKey('after the next start');
  await pool.unmount();
  await pool.ostraka(['check', name]);
  t.match((await released(pool, ['import', '--name', 'again', '--disk', ...disks], true)).stderr, '"sealed-secrets"');
});

t.test('the release refuses an encrypted pool that has a provider', { skip }, async (t) => {
  const pool = await TestPool.create(t, { raw: true });
  await mkdir(pool.scratch(), { recursive: true });
  await writeFile(pool.scratch('key'), 'the key of the pool under test', { mode: 0o600 });
  const key = ['--key-file', pool.scratch('key')];
  await released(pool, ['init', pool.name, '--disk', ...pool.disks, '--encrypt', ...key]);
  await pool.ostraka(['key', 'create', pool.name, 'ann', ...key]);
  // The release cannot read a definition with newer settings, so it gets one of its own.
  await released(pool, ['import', '--name', 'again', '--disk', ...pool.disks, ...key]);
  await released(pool, ['check', 'again', '--repair', ...key]);
  await pool.ostraka(['sso', 'add', pool.name, ...PROVIDER, ...key]);
  t.match((await released(pool, ['check', 'again', '--repair', ...key], true)).stderr, '"single-sign-on"');
});

t.test('an upgrade seals the secrets once the last node has started', { skip: skip || lacksEtcd() }, async (t) => {
  const { nodes } = await loopbackCluster(t, 2, ['--partitions', '2', '--lease', '30'], {}, program);
  const [first, second] = nodes as readonly [LoopbackNode, LoopbackNode];
  const keys = [await first.json<NewKeyReport>('key', 'create', CLUSTER, 'ann', '--admin')];
  const send = async (node: LoopbackNode, key: NewKeyReport, work: (client: S3) => Promise<unknown>): Promise<void> => {
    const client = new S3({
      endpoint: node.endpoint,
      region: 'us-east-1',
      forcePathStyle: true,
      credentials: credentialsOf(key),
    });
    await work(client).finally(() => client.destroy());
  };
  const buckets = ['first', 'second'];
  for (const key of keys) {
    for (const Bucket of buckets) await send(first, key, (client) => client.createBucket({ Bucket }));
  }
  const expectKeys = async (when: string): Promise<void> => {
    for (const node of nodes) {
      for (const key of keys) {
        for (const Bucket of buckets) {
          await t.resolves(
            send(node, key, (client) => client.putObject({ Bucket, Key: 'a', Body: 'a' })),
            when,
          );
        }
      }
    }
  };
  const isWaiting = async (): Promise<boolean> =>
    (await first.json<StatusReport>('status', CLUSTER)).messages.some((message) =>
      message.includes('all nodes have been upgraded'),
    );

  await second.ostraka(['stop', CLUSTER]);
  await upgradeAllNodes([first]);
  await Promise.all([first.lead(0), first.lead(1)]);
  keys.push(await first.json<NewKeyReport>('key', 'create', CLUSTER, 'ben', '--admin'));
  t.match((await first.ostraka(['sso', 'add', CLUSTER, ...PROVIDER], true)).stderr, /earlier release.*: node2/);
  t.ok(await isWaiting());

  second.program = mainProgram;
  await second.ostraka(['serve', CLUSTER]);
  await first.lead(0);
  await until(
    'the secrets are sealed',
    async () => /sealed the secrets/.test((await first.logs()) + (await second.logs())),
    120_000,
    500,
  );
  await second.lead(0);
  await expectKeys('after the upgrade');
  await first.ostraka(['sso', 'add', CLUSTER, ...PROVIDER]);
});

t.test('a restart back into the release leaves it the port', { skip }, async (t) => {
  const pool = await TestPool.create(t, { raw: true });
  const { name, disks } = pool;
  const s3 = S3Pool.around(t, pool, false);
  await released(pool, ['init', name, '--disk', ...disks]);
  await released(pool, ['s3', 'enable', name, '--listen', '127.0.0.1:0']);
  await released(pool, ['serve', name]);
  const endpoint = await s3.findEndpoint();
  await released(pool, ['s3', 'enable', name, '--listen', new URL(endpoint).host]);
  await pool.ostraka(['restart', name]);
  await released(pool, ['restart', name]);
  t.equal(await s3.findEndpoint(), endpoint);
  t.equal((await fetch(endpoint)).status, 403);
});
