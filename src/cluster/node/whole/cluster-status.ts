/**
 * The one report on a whole cluster: what the leaders of its partitions say, and what etcd knows of its machines. It
 * does not wait for an election, so that one failure cannot hide the rest.
 */
import { fanOut } from '../../../admin/api/fan-out.js';
import { ControlClient } from '../../../admin/socket/control-client.js';
import { limitWait } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import type { KeyValueStore } from '../../api/key-value.js';
import { partitionName } from '../../../pool/config/partition-name.js';
import type { Peers } from '../../peers/peers.js';
import type { HostRecord } from '../../registry/hosts.js';
import { laggingNodes, PROBLEMS_MAX, problemsOfCluster, zonesOfServices } from '../../registry/problems.js';
import { listPartitions } from '../../registry/registry.js';
import { readMachines } from '../../registry/report.js';
import type { WatchedCluster } from '../../registry/watch-cluster.js';
import { backupGaps } from '../../../admin/monitoring/api/backup-gaps.js';
import type { StatusReport } from '../../../admin/monitoring/api/status-report.js';
import type { ClusterProblem, ClusterStatus, PartitionStatus } from '../../../admin/monitoring/api/whole-cluster.js';
import { findHostStore, listHostStores } from '../../registry/host-stores.js';
import { diskName } from '../../../admin/monitoring/health/verdict.js';
import { type HealthProblem } from '../../../admin/monitoring/api/status-report.js';

/** A leader waits only a few seconds for a slow store. The console gives up after 30 s. */
const STATUS_MS = 20_000;
const WORST_FIRST = ['failing', 'endangered', 'degraded', 'unknown'] as const;

async function askLeader(peers: Peers, partition: number): Promise<StatusReport> {
  const { view, clock } = peers;
  // Without etcd, the node knows only who led earlier (I8).
  if (view.failure !== undefined) throw view.failure;
  const obstacle = view.leaderOf(partition) === undefined ? view.whyLeaderless(partition) : undefined;
  if (obstacle !== undefined) throw obstacle;

  const socket = await peers.attempt(partition, 'control');
  const cancel = limitWait(clock, STATUS_MS, () =>
    socket.destroy(new OperatingError('ETIMEDOUT', 'its leader took too long')),
  );
  try {
    return await ControlClient.over(socket).request({ verb: 'status' });
  } finally {
    cancel();
    socket.destroy();
  }
}

/** Subtracts the failing stores from a partition's own figure, but does not take it below zero. */
function remainingTolerance(disksMayFail: number | null, failingStores: number): number | null {
  if (disksMayFail === null || disksMayFail <= 0) return disksMayFail;
  return Math.max(0, disksMayFail - failingStores);
}

/**
 * Returns the space of a whole cluster. The partitions share the real space of a host's store. A size that the operator
 * has given is divided among them.
 */
export function sumClusterSpace(
  all: readonly StatusReport[],
  sharesStores: boolean,
): NonNullable<ClusterStatus['space']> {
  const sum = (figure: (status: StatusReport) => number): number =>
    all.reduce((total, each) => total + figure(each), 0);
  const used_bytes = sum((each) => each.used_bytes);
  if (all.some((each) => each.space_unknown === true || !each.space)) {
    return { used_bytes, usable_bytes: null, free_bytes: null };
  }
  if (!sharesStores) {
    return { used_bytes, usable_bytes: sum((each) => each.usable_bytes), free_bytes: sum((each) => each.free_bytes) };
  }
  const freeNow = Math.min(...all.map((each) => each.space?.free_bytes ?? 0));
  return {
    used_bytes,
    usable_bytes: Math.min(...all.map((each) => each.usable_bytes)),
    free_bytes: freeNow + sum((each) => each.space?.reclaimable_bytes ?? 0),
  };
}

type Figures = Omit<PartitionStatus, 'partition' | 'pool' | 'leader' | 'lagging_nodes'>;

function unanswered(error: OperatingError | undefined): Figures {
  return {
    health: 'unknown',
    error: error?.message ?? 'it is being added',
    problems: [],
    disks_may_fail: null,
    used_bytes: null,
    dedup_saved_bytes: null,
    objects: null,
    snapshots: null,
  };
}

