/** Builds the report on a cluster from etcd alone. */
import type {
  ClusterReport,
  EtcdReport,
  HolderReport,
  NodeReport,
  PartitionReport,
} from '../../admin/monitoring/api/cluster-report.js';
import { FULL_HINT, type KeyValueStore } from '../api/key-value.js';
import { findLogEtcd } from '../api/log-etcds.js';
import { partitionName } from '../../pool/config/partition-name.js';
import { findHosts, type HostRecord, hostReports, presentHosts } from './hosts.js';
import { listPartitions, readRegistry, type ClusterRegistry } from './registry.js';
import { hasReplica, listReplicaHolders, isUpToDate } from './replica-plan.js';
import { rollbackProblem } from './rollback.js';

function nodeReports({ nodes, alive, leaders }: ClusterRegistry): NodeReport[] {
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
      halted: running?.halted === true,
    };
  });
}

/** Returns the nodes that hold a replica of a partition, or should, each with its state. */
export function holderReports(registry: ClusterRegistry, partition: number): HolderReport[] {
  const holders = listReplicaHolders(registry, partition);
  return [...registry.nodes.keys()].flatMap((node): HolderReport[] => {
    if (!holders.includes(node)) return hasReplica(registry, node, partition) ? [{ node, state: 'extra' }] : [];
    if (isUpToDate(registry, node, partition)) return [{ node, state: 'current' }];
    return [{ node, state: registry.alive.has(node) ? 'behind' : 'offline' }];
  });
}

function partitionReports(registry: ClusterRegistry): PartitionReport[] {
  const { config, leaders, preferred } = registry;
  return listPartitions(config).map((number) => {
    const { node = null, pid = null } = leaders.get(number) ?? {};
    const logEtcd = findLogEtcd(registry.logEtcds, number);
    return {
      number,
      ...(logEtcd && { log_etcd: logEtcd.name }),
      pool: partitionName(config.name, number),
      leader: node,
      ready: pid !== null,
      pid,
      preferred: preferred.get(number) ?? null,
      holders: holderReports(registry, number),
    };
  });
}

/** Returns a report on each endpoint of etcd. It never rejects. */
export async function readEtcdReports(kv: KeyValueStore): Promise<EtcdReport[]> {
  return (await kv.endpoints()).map(({ databaseBytes, ...rest }) => ({
    ...rest,
    online: rest.error === null,
    database_bytes: databaseBytes,
  }));
}

async function readFurtherReports(kv: KeyValueStore): Promise<EtcdReport[]> {
  const further = (await kv.logEtcds?.all()) ?? [];
  const reports = further.map(async (each) =>
    (await readEtcdReports(each.kv)).map((member) => ({ ...member, label: each.name })),
  );
  return (await Promise.all(reports)).flat();
}

function alarmProblem(alarm: string, label: string | undefined): string {
  const [etcd, where] = label === undefined ? ['etcd', ''] : [`etcd "${label}"`, ' in its partitions'];
  return alarm === 'NOSPACE'
    ? `${etcd} has used up its quota (NOSPACE), so nothing can be changed and no leader can be elected${where}. ${FULL_HINT}`
    : `${etcd} has raised the alarm ${alarm}. See "etcdctl alarm list".`;
}

export function etcdProblems({ rollback, logEtcds = [] }: ClusterRegistry, etcd: readonly EtcdReport[]): string[] {
  const alarms = new Set(etcd.flatMap((member) => member.alarms.map((alarm) => alarmProblem(alarm, member.label))));
  const away = logEtcds
    .filter(({ name }) => !etcd.some(({ label, online }) => label === name && online))
    .map(
      ({ name }) =>
        `etcd "${name}" is unreachable or has no majority, so its partitions serve nothing. Check its members.`,
    );
  return [...(rollback === undefined ? [] : [rollbackProblem(rollback)]), ...alarms, ...away];
}

/** The state of etcd's members and of the hosts. */
export interface Machines extends Pick<ClusterReport, 'etcd' | 'hosts'> {
  readonly records: readonly HostRecord[];
}

/** Asks the members of etcd, and reads what the hosts say of themselves. @throws OperatingError */
export async function readMachines(kv: KeyValueStore): Promise<Machines> {
  const [found, ...members] = await Promise.all([findHosts(kv), readEtcdReports(kv), readFurtherReports(kv)]);
  const etcd = members.flat();
  if (found === undefined) return { etcd, records: [] };
  const hosts = hostReports(found).map((host) => ({ ...host, etcd: etcd.find(({ url }) => url === host.etcd)?.url }));
  return { etcd, hosts, records: presentHosts(found.list) };
}

function fullNodes({ alive }: ClusterRegistry): string[] {
  const full = [...alive].filter(([, record]) => record.full === true);
  return full.map(
    ([name]) => `The system disk of node "${name}" is full or read-only, so the node cannot keep its replicas current.`,
  );
}

/** Returns the report of `ostraka cluster status`. @throws OperatingError as `readRegistry` */
export async function readClusterReport(kv: KeyValueStore): Promise<ClusterReport> {
  const [registry, { etcd, hosts }] = await Promise.all([readRegistry(kv), readMachines(kv)]);
  const { name, encrypted, leaseSeconds } = registry.config;
  return {
    name,
    encrypted,
    lease_seconds: leaseSeconds,
    halted: registry.rollback !== undefined,
    problems: [...etcdProblems(registry, etcd), ...fullNodes(registry)],
    etcd,
    ...(hosts && { hosts }),
    nodes: nodeReports(registry),
    partitions: partitionReports(registry),
  };
}
