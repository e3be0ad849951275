/**
 * Tests a node of an encrypted cluster as a service of a real systemd in a container. etcd and the stores run outside
 * it.
 */
import { randomBytes } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { CreateBucketCommand, GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';
import type { ClusterReport } from '../../../src/admin/monitoring/api/cluster-report.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { credentialsFile, TestStore } from '../../data/disk/s3/test-store.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { s3ClientOf } from '../../support/cluster/rig/load.js';
import { cannotBoot, Container, NORMAL_PRIORITY } from '../../support/container.js';
import { mainProgram, until, type Teardown } from '../../support/pool.js';
import { freePort } from '../../support/ports.js';

const SERVICE = 'ostraka@big.service';
const SCRUB = 'ostraka-scrub@big.service';
const TIMER = 'ostraka-scrub@big.timer';
const BUCKETS = ['first', 'second'];
const LIMIT_MS = 200_000;
const skip = lacksEtcd() || ((await cannotBoot()) ?? false);

/** Follows the guide's set-up. */
async function installNode(t: Teardown) {
  const [etcd, store] = await Promise.all([TestEtcd.start(t), TestStore.create(t)]);
  const container = await Container.create(t);
  await container.write('/root/.aws/credentials', await readFile(credentialsFile, 'utf8'));
  await writeFile(container.file('/root/key'), randomBytes(256), { mode: 0o600 });
  await container.boot([]);
  const options = { limitMs: LIMIT_MS, env: { AWS_EC2_METADATA_DISABLED: 'true' } };
  const ostraka = async <T>(...args: string[]): Promise<T> =>
    JSON.parse((await container.run([process.execPath, mainProgram, ...args, '--json'], options)).stdout) as T;
  const key = ['--key-file', '/root/key'];
  const listen = `127.0.0.1:${await freePort()}`;
  const disks = ['a', 'b', 'c'].flatMap((zone) => ['--disk', store.address(zone), '--zone', zone]);
  await ostraka(
    'cluster',
    'init',
    'big',
    ...etcd.arguments,
    ...disks,
    '--code',
    '2+1',
    '--partitions',
    '2',
    '--encrypt',
    ...key,
  );
  const addresses = ['--advertise', `https://127.0.0.1:${await freePort()}`, '--listen', listen];
  await ostraka('cluster', 'join', 'big', ...etcd.arguments, ...addresses, '--node', 'h1', '--no-start');
  await ostraka('systemd', 'install', 'big', '--serve', '--enable', ...key);
  const report = (): Promise<ClusterReport> => ostraka('cluster', 'status', 'big');
  const leads = (): Promise<void> =>
    until('the node leads', () => ostraka('status', 'big').then(Boolean, () => false), LIMIT_MS, 1000);
  await leads();
  const admin = await ostraka<NewKeyReport>('key', 'create', 'big', 'admin', '--admin');
  const client = s3ClientOf(`http://${listen}`, { accessKeyId: admin.access_key, secretAccessKey: admin.secret_key });
  t.teardown(() => client.destroy());
  for (const Bucket of BUCKETS) await client.send(new CreateBucketCommand({ Bucket }));
  return { etcd, container, ostraka, report, leads, client };
}

t.test('a node as a service', { skip, timeout: 1_100_000 }, async (t) => {
  const { etcd, container, ostraka, report, leads, client } = await installNode(t);
  const systemctl = (...args: string[]): Promise<unknown> =>
    container.run(['systemctl', ...args], { limitMs: LIMIT_MS });
  const shows = (unit: string, property: string, wanted: RegExp): Promise<void> =>
    until(
      `${property} of ${unit} is ${wanted.source}`,
      async () => wanted.test(await container.show(unit, property)),
      LIMIT_MS,
      250,
    );
  const written = new Map<string, string>();
  const serves = async (when: string): Promise<void> => {
    await leads();
    written.set(when, randomBytes(100_000).toString('hex'));
    for (const Bucket of BUCKETS) {
      await client.send(new PutObjectCommand({ Bucket, Key: when, Body: written.get(when) ?? '' }));
      for (const [Key, content] of written) {
        t.ok(
          (await (await client.send(new GetObjectCommand({ Bucket, Key }))).Body?.transformToString()) === content,
          when,
        );
      }
    }
  };
  t.equal((await container.run(['systemd-analyze', 'verify', SERVICE, TIMER])).stderr, '');
  await serves('after the start');
  const pid = await container.show(SERVICE, 'MainPID');
  t.equal((await report()).nodes[0]?.pid, Number(pid));

  await container.run(['mv', '/root/key', '/root/away']);
  await systemctl('reload', SERVICE);
  await serves('after a reload');
  t.equal(await container.show(SERVICE, 'MainPID'), pid);
  await container.run(['sh', '-c', `kill -KILL ${pid}`]);
  await shows(SERVICE, 'NRestarts', /^1$/);
  await serves('after a crash, although the key file is gone');
  await container.run(['mv', '/root/away', '/root/key']);
  await systemctl('restart', SERVICE);
  await serves('after a restart');

  await container.write(
    `/etc/systemd/system/${TIMER}.d/test.conf`,
    '[Timer]\nOnActiveSec=1s\nRandomizedDelaySec=0\nAccuracySec=100ms\n',
  );
  await container.write(`/etc/systemd/system/${SCRUB}.d/test.conf`, NORMAL_PRIORITY);
  await container.run(['sed', '-i', 's/ --if-due//', `/etc/systemd/system/${SCRUB}`]);
  await systemctl('daemon-reload');
  await systemctl('restart', TIMER);
  await shows(SCRUB, 'InactiveEnterTimestampMonotonic', /^[1-9]/);
  for (const pool of ['big.0', 'big.1']) {
    t.equal(
      (await ostraka<StatusReport>('status', pool)).jobs.find(({ kind }) => kind === 'scrub')?.state,
      'done',
      pool,
    );
  }

  await container.write(`/etc/systemd/system/${TIMER}.d/test.conf`, '');
  await systemctl('daemon-reload');
  await systemctl('stop', SERVICE);
  t.equal(await container.show(SERVICE, 'Result'), 'success');
  t.notMatch(await etcd.etcdctl(['get', '--prefix', '--keys-only', '/ostraka/big/registry/']), /alive|leaders/);
  t.notMatch(
    (await container.run(['sh', '-c', 'cat /proc/[0-9]*/comm'], { mayFail: true })).stdout,
    /ostraka/,
    'no daemon is left',
  );
  await etcd.members[0]?.kill();
  await systemctl('start', '--no-block', SERVICE);
  await shows(SERVICE, 'StatusText', /Waiting for etcd/);
  etcd.members[0]?.start();
  await serves('after a start before etcd');

  await container.powerOff();
  await container.boot([]);
  await serves('after a reboot');
  t.equal(await container.show(TIMER, 'ActiveState'), 'active');
  const journal = await container.journal('-u', SERVICE);
  t.match(journal, /takes the lead of partition 1/);
  t.notMatch(journal, /restored the index/, 'the replicas have survived');
  await container.powerOff();
});
