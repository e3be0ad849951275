/** Builds the report on a cluster from etcd alone. */
import type { ClusterReport, EtcdReport, NodeReport, PartitionReport } from '../api/cluster-report.js';
import type { KeyValueStore } from '../api/key-value.js';
import { partitionName } from '../api/partition-name.js';
import { partitionsOf, readRegistry, type Registry } from './registry.js';

function nodeReports({ nodes, alive, leaders }: Registry): NodeReport[] {
  return [...nodes].map(([name, { zone, host, port }]) => {
    const running = alive.get(name);
    return {
      name,
      zone: zone ?? null,
      address: `https://${host.includes(':') ? `[${host}]` : host}:${port}`,
      online: running !== undefined,
      pid: running?.pid ?? null,
      version: running?.version ?? null,
      endpoint: running?.endpoint ?? null,
      leads: [...leaders].flatMap(([partition, { node }]) => (node === name ? [partition] : [])).sort((a, b) => a - b),
      up_to_date: running?.upToDate ?? [],
    };
  });
}

function partitionReports({ config, leaders, preferred }: Registry): PartitionReport[] {
  return partitionsOf(config).map((number) => {
    const { node = null, pid = null } = leaders.get(number) ?? {};
    return {
      number,
      pool: partitionName(config.name, number),
      leader: node,
      ready: pid !== null,
      pid,
      preferred: preferred.get(number) ?? null,
    };
  });
}

/** It never rejects. */
export async function readEtcdReports(kv: KeyValueStore): Promise<EtcdReport[]> {
  return (await kv.endpoints()).map(({ databaseBytes, ...rest }) => ({
    ...rest,
    online: rest.error === null,
    database_bytes: databaseBytes,
  }));
}

/** @throws OperatingError as `readRegistry` */
export async function readClusterReport(kv: KeyValueStore): Promise<ClusterReport> {
  const [registry, etcd] = await Promise.all([readRegistry(kv), readEtcdReports(kv)]);
  const { name, encrypted, leaseSeconds } = registry.config;
  return { name, encrypted, lease_seconds: leaseSeconds, etcd, nodes: nodeReports(registry), partitions: partitionReports(registry) };
}
