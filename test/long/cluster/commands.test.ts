/**
 * What an operator does with a running cluster: ordinary commands on any node, stores, settings, restarts, and nodes
 * that come and go.
 */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import {
  CreateMultipartUploadCommand,
  GetBucketLocationCommand,
  GetObjectCommand,
  PutObjectCommand,
} from '@aws-sdk/client-s3';
import t from 'tap';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { CLUSTER, FIRST, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { s3ClientOf } from '../../support/cluster/rig/load.js';
import { environmentIn } from '../../data/disk/s3/test-store.js';
import { mainProgram, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';
import { freePort } from '../../support/ports.js';
import { cannotRun } from '../../posix/targets.js';
import { testMountPaths } from './mount-paths.js';

const WAIT_MS = 200_000;
const POOLS = [FIRST, `${CLUSTER}.1`];
const BUCKETS = ['first', 'second'];
const BODY = 'x'.repeat(300_000);

const { etcd, nodes } = await loopbackCluster(t, 2, ['--partitions', '2']);
const [one, two] = nodes as [LoopbackNode, LoopbackNode];
const leaders = async (node = one): Promise<(string | null)[]> =>
  (await node.report()).partitions.map(({ leader, ready }) => (ready ? leader : null));
const spread = (): Promise<void> =>
  until('each node leads one', async () => (await leaders()).sort().join() === 'node1,node2', WAIT_MS);
await spread();
const key = await two.json<NewKeyReport>('key', 'create', CLUSTER, 'admin', '--admin');
const clientOf = (node: LoopbackNode) =>
  s3ClientOf(node.endpoint, { accessKeyId: key.access_key, secretAccessKey: key.secret_key });

async function readsAll(node: LoopbackNode): Promise<boolean> {
  for (const Bucket of BUCKETS) {
    if (
      (await (await clientOf(node).send(new GetObjectCommand({ Bucket, Key: 'a' }))).Body?.transformToString()) !== BODY
    ) {
      return false;
    }
  }
  return true;
}

t.test('ordinary commands work on every node', async (t) => {
  for (const Bucket of BUCKETS) {
    await one.ostraka(['bucket', 'create', CLUSTER, Bucket]);
    await clientOf(two).send(new PutObjectCommand({ Bucket, Key: 'a', Body: BODY }));
  }
  for (const Bucket of BUCKETS) {
    await clientOf(one).send(new CreateMultipartUploadCommand({ Bucket, Key: 'unfinished' }));
  }
  const ofBoth = BUCKETS.map((bucket) => ({ bucket, key: 'unfinished' }));
  t.match(await two.json('upload', 'list', CLUSTER), ofBoth);
  t.match(
    await two.json('lifecycle', 'run', CLUSTER, '--dry-run', '--at', '9d'),
    ofBoth,
    'each new partition expires uploads',
  );
  for (const bucket of BUCKETS) t.match(await one.json('upload', 'abort', CLUSTER, bucket, '--all'), [{ bucket }]);
  for (const pool of POOLS) {
    await one.ostraka(['snapshot', 'create', pool, 'kept']);
    t.match((await two.ostraka(['snapshot', 'list', pool])).stdout, /kept/);
    t.match(await two.ostraka(['check', pool, '--data'], true), { code: 0 });
    const scrubs = await Promise.all(
      nodes.map((node) => node.json<{ job: unknown }>('scrub', pool, '--watch', '--if-leader')),
    );
    t.equal(scrubs.filter(({ job }) => job !== null).length, 1, 'only the leader scrubs');
  }
  const live = { total: { live_bytes: BODY.length } };
  t.match(await two.json('du', CLUSTER), { partitions: [live, live] });
  for (const bucket of BUCKETS) {
    const once = (fields: object) => ({ partitions: { length: 1, 0: fields }, failed: { length: 0 } });
    const path = `/${bucket}/a`;
    t.match(await one.json('snapshot', 'versions', CLUSTER, path), once({ items: [{ snapshots: 1 }] }));
    t.match(await two.json('snapshot', 'exclude', CLUSTER, `/${bucket}`), once({ changed: true }));
    t.match(await two.json('snapshot', 'include', CLUSTER, `/${bucket}`), once({ changed: true }));
    t.match(await one.json('snapshot', 'purge', CLUSTER, path, '--yes'), once({ snapshots: ['kept'] }));
    t.match(await two.ostraka(['snapshot', 'purge', CLUSTER, path, '--yes'], true), { code: 3 });
  }
  t.match(await one.ostraka(['cluster', 'status', CLUSTER, '--check'], true), {
    code: 0,
    stdout: /near\.1 +node\d.* good/,
  });
  t.match(
    (await one.ostraka(['systemd', 'install', CLUSTER, '--serve', '--print'])).stdout,
    /serve near --foreground[^]*scrub near\.1 --watch --if-due --if-leader/,
  );
  t.match(await one.ostraka(['destroy', CLUSTER], true), { stderr: /belongs to a cluster/ });
  t.match(await one.ostraka(['serve', CLUSTER], true), { code: 4 });
});

t.test('one node deduplicates both partitions', async (t) => {
  for (const Bucket of BUCKETS) await clientOf(two).send(new PutObjectCommand({ Bucket, Key: 'again', Body: BODY }));
  for (const pool of POOLS) {
    t.match(await one.json('dedup', pool, '--path', '/', '--watch'), { job: { result: { freed_bytes: BODY.length } } });
  }
  t.match(await two.json('status', CLUSTER), {
    partitions: POOLS.map(() => ({ dedup_saved_bytes: BODY.length })),
  });
  t.match((await two.ostraka(['status', CLUSTER])).stdout, 'Shared data saves 586 KiB');
});

t.test('commands take a path in a mount', { skip: await cannotRun() }, async (t) => {
  await spread();
  const [first] = await leaders();
  await testMountPaths(t, first === one.name ? one : two, clientOf(one));
});

t.test('a change of the stores reaches every partition', async (t) => {
  const paths = async (pool: string) =>
    (await one.json<StatusReport>('status', pool)).disks.flatMap(({ role, path }) => (role === 'data' ? path : []));
  const [old = ''] = await paths(FIRST);
  t.match(await two.ostraka(['disk', 'add', CLUSTER, two.mountpoint], true), { code: 2, stderr: /must be S3 stores/ });
  await two.ostraka([
    'disk',
    'replace',
    CLUSTER,
    old.replace('/partition-0', ''),
    old.replace('a/partition-0', 'd'),
    '--watch',
  ]);
  await until(
    'every partition has drained it',
    async () => (await two.ostraka(['disk', 'remove', CLUSTER, '1'])).code === 0,
    WAIT_MS,
  );
  for (const [partition, pool] of POOLS.entries()) {
    const prefixes = async () => (await paths(pool)).map((path) => new URL(path).pathname).join();
    const expected = ['b', 'c', 'd'].map((zone) => `/${zone}/partition-${partition}`).join();
    await until(`${pool} has the new store only`, async () => (await prefixes()) === expected, WAIT_MS);
  }
  t.ok(await readsAll(one));
});

t.test('the region is the same on all nodes', async (t) => {
  await one.ostraka(['s3', 'enable', CLUSTER, '--listen', new URL(one.endpoint).host, '--region', 'north']);
  await until(
    'the other node follows',
    async () => (await two.json<StatusReport>('status', FIRST)).s3?.region === 'north',
    WAIT_MS,
  );
  for (const Bucket of BUCKETS) {
    const region = async () =>
      (await clientOf(two).send(new GetBucketLocationCommand({ Bucket }))).LocationConstraint as string;
    await until('every leader follows', async () => (await region()) === 'north', WAIT_MS);
  }
  await one.ostraka(['s3', 'enable', CLUSTER, '--listen', new URL(one.endpoint).host]);
  await until('the region is the usual one again', () => readsAll(two), WAIT_MS);
  t.pass();
});

t.test('a daemon that hangs is replaced, although its node runs', async (t) => {
  const pid = (await one.report()).partitions[1]?.pid as number;
  process.kill(pid, 'SIGSTOP');
  await until(
    'another daemon serves',
    async () => ![pid, null].includes((await one.report()).partitions[1]?.pid ?? null),
    WAIT_MS,
  );
  t.throws(() => process.kill(pid, 0), { code: 'ESRCH' });
  t.ok(await readsAll(one));
});

t.test('a restart and a stop hand the partitions over', async (t) => {
  await two.ostraka(['restart', CLUSTER]);
  await spread();
  await two.ostraka(['stop', CLUSTER]);
  t.ok(await readsAll(one));
  t.same(await leaders(two), ['node1', 'node1'], 'the status needs no running node');
  t.match(await two.ostraka(['bucket', 'list', CLUSTER], true), {
    code: 3,
    stderr: /node is not running[^]*ostraka serve near/,
  });
  t.match(
    await two.ostraka(['s3', 'enable', CLUSTER, '--block-public-access'], true),
    { code: 3 },
    'the other nodes would not learn of it',
  );
  t.match(await one.ostraka(['cluster', 'move', CLUSTER, '--partition', '1', '--to', 'node2'], true), {
    stderr: /is not running/,
  });
  t.match(await one.ostraka(['cluster', 'status', CLUSTER, '--check'], true), { code: 7 });
  await two.ostraka(['serve', CLUSTER]);
  await spread();
});

t.test('without etcd requests are refused, and the cluster resumes when it returns', async (t) => {
  await etcd.members[0]?.kill();
  await t.rejects(clientOf(one).send(new PutObjectCommand({ Bucket: 'first', Key: 'b', Body: 'b' })), {
    message: /etcd/,
  });
  t.match(await one.ostraka(['cluster', 'status', CLUSTER], true), { stdout: /offline/, stderr: /etcd/ });
  etcd.members[0]?.start();
  await until('the objects can be read', () => readsAll(two), WAIT_MS);
});

t.test('a node that cannot use the stores gives its partitions up', async (t) => {
  await two.ostraka(['stop', CLUSTER]);
  const env = { ...environmentIn(two.folder), AWS_SHARED_CREDENTIALS_FILE: join(two.folder, 'absent') };
  await run(process.execPath, [mainProgram, 'serve', CLUSTER], { env, limitMs: WAIT_MS });
  await until(
    'it has tried and failed',
    async () =>
      /too few stores can be reached|no longer leads partition \d: [^"]*(store|disk|credentials)/.test(
        await two.logs(),
      ),
    WAIT_MS,
  );
  await until('the objects can be read', () => readsAll(two), WAIT_MS);
  await two.ostraka(['stop', CLUSTER]);
  await two.ostraka(['serve', CLUSTER]);
  await spread();
  t.pass();
});

t.test('a removed node stops, and can join again', async (t) => {
  await one.ostraka(['cluster', 'leave', CLUSTER, '--node', 'node2']);
  await until(
    'it has stopped',
    async () => (await two.logs()).includes('no longer node') && (await leaders()).join() === 'node1,node1',
    WAIT_MS,
  );
  await until('it cannot start', async () => (await two.ostraka(['serve', CLUSTER], true)).code === 6, WAIT_MS);
  await two.ostraka(['cluster', 'leave', CLUSTER]);
  t.same(await readdir(join(two.folder, 'config')).then((names) => names.filter((name) => name.endsWith('.json'))), []);
  const addresses = ['--advertise', `127.0.0.1:${await freePort()}`, '--listen', new URL(two.endpoint).host];
  t.match(await two.ostraka(['cluster', 'join', CLUSTER, ...etcd.arguments, ...addresses, '--node', 'node1'], true), {
    code: 4,
  });
  await two.ostraka(['cluster', 'join', CLUSTER, ...etcd.arguments, ...addresses, '--node', 'node2']);
  await spread();
  await one.ostraka(['cluster', 'leave', CLUSTER]);
  t.ok(await readsAll(two), 'the new node has everything');
});
