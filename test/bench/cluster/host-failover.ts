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

/** Returns the mean seconds for each signal. Each host fails once, because one of them also leads etcd. */
export async function measureFailover(machines: Machines, { clients, command }: Started): Promise<Map<string, number>> {
  const buckets = HOSTS.map((_, partition) => `part-${partition}`);
  for (const [partition, bucket] of buckets.entries()) {
    await machines.run('h1', `${command} bucket create big.${partition} ${bucket} --owner bench`);
  }
  const isBalanced = async (): Promise<boolean> => {
    const { health, partitions } = await machines.json<ClusterStatus>('h1', `${command} status big`);
    return health === 'good' && new Set(partitions.map(({ leader }) => leader)).size === HOSTS.length;
  };

  const means = new Map<string, number>();
  for (const signal of ['SIGKILL', 'SIGSTOP'] as const) {
    for (const [at, host] of HOSTS.entries()) {
      await until('each host leads a healthy partition', isBalanced, LIMIT_MS, 1000);
      await sleep(REST_MS);
      const client = must(clients[(at + 1) % clients.length], 'there is another host');
      const write = (bucket: string) =>
        until('a write succeeds', () => client.put(bucket, SAMPLE).then(() => true), LIMIT_MS, RETRY_MS);
      const pids = await processesOf(machines.folder(host));
      // No process may see another one end.
      for (const pid of pids) kill(pid, 'SIGSTOP');
      for (const pid of pids) kill(pid, signal);
      const startMs = performance.now();
      await Promise.all(buckets.map(write));
      const seconds = (performance.now() - startMs) / 1000;
      process.stderr.write(`${host}, ${signal}: ${seconds.toFixed(1)} s\n`);
      means.set(signal, (means.get(signal) ?? 0) + seconds / HOSTS.length);

      if (signal === 'SIGKILL') await machines.run(host, `${command} cluster start big`);
      else pids.forEach((pid) => kill(pid, 'SIGCONT'));
    }
  }
  return means;
}
