/**
 * Asks the leaders of all partitions for their status. It does not wait for an election, so that one failure cannot
 * hide the rest.
 */
import { ControlClient } from '../../../admin/socket/control-client.js';
import { limitWait } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import type { KeyValueStore } from '../../api/key-value.js';
import { partitionName } from '../../../pool/config/partition-name.js';
import type { Peers } from '../../peers/peers.js';
import { findHosts, hostReports, presentHosts } from '../../registry/hosts.js';
import { partitionsOf } from '../../registry/registry.js';
import { holderReports } from '../../registry/report.js';
import type { WatchedCluster } from '../../registry/watch-cluster.js';
import { backupGaps } from '../../../admin/monitoring/api/backup-gaps.js';
import type { StatusReport } from '../../../admin/monitoring/api/status-report.js';
import type { ClusterStatus, PartitionStatus } from '../../../admin/monitoring/api/whole-cluster.js';
import { storeIn } from '../../registry/host-stores.js';

/** A leader waits only a few seconds for a slow store. The console gives up after 30 s. */
const STATUS_MS = 20_000;
/** With this many for each partition, the status of the largest cluster fits into one control message. */
const PROBLEMS_MAX = 5;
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

export async function clusterStatus(kv: KeyValueStore, view: WatchedCluster, peers: Peers): Promise<ClusterStatus> {
  const { registry } = view;
  const { config, nodes, alive } = registry;
  // Without etcd, no partition answers either.
  const known = view.failure === undefined ? await findHosts(kv) : undefined;
  const hosts = known === undefined ? [] : hostReports(known);
  // A partition learns only by reading that a store has lost shards.
  const present = known === undefined ? [] : presentHosts(known.list);
  const failingHosts = present.filter(({ id }) => known?.states.get(id)?.health === 'failing');
  let reliesOnFailingStore = false;

  const backupsOf = new Map<number, StatusReport['backups']>();
  const statusOf = async (partition: number): Promise<PartitionStatus> => {
    const leader = view.leaderOf(partition)?.name ?? null;
    const lagging = holderReports(registry, partition)
      .filter(({ node, state }) => state === 'behind' && node !== leader)
      .map(({ node }) => node);
    const place = { partition, pool: partitionName(config.name, partition), leader, lagging_nodes: lagging };
    try {
      const {
        health,
        problems,
        used_bytes,
        dedup,
        objects,
        snapshots,
        backups,
        disks,
        disks_may_fail = null,
      } = await askLeader(peers, partition);
      const failing = failingHosts.filter((host) => storeIn({ disks }, host)?.rebuild?.state !== 'rebuilt').length;
      if (failing > 0) reliesOnFailingStore = true;
      backupsOf.set(partition, backups);
      return {
        ...place,
        health,
        error: null,
        problems: problems.slice(0, PROBLEMS_MAX),
        disks_may_fail: remainingTolerance(disks_may_fail, failing),
        used_bytes,
        dedup_saved_bytes: dedup?.saved_bytes ?? null,
        objects,
        snapshots: snapshots?.count ?? null,
      };
    } catch (thrown) {
      return {
        ...place,
        health: 'unknown',
        error: asOperatingError(thrown).message,
        problems: [],
        disks_may_fail: null,
        used_bytes: null,
        dedup_saved_bytes: null,
        objects: null,
        snapshots: null,
      };
    }
  };

  const answers = await Promise.all(partitionsOf(view).map(statusOf));
  const gaps = backupGaps(
    config.name,
    answers.map(({ partition }) => backupsOf.get(partition)),
  );
  const partitions = answers.map((each, at): PartitionStatus => {
    const message = gaps[at];
    if (message === undefined) return each;
    const problems = [...each.problems, { code: 'no-backup', health: 'degraded', message } as const];
    return { ...each, health: each.health === 'good' ? 'degraded' : each.health, problems };
  });

  const offline = [...nodes.keys()].filter((node) => !alive.has(node));
  const full = [...nodes.keys()].filter((node) => alive.get(node)?.full === true);
  const hostProblems = hosts.flatMap(({ name: host, online, problems }) => {
    const messages = online ? problems : ['It is offline.', ...problems];
    return messages.slice(0, PROBLEMS_MAX).map((message) => ({ host, message }));
  });

  const impaired = [...offline, ...full, ...hostProblems, ...partitions.flatMap((each) => each.lagging_nodes)];
  const found = partitions.map(({ health, error }) => (error === null ? health : 'failing'));
  if (impaired.length > 0) found.push('degraded');
  if (reliesOnFailingStore) found.push('endangered');
  return {
    cluster: config.name,
    health: WORST_FIRST.find((each) => found.includes(each)) ?? 'good',
    offline_nodes: offline,
    full_nodes: full,
    ...(known && { host_problems: hostProblems }),
    partitions,
  };
}
