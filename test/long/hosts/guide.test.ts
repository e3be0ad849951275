/**
 * Runs the cluster's guides as they are printed, and loses, replaces, adds and retires hosts under load.
 */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { existsSync } from 'node:fs';
import { cp, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ListBucketsCommand, PutObjectCommand, type S3Client } from '@aws-sdk/client-s3';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { ClusterReport } from '../../../src/admin/monitoring/api/cluster-report.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { History, Load, s3ClientOf } from '../../support/cluster/rig/load.js';
import { Machines } from '../../support/cluster/rig/machines.js';
import { parseExamples } from '../../support/manual/examples.js';
import { Guide } from '../../support/manual/guide.js';
import { Machine } from '../../support/manual/machine.js';
import { TestPool, until, type Teardown } from '../../support/pool.js';
import { readSource } from '../../support/sources.js';

const HOSTS = ['h1', 'h2', 'h3', 'h4', 'h5'];
const SET_UP_PAGE = 'docs/guides/cluster.md';
const OPERATION_PAGE = 'docs/guides/cluster-operation.md';
const RECOVERY_PAGE = 'docs/guides/cluster-recovery.md';

async function commandsOf(page: string): Promise<string[]> {
  const { text } = await readSource(page);
  return parseExamples(text).map(({ command }) => command);
}

/** Returns the reader's shell on each host. */
async function shellsOn(t: Teardown, machines: Machines): Promise<Record<string, Machine>> {
  const shells: Record<string, Machine> = {};
  for (const host of HOSTS) {
    const pool = await TestPool.create(t, { disks: 0, raw: true });
    Object.assign(pool.env, machines.env);
    const shell = await Machine.of(t, pool);
    // The launcher gets `bash -c SCRIPT`, and the host takes only the script.
    shell.launcher = ['sh', '-c', `exec ${machines.root}/on-${host} "$2"`];
    shell.replace({
      '/mnt/': '/mnt/',
      // All hosts share one busy machine, on which a leader cannot renew the usual lease in time.
      '--hosts 3': '--hosts 3 --lease 20s',
      '/etc/ostraka': join(machines.folder(host), 'config'),
      '/var/lib/ostraka': join(machines.folder(host), 'state'),
    });
    shells[host] = shell;
  }
  return shells;
}

/**
 * Runs the next commands of a host's shell in one mount namespace, so that they see the mount of an earlier one.
 * Returns the function that unmounts the cluster and ends this.
 */
async function logIn(machines: Machines, shells: Record<string, Machine>, host: string): Promise<() => Promise<void>> {
  const shell = must(shells[host], 'the host has a shell');
  const ready = join(machines.folder(host), 'logged-in');
  const session = machines.start(host, `touch ${ready}; exec sleep infinity`);
  await until('the namespace exists', async () => existsSync(ready), 200_000);
  const { launcher } = shell;
  const enter = `exec nsenter --target ${session.pid} --mount bash -c "$SCRIPT"`;
  shell.launcher = ['sh', '-c', `SCRIPT=$2 exec ${machines.root}/on-${host} '${enter}'`];
  return async () => {
    await shell.shell('ostraka unmount big');
    shell.launcher = launcher;
    session.kill();
  };
}

