/** Measures how soon three hosts take writes for all partitions again, after the loss of one. */
import type { ClusterStatus } from '../../../src/admin/monitoring/api/whole-cluster.js';
import { must } from '../../../src/base/assert.js';
import { KiB } from '../../../src/base/limits.js';
import type { Machines } from '../../support/cluster/rig/machines.js';
import { sleep, until } from '../../support/pool.js';
import { kill } from '../../support/run.js';
import { processesOf } from '../s3/usage.js';
import { HOSTS, type Started } from './three-hosts.js';

const LIMIT_MS = 300_000;
const RETRY_MS = 100;
/** The standby has loaded its code by then, and the connections to etcd are steady. */
const REST_MS = 12_000;
const SAMPLE = { key: 'probe', number: 0, bytes: 150 * KiB };

const FAULTS = ['killed', 'stopped', 'cut off'] as const;

type Fault = (typeof FAULTS)[number];

/** Makes a host fail, and returns the function that brings it back. */
async function fail(machines: Machines, { command }: Started, host: string, fault: Fault): Promise<() => unknown> {
  if (fault === 'cut off') {
    await machines.network.cutOff(machines.place(host));
    return () => machines.network.reconnect(machines.place(host));
  }
  const pids = await processesOf(machines.folder(host));
  // No process may see another one end.
  for (const pid of pids) kill(pid, 'SIGSTOP');
  if (fault === 'stopped') return () => pids.forEach((pid) => kill(pid, 'SIGCONT'));
  for (const pid of pids) kill(pid, 'SIGKILL');
  return () => machines.run(host, `${command} cluster start big`);
}

/** Returns the mean seconds for each fault. Each host fails once, because one of them also leads etcd. */
export async function measureFailover(machines: Machines, started: Started): Promise<Map<Fault, number>> {
  const { clients, command } = started;
  const buckets = HOSTS.map((_, partition) => `part-${partition}`);
  for (const [partition, bucket] of buckets.entries()) {
    await machines.run('h1', `${command} bucket create big.${partition} ${bucket} --owner bench`);
  }
  const isBalanced = async (): Promise<boolean> => {
    const { health, partitions } = await machines.json<ClusterStatus>('h1', `${command} status big`);
    const leaders = partitions.map(({ leader }) => leader);
    return health === 'good' && HOSTS.every((host) => leaders.includes(host));
  };
  // The loss of a host that leads nothing would count as a very fast failover.
  const staysBalanced = async (): Promise<boolean> => {
    if (!(await isBalanced())) return false;
    await sleep(REST_MS);
    return isBalanced();
  };

  const means = new Map<Fault, number>();
  for (const fault of FAULTS) {
    for (const [at, host] of HOSTS.entries()) {
      await until('each host leads a healthy partition', staysBalanced, LIMIT_MS, 1000);
      const client = must(clients[(at + 1) % clients.length], 'there is another host');
      const write = (bucket: string) =>
        until('a write succeeds', () => client.put(bucket, SAMPLE).then(() => true), LIMIT_MS, RETRY_MS);
      const bringBack = await fail(machines, started, host, fault);
      const startMs = performance.now();
      await Promise.all(buckets.map(write));
      const seconds = (performance.now() - startMs) / 1000;
      process.stderr.write(`${host}, ${fault}: ${seconds.toFixed(1)} s\n`);
      means.set(fault, (means.get(fault) ?? 0) + seconds / HOSTS.length);
      await bringBack();
    }
  }
  return means;
}
