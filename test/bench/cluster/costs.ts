/**
 * Measures the processor time that a PUT costs each process of a cluster whose partition has its log in a further etcd.
 */
import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';
import { KiB } from '../../../src/base/limits.js';
import { findHead } from '../../../src/cluster/log/layout.js';
import { TestEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { sleep, type Teardown } from '../../support/pool.js';
import { BenchClient } from '../s3/client.js';

const WRITERS = 32;
/** The first size passes through the log and is packed later. The second gets shards of its own. */
const LOADS = [
  { bytes: KiB, count: 6000 },
  { bytes: 256 * KiB, count: 600 },
] as const;
const IDLE_MS = 5000;
const TICK_MS = 10;

/** @param path below /proc */
async function cpuMs(path: string): Promise<number> {
  const fields = (await readFile(`/proc/${path}/stat`, 'utf8')).split(') ')[1]?.split(' ') ?? [];
  return (Number(fields[11]) + Number(fields[12])) * TICK_MS;
}

async function familyMs(pid: unknown): Promise<number> {
  const children = (await readFile(`/proc/${String(pid)}/task/${String(pid)}/children`, 'utf8'))
    .split(' ')
    .filter(Boolean);
  return (await Promise.all([cpuMs(String(pid)), ...children.map(familyMs)])).reduce((sum, ms) => sum + ms);
}

async function put(client: BenchClient, bytes: number, count: number): Promise<void> {
  let number = 0;
  const writer = async (): Promise<void> => {
    while (number < count) {
      number++;
      await client.put('photos', { key: `folder-${number % 100}/${randomUUID()}.jpg`, number, bytes });
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, writer));
}

/** Returns the head and the rows of a table. */
export async function measureCosts(t: Teardown): Promise<[string[], string[][]]> {
  const [further, { etcd, nodes }] = await Promise.all([TestEtcd.start(t), loopbackCluster(t, 3, ['--lease', '30'])]);
  const [leader, receiver] = nodes as [LoopbackNode, LoopbackNode];
  await leader.lead(0);
  await leader.ostraka(['cluster', 'etcd', 'set', CLUSTER, 'further', '--members', further.settings.endpoints.join()]);
  await leader.ostraka(['cluster', 'partition', 'add', CLUSTER, '--log-etcd', 'further']);
  await leader.lead(1);
  await leader.ostraka(['bucket', 'create', `${CLUSTER}.1`, 'photos']);
  const key = await leader.json<NewKeyReport>('key', 'create', CLUSTER, 'writer', '--admin');
  const client = new BenchClient(Number(new URL(receiver.endpoint).port), {
    accessKeyId: key.access_key,
    secretAccessKey: key.secret_key,
  });
  const report = await leader.report();
  const kv = await etcd.connect(CLUSTER);
  const daemon = String(report.partitions[1]?.pid);
  const meters: [string, () => Promise<number>][] = [
    ["the daemon's event loop, ms", () => cpuMs(`${daemon}/task/${daemon}`)],
    ["the leader's whole node, ms", () => familyMs(report.nodes[0]?.pid)],
    ["of that, the node's own process, ms", () => cpuMs(String(report.nodes[0]?.pid))],
    ['a follower that also receives the requests, ms', () => familyMs(report.nodes[1]?.pid)],
    ['the other follower, ms', () => familyMs(report.nodes[2]?.pid)],
    ["the log's etcd, ms", () => cpuMs(String(further.members[0]?.pid))],
    ['the first etcd, ms', () => cpuMs(String(etcd.members[0]?.pid))],
    ['bytes of log', async () => (await findHead(kv, 1))?.logBytes ?? 0],
    ['elapsed ms', async () => performance.now()],
  ];
  const rows = meters.map(([name]) => [name]);
  const addColumn = async (divisor: number, work: () => Promise<unknown>): Promise<void> => {
    const before = await Promise.all(meters.map(([, read]) => read()));
    await work();
    for (const [at, [, read]] of meters.entries()) {
      rows[at]?.push((((await read()) - (before[at] ?? 0)) / divisor).toFixed(2));
    }
  };
  for (const { bytes, count } of LOADS) {
    await put(client, bytes, count / 2);
    await addColumn(count, () => put(client, bytes, count));
  }
  client.close();
  await sleep(IDLE_MS);
  await addColumn(IDLE_MS / 1000, () => sleep(IDLE_MS));
  return [['Cost', ...LOADS.map(({ bytes }) => `a PUT of ${bytes / KiB} KiB`), 'an idle second'], rows];
}