/** Names a store by its host. An address tells the operator little, and has the endpoint with which the host joined. */
function withHostName(problem: HealthProblem, status: StatusReport, records: readonly HostRecord[]): HealthProblem {
  const { disk, fault } = problem;
  const host = records.find((each) => listHostStores(status, each).some(({ number }) => number === disk));
  if (host === undefined || disk === undefined || fault === undefined) return problem;
  const name = diskName({ role: 'data', number: disk, path: `the store of "${host.name}"` });
  return { ...problem, message: `${name} ${fault}` };
}

function figuresOf(
  status: StatusReport,
  records: readonly HostRecord[],
  failingStores: number,
  backupGap: string | undefined,
): Figures {
  const problems = status.problems.slice(0, PROBLEMS_MAX).map((each) => withHostName(each, status, records));
  if (backupGap !== undefined) problems.push({ code: 'no-backup', health: 'degraded', message: backupGap });
  return {
    health: status.health === 'good' && backupGap !== undefined ? 'degraded' : status.health,
    error: null,
    problems,
    disks_may_fail: remainingTolerance(status.disks_may_fail ?? null, failingStores),
    used_bytes: status.used_bytes,
    dedup_saved_bytes: status.dedup?.saved_bytes ?? null,
    objects: status.objects,
    snapshots: status.snapshots?.count ?? null,
  };
}

export async function clusterStatus(kv: KeyValueStore, view: WatchedCluster, peers: Peers): Promise<ClusterStatus> {
  const [read, { covered, missing }] = await Promise.all([
    view.failure ?? readMachines(kv).catch(asOperatingError),
    fanOut({ partitions: () => listPartitions(view), order: 'together' }, (partition) => askLeader(peers, partition)),
  ]);
  const { registry } = view;
  const { name } = registry.config;
  const machines = read instanceof OperatingError ? undefined : read;
  const { hosts, records = [] } = machines ?? {};
  // A partition learns only by reading that a store has lost shards.
  const failingHosts = records.filter((_, at) => hosts?.[at]?.health === 'failing');
  const failingIn = (status: StatusReport): number =>
    failingHosts.filter((host) => findHostStore(status, host)?.rebuild?.state !== 'rebuilt').length;
  const gaps = backupGaps(
    name,
    listPartitions(view).map((partition) => covered.get(partition)?.backups),
  );
  const partitions = listPartitions(view).map((partition): PartitionStatus => {
    const status = covered.get(partition);
    const figures =
      status === undefined
        ? unanswered(missing.get(partition))
        : figuresOf(status, records, failingIn(status), gaps[partition]);
    const leader = view.leaderOf(partition)?.name ?? null;
    return {
      partition,
      pool: partitionName(name, partition),
      leader,
      lagging_nodes: laggingNodes(registry, partition),
      ...figures,
    };
  });

  const all = [...covered.values()];
  const reliesOnFailingStore = all.some((status) => failingIn(status) > 0);
  const problems = problemsOfCluster(registry, read).map((each): ClusterProblem =>
    each.code === 'host' && !reliesOnFailingStore ? { ...each, health: 'degraded' } : each,
  );
  const found = [
    ...problems.map(({ health }) => health),
    ...partitions.map(({ health, error }) => (error === null ? health : 'failing')),
  ];
  const isComplete = all.length === partitions.length && machines !== undefined;
  const zones = all.map((status) => remainingTolerance(status.survival?.zones_may_fail ?? null, failingIn(status)));
  zones.push(isComplete ? zonesOfServices(registry, machines) : null);
  const subjectsOf = (code: ClusterProblem['code']): string[] =>
    problems.filter((each) => each.code === code).map(({ subject }) => subject);
  const hostProblems = hosts?.flatMap(({ name: host, online, problems: own }) => {
    const messages = online ? own : ['It is offline.', ...own];
    return messages.slice(0, PROBLEMS_MAX).map((message) => ({ host, message }));
  });
  return {
    cluster: name,
    health: WORST_FIRST.find((each) => found.includes(each)) ?? 'good',
    offline_nodes: subjectsOf('node-offline'),
    full_nodes: subjectsOf('node-full'),
    host_problems: hostProblems,
    problems,
    space: isComplete ? sumClusterSpace(all, hosts !== undefined) : null,
    zones_may_fail: zones.every((figure) => figure !== null) ? Math.min(...zones) : null,
    hosts,
    partitions,
  };
}
