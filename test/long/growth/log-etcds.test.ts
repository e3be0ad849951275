/** A cluster with two etcds, both with passwords, keeps a linearizable history through the faults of either. */
import { CreateBucketCommand, ListObjectsV2Command, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';
import { must } from '../../../src/base/assert.js';
import { readClusterReport } from '../../../src/cluster/registry/report.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { History, Load, s3ClientOf } from '../../support/cluster/rig/load.js';
import { until } from '../../support/pool.js';
import { kill } from '../../support/run.js';
import { freePort } from '../../support/ports.js';

const LIMIT_MS = 200_000;
const BUCKETS = ['first', 'second'];

async function start() {
  const further = await TestEtcd.start(t, { auth: true, flags: ['--quota-backend-bytes', '12000000'] });
  const { etcd, nodes } = await loopbackCluster(t, 2, ['--lease', '10'], { auth: true });
  const [one, two] = nodes as [LoopbackNode, LoopbackNode];
  const member = must(further.members[0], 'it has one');
  const set = (url = member.url) => one.ostraka(['cluster', 'etcd', 'set', CLUSTER, 'further', '--members', url]);
  const newClient = async (name: string, through: readonly LoopbackNode[]) => {
    const key = await one.json<NewKeyReport>('key', 'create', CLUSTER, name, '--admin');
    const clients = through.map(({ endpoint }) =>
      s3ClientOf(endpoint, { accessKeyId: key.access_key, secretAccessKey: key.secret_key }),
    );
    t.teardown(() => clients.forEach((each) => each.destroy()));
    return { id: key.access_key, clients, client: must(clients[0], 'a node was given') };
  };
  const { client, clients } = await newClient('writer', nodes);
  await client.send(new CreateBucketCommand({ Bucket: 'first' }));
  await set();
  await one.ostraka(['cluster', 'partition', 'add', CLUSTER, '--log-etcd', 'further']);
  await client.send(new CreateBucketCommand({ Bucket: 'second' }));
  return { etcd, further, member, one, two, set, newClient, client, clients, kv: await etcd.connect(CLUSTER) };
}

if (lacksEtcd() !== false) {
  t.plan(0, String(lacksEtcd()));
} else {
  t.setTimeout(2_200_000);
  const { etcd, further, member, one, two, set, newClient, client, clients, kv } = await start();
  const history = new History();
  const write = (path: string) => history.insist(() => history.write(client, path, history.newValue(150_000)));
  const verify = async (): Promise<unknown> =>
    history.readAll([client]).then(() => [history.violations(), history.unexpected]);
  const recover = async (): Promise<void> => {
    await until('the node has halted', async () => (await readClusterReport(kv)).nodes[0]?.halted === true, LIMIT_MS);
    for (const words of [['stop'], ['recover', '--yes'], ['serve']]) await one.ostraka([...words, CLUSTER]);
  };

  await t.test('a leader is paused and replaced under load', async (t) => {
    t.match(await one.json('bucket', 'list', CLUSTER), [{ partition: 0 }, { partition: 1 }]);
    await two.lead(1);
    const load = new Load(history, BUCKETS);
    t.teardown(() => load.stop());
    for (const each of clients) load.through(each);
    await load.progress(clients, 5);
    const { nodes, partitions } = await readClusterReport(kv);
    const pids = [nodes[1]?.pid, partitions[1]?.pid].map((pid) => must(pid ?? undefined, 'it runs'));
    for (const pid of pids) kill(pid, 'SIGSTOP');
    await load.progress([client], 5);
    for (const pid of pids) kill(pid, 'SIGCONT');
    await load.progress(clients, 5);
    await two.ostraka(['stop', CLUSTER]);
    await load.progress([client], 5);
    await load.stop();
    t.same(await verify(), [{}, []]);
  });

  await t.test('a bucket moves between the etcds under load, and back', async (t) => {
    const load = new Load(history, ['first']);
    t.teardown(() => load.stop());
    load.through(client);
    for (const to of ['1', '0']) {
      await load.progress([client], 5);
      await one.ostraka(['bucket', 'move', CLUSTER, 'first', '--to', to]);
    }
    await load.stop();
    t.same(await verify(), [{}, []]);
  });

  await t.test('the further etcd is full', async (t) => {
    const guest = await newClient('guest', [one]);
    const list = () => guest.client.send(new ListObjectsV2Command({ Bucket: 'second' }));
    await list();
    await further.fill();
    await t.rejects(client.send(new PutObjectCommand({ Bucket: 'second', Key: 'refused', Body: 'x' })));
    await write('first/while-full');
    t.same(await verify(), [{}, []]);
    t.match((await one.report()).problems, [/etcd "further" has used up its quota/]);
    await one.ostraka(['key', 'delete', CLUSTER, guest.id]);
    await t.rejects(list(), { name: 'InvalidAccessKeyId' });
    await further.relieve();
    await write('second/after-full');
  });

  await t.test('it is down while the node starts, and returns at another address', async (t) => {
    await one.ostraka(['stop', CLUSTER]);
    await member.kill();
    await one.ostraka(['serve', CLUSTER]);
    await write('first/while-down');
    t.match((await one.ostraka(['cluster', 'status', CLUSTER])).stdout, /etcd "further" is unreachable/);
    const url = `http://127.0.0.1:${await freePort()}`;
    member.start('--listen-client-urls', url, '--advertise-client-urls', url);
    await until('it is accepted', () => set(url).then(() => true), LIMIT_MS);
    await write('second/moved');
    await member.kill();
    member.start();
    await further.ready();
    await set();
    await write('second/moved-back');
  });

  await t.test('it is restored from a snapshot', async (t) => {
    const snapshot = await further.snapshot();
    await write('second/after-snapshot');
    await further.restore(snapshot);
    await recover();
    t.same(await verify(), [{}, []]);
  });

  await t.test('it is lost', async (t) => {
    await write('second/before-loss');
    await further.wipe();
    await recover();
    t.same(await verify(), [{}, []]);
  });

  await t.test('the first etcd is restored from a snapshot', async (t) => {
    const snapshot = await etcd.snapshot();
    await one.ostraka(['bucket', 'create', `${CLUSTER}.1`, 'third']);
    await write('third/new');
    await etcd.restore(snapshot);
    await recover();
    t.same(await verify(), [{}, []]);
    t.match(await one.report(), { partitions: [{}, { log_etcd: 'further' }] });
  });
}
