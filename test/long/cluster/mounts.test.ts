/** Tests mounts on the nodes of a cluster, with real etcd and stores. */
import { constants } from 'node:fs';
import { mkdir, open, readdir, readFile, rename, rm, stat, utimes, writeFile, type FileHandle } from 'node:fs/promises';
import { join } from 'node:path';
import { CreateBucketCommand, GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { MiB } from '../../../src/base/limits.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { FileProcess, lacksFileProcess } from '../../support/cluster/files/file-process.js';
import { CLUSTER, FIRST, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { s3ClientOf } from '../../support/cluster/rig/load.js';
import { pattern } from '../../engine/namespace/fixture.js';
import { cannotRun } from '../../posix/targets.js';
import { environmentIn } from '../../data/disk/s3/test-store.js';
import { ForegroundCommand, isMounted } from '../../support/foreground.js';
import { pidsOf } from '../../support/janitor.js';
import { until } from '../../support/pool.js';
import { kill } from '../../support/run.js';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';

const skip = lacksEtcd() || (await cannotRun()) || (await lacksFileProcess());
const CREATE = constants.O_WRONLY | constants.O_CREAT;
const at = ({ mountpoint }: LoopbackNode, path: string): string => join(mountpoint, path);
const mount = (node: LoopbackNode, ...more: string[]): Promise<unknown> =>
  node.json('mount', CLUSTER, node.mountpoint, ...more);
const text = async (file: FileHandle): Promise<string> => {
  const { buffer, bytesRead } = await file.read(Buffer.alloc(100), 0, 100, 0);
  return buffer.toString('utf8', 0, bytesRead);
};

void t.test('mounts on two nodes', { skip, timeout: 1_800_000 }, async (t) => {
  const { etcd, nodes } = await loopbackCluster(t, 2);
  const [a, b] = nodes as [LoopbackNode, LoopbackNode];
  await a.lead();
  for (const node of nodes) t.match(await mount(node), { read_only: false });
  const writer = new FileProcess(a.mountpoint);
  t.teardown(() => writer.kill());
  const large = pattern(20 * MiB, 1);

  await t.test('each node sees the changes of the other at once (I11)', async (t) => {
    await t.rejects(stat(at(b, 'file')), { code: 'ENOENT' });
    t.same(await readdir(b.mountpoint), []);
    await writeFile(at(a, 'file'), 'one');
    await utimes(a.mountpoint, 1000, 1000);
    t.same(await readdir(b.mountpoint), ['file']);
    const reader = await open(at(b, 'file'));
    t.equal(await text(reader), 'one');
    await writeFile(at(a, 'file'), 'two', { flag: 'r+' });
    t.equal(await text(reader), 'two', 'also through a descriptor that has read the old content');
    await rename(at(a, 'file'), at(a, 'renamed'));
    await utimes(a.mountpoint, 1000, 1000);
    t.same(await readdir(b.mountpoint), ['renamed']);
    await rm(at(a, 'renamed'));
    t.equal(await text(reader), 'two', 'I5');
    await reader.close();
    await writeFile(at(a, 'large'), large);
    t.ok((await readFile(at(b, 'large'))).equals(large));
    await t.rejects(stat(at(a, 'new')), { code: 'ENOENT' });
    await mkdir(at(b, 'new'));
    await writeFile(at(b, 'new/large'), large);
    t.ok((await readFile(at(a, 'new/large'))).equals(large));
    await rm(at(b, 'new'), { recursive: true });
    t.same(await readdir(a.mountpoint), ['large']);
  });

  await t.test('S3, snapshots and the commands that take a path work with the mounts', async (t) => {
    const key = await b.json<NewKeyReport>('key', 'create', CLUSTER, 'admin', '--admin');
    const client = s3ClientOf(b.endpoint, { accessKeyId: key.access_key, secretAccessKey: key.secret_key });
    t.teardown(() => client.destroy());
    await client.send(new CreateBucketCommand({ Bucket: 'bucket' }));
    for (const Body of ['first', 'other']) {
      await client.send(new PutObjectCommand({ Bucket: 'bucket', Key: 'key', Body }));
      for (const node of nodes) t.equal(await readFile(at(node, 'bucket/key'), 'utf8'), Body);
    }
    await b.ostraka(['snapshot', 'create', FIRST, 'before']);
    await writeFile(at(a, 'bucket/key'), 'mounted');
    t.equal(
      await (await client.send(new GetObjectCommand({ Bucket: 'bucket', Key: 'key' }))).Body?.transformToString(),
      'mounted',
    );
    t.equal(await readFile(at(b, '.ostraka/snapshots/before/bucket/key'), 'utf8'), 'other');
    await b.ostraka(['snapshot', 'rollback', FIRST, 'before', '--path', at(b, 'bucket'), '--yes']);
    for (const node of nodes) t.equal(await readFile(at(node, 'bucket/key'), 'utf8'), 'other');
    t.match(await readFile(at(b, '.ostraka/health'), 'utf8'), /^good/);
    t.match(await b.json('status', b.mountpoint), { cluster: CLUSTER });
    t.match((await b.ostraka(['where', at(b, 'large')])).stdout, /s3:\/\//);
    await a.ostraka(['sync', FIRST]);
  });

  await t.test('open files stay open when the leader moves', async (t) => {
    await writeFile(at(a, 'kept'), 'kept');
    const files = await Promise.all(nodes.map((node) => open(at(node, 'kept'))));
    await b.lead();
    await writeFile(at(a, 'kept'), 'moved');
    for (const file of files) t.equal(await text(file).finally(() => file.close()), 'moved');
  });

  await t.test('when the leader is killed, the next one gets the unsaved writes', async (t) => {
    await writeFile(at(b, 'saved'), large);
    const pid = must((await b.report()).partitions[0]?.pid, 'it leads');
    await writer.withFile(at(b, 'unsaved'), CREATE, async (fd) => {
      await writer.call('write', fd, 'unsaved');
      kill(pid, 'SIGKILL');
    });
    t.ok((await readFile(at(a, 'saved'))).equals(large));
    t.equal(await readFile(at(a, 'unsaved'), 'utf8'), 'unsaved');
  });

  await t.test('without etcd, fsync waits', async (t) => {
    await a.lead();
    const fd = await writer.call('open', at(a, 'no majority'), CREATE);
    const member = must(etcd.members[0], 'a member');
    const log = (): Promise<string> => readFile(join(a.folder, 'state', `${CLUSTER}.log`), 'utf8');
    const logged = (await log()).length;
    await member.kill();
    await writer.call('write', fd, 'data');
    const synced = writer.call('fsync', fd).then(() => 'synced', String);
    await until('the leader has given up', async () => /no longer leads/.test((await log()).slice(logged)), 200_000);
    t.equal(await Promise.race([synced, Promise.resolve('waiting')]), 'waiting');
    member.start();
    await etcd.ready();
    t.equal(await synced, 'synced');
    await writer.call('close', fd);
    t.equal(await readFile(at(b, 'no majority'), 'utf8'), 'data');
  });

  await t.test('a mount returns after its process is killed, and outlives its node', async (t) => {
    for (const pid of await pidsOf([b.folder])) {
      const commandLine = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '');
      if (commandLine.startsWith('ostraka mount')) {
        kill(pid, 'SIGKILL');
      }
    }
    await until('it is mounted again', async () => (await readFile(at(b, 'kept'), 'utf8')) === 'moved', 200_000);
    t.match(
      (await b.ostraka(['mount', CLUSTER, a.folder, '-o', 'nonempty'], true)).stderr,
      /already mounted on this node/,
    );
    await b.ostraka(['stop', CLUSTER]);
    t.equal(await readFile(at(b, 'kept'), 'utf8'), 'moved');
    await b.ostraka(['serve', CLUSTER]);
    await b.ostraka(['restart', CLUSTER]);
    t.equal(await readFile(at(b, 'kept'), 'utf8'), 'moved', 'a restart ends although the node has a mount');
  });

  await t.test('unmount refuses a busy mount, and leaves the node running', async (t) => {
    t.match((await b.ostraka(['cluster', 'leave', CLUSTER], true)).stderr, /is mounted at/);
    const file = await open(at(b, 'kept'));
    t.match((await b.ostraka(['unmount', CLUSTER], true)).stderr, /is in use/);
    await file.close();
    t.match(await b.json('unmount', b.mountpoint), { pool: CLUSTER, mountpoint: b.mountpoint, durable: true });
    t.same(await readdir(b.mountpoint), []);
    t.match((await b.ostraka(['unmount', CLUSTER], true)).stderr, /not mounted on this node/);
    t.match(await b.json('status', FIRST), { mountpoint: null });
    await a.ostraka(['check', FIRST, '--data']);
  });

  await t.test('Ctrl-C as soon as a foreground mount is there unmounts it', async (t) => {
    const args = ['mount', CLUSTER, b.mountpoint, '--foreground'];
    const command = new ForegroundCommand(t, args, environmentIn(b.folder));
    await command.mounts(b.mountpoint);
    command.signal('SIGINT');
    t.equal(await command.ended, 0);
    t.notOk(isMounted(b.mountpoint));
  });
  for (const node of nodes) t.notMatch(await node.logs(), /internal error/);
});