t.test('the guide', { skip: lacksOwnNetwork || lacksEtcd(), timeout: 3_000_000 }, async (t) => {
  const machines = await Machines.create(t, HOSTS.length);
  const shells = await shellsOn(t, machines);
  const setUp = await Guide.open(t, SET_UP_PAGE, shells);
  const operation = await Guide.open(t, OPERATION_PAGE, shells);
  const recovery = await Guide.open(t, RECOVERY_PAGE, shells);
  const status = (host: string): Promise<ClusterReport> => machines.json(host, 'ostraka cluster status big');
  const isHealthy = async (host: string): Promise<boolean> => {
    const { code, stdout } = await machines.run(host, 'ostraka cluster status big --check', true);
    if (code !== 0) throw new Error(stdout);
    return true;
  };
  const membersOn = async (host: string): Promise<string[]> =>
    (await status(host)).etcd.flatMap(({ url, online }) => (online ? new URL(url).hostname : [])).sort();

  const setUpCommands = await commandsOf(SET_UP_PAGE);
  const allCommands = await Promise.all([SET_UP_PAGE, OPERATION_PAGE, RECOVERY_PAGE].map(commandsOf));
  const firstMount = setUpCommands.findIndex((command) => command.includes('ostraka mount'));
  t.ok(firstMount > 0 && firstMount <= 5, 'at most five commands set up S3');
  t.notMatch(JSON.stringify(allCommands), /etcdctl/);
  await setUp.runUntil('ostraka mount');
  const logOuts = [await logIn(machines, shells, 'h1'), await logIn(machines, shells, 'h2')];
  await shells.h2?.shell('echo meow >cat.jpg');
  await setUp.finish();
  for (const logOut of logOuts) await logOut();
  const { printed } = setUp;
  t.match(printed, /1 TB of data takes 2\.25 TB.*Any 1 of the 3 hosts may fail\. So may 1 disk/s);
  const nextCommand = setUpCommands[1]?.replace('h2', 'HOST').replace('/mnt/{a,b,c}', '/mnt/a /mnt/b /mnt/c');
  t.ok(printed.includes(nextCommand ?? '?'), 'the next line');
  const accessKeyId = /access.key\W+(\w{16,})/i.exec(printed)?.[1] ?? '';
  const secretAccessKey = /secret.key[\s:=]+(\S{30,})/i.exec(printed)?.[1] ?? '';
  const client = (host: string): S3Client =>
    s3ClientOf(`http://${machines.place(host).address}:9000`, { accessKeyId, secretAccessKey });
  const history = new History();
  const second = client('h2');
  const third = client('h3');
  t.ok(await history.write(client('h1'), 'photos/first', history.newValue(400_000)), 'the first PUT');
  t.match(
    (await status('h2')).hosts,
    ['h1', 'h2', 'h3'].map((name) => ({
      name,
      disks: [...'abc'].map((disk) => ({ path: `/mnt/${disk}`, state: 'online' })),
    })),
  );

  const buckets = ['photos', 'second', 'third'];
  for (const bucket of buckets.slice(1)) await machines.run('h1', `ostraka bucket create big ${bucket} --owner alice`);
  await machines.run('h1', 'ostraka bucket create big.0 logs --owner alice');
  await second.send(new PutObjectCommand({ Bucket: 'logs', Key: '2026/january', Body: 'log' }));
  await operation.run('cluster status', { eventually: true });
  await operation.runUntil('cluster join');

  const load = new Load(history, buckets);
  t.teardown(() => load.stop());
  load.through(third);
  await load.progress([third], 3);

  await cp(join(machines.folder('h1'), 'config'), join(machines.root, 'old-config'), { recursive: true });
  await machines.destroy('h1');
  await load.progress([third], 3);
  await recovery.run('cluster status', { eventually: true });
  await recovery.finish();
  t.match(recovery.printed, /Redundancy is back/);
  for (const pool of ['big.1', 'big.2']) {
    const { disks, endangered_blobs: endangered } = await machines.json<StatusReport>('h2', `ostraka status ${pool}`);
    t.same(
      [
        endangered,
        disks.flatMap(({ role, path, state }) => (role === 'data' ? `${/\/\/(h\d)/.exec(path)?.[1]} ${state}` : [])),
      ],
      [0, ['h2 online', 'h3 online', 'h4 online']],
      pool,
    );
  }
  t.same(await membersOn('h2'), ['h2', 'h3', 'h4']);

  await t.test('the replaced host is shut out', async (t) => {
    await cp(join(machines.root, 'old-config'), join(machines.folder('h1'), 'config'), { recursive: true });
    t.not((await machines.run('h1', 'ostraka cluster status big', true)).code, 0, 'of etcd');
    t.match(await machines.logs('h2'), /revoked/);
    const idOf = async (host: string): Promise<string> =>
      (JSON.parse(await readFile(join(machines.folder(host), 'config/big.host/host.json'), 'utf8')) as { id: string })
        .id;
    for (const host of ['h2', 'h3', 'h4']) {
      const keys = await machines.json<{ access_key: string }[]>(host, 'ostraka key list big-store');
      t.same(
        keys.map((key) => key.access_key).sort(),
        (await Promise.all(['h2', 'h3', 'h4'].map(idOf))).sort(),
        `of the store of ${host}`,
      );
    }
  });

  await operation.run('cluster join');
  await load.progress([third], 3);
  const four = ['h2', 'h3', 'h4', 'h5'];
  t.same(
    (await status('h5')).hosts?.map(({ name }) => name),
    four,
  );
  await Promise.all(four.map((host) => machines.cutPower(host)));
  const otherStarts = ['h3', 'h4', 'h5'].map((host) => machines.run(host, 'ostraka cluster start big'));
  await Promise.all([operation.run('cluster start'), ...otherStarts]);
  await load.progress([third], 3);
  await second.send(new ListBucketsCommand({}));

  await operation.finish();
  await load.progress([third], 3);
  await load.stop();
  t.same(await membersOn('h3'), ['h3', 'h4', 'h5']);
  await until('the cluster is healthy', () => isHealthy('h3'), 200_000);
  await until(
    'the retired host knows it',
    async () => (await machines.run('h2', 'ostraka cluster leave big', true)).code === 0,
    200_000,
  );

  // Only the hosts that came later remain, so every read needs shards that were rebuilt or moved.
  await machines.destroy('h2');
  await machines.destroy('h3');
  await history.readAll([client('h4'), client('h5')]);
  t.same(history.violations(), {}, 'no acknowledged write is lost');
  t.same(history.unexpected, []);
  t.comment(JSON.stringify(history.outcomes));
});
