/** Waits until the cluster has been seen in the state that a command is about to report (I15). */
import { systemClock } from '../../base/async/clock.js';
import { asOperatingError, isErrno } from '../../base/errors.js';
import { retry, steady } from '../../base/tasks/backoff.js';
import { activeHosts, hostReports, presentHosts } from '../registry/hosts.js';
import { listPartitions, readRegistry, type ClusterRegistry } from '../registry/registry.js';
import { listNodeVersions, refuseOutdatedNodes } from '../registry/releases.js';
import { holderReports } from '../registry/report.js';
import type { StatusReport } from '../../admin/monitoring/api/status-report.js';
import { rollbackError } from '../registry/rollback.js';
import type { HostConnection, Waiting } from './machine/connection.js';
import { checkMember, checkRelease, findEtcdMember, nextChange } from './etcd/member.js';
import { hasEtcdData } from './etcd/process.js';
import { checkMayJoin, installedRelease, memberReleases } from './etcd/releases.js';
import { lagWarnings, stepBackWarnings } from './etcd/upgrade.js';
import { wantedMembers } from './etcd/vote-plan.js';
import type { Host } from './machine/host.js';
import { POLL_MS } from './machine/limits.js';
import { partitionStates } from './machine/pools.js';
import { findProcess } from './machine/processes.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

/** A command waits this long for the host's member of etcd, before it says what is wrong with it. */
const ETCD_START_MS = 10_000;

interface Wanted {
  /** A rebuild must not wait for etcd, which takes no member while another is down. */
  readonly ignoresEtcd?: boolean;
  readonly withNodes?: boolean;
}

/** Throws if the cluster is halted after a rollback of etcd, because waiting is then of no use. */
export function refuseHalted(rollback: ClusterRegistry['rollback']): void {
  if (rollback !== undefined) throw rollbackError(rollback);
}

function whileEtcdStarts(check: () => Promise<void>): Promise<void> {
  const endMs = systemClock.monotonicMs() + ETCD_START_MS;
  return retry(systemClock, steady(POLL_MS), check, () => systemClock.monotonicMs() < endMs);
}

/**
 * Checks that this host's member of etcd runs or can start. The supervisor cannot report this while etcd has no
 * majority. It gets some time, because its PATH may differ.
 * @throws OperatingError with the reason why the installed etcd is not started on the member's data
 */
export function checkEtcdStarts(connection: HostConnection): Promise<void> {
  const { host } = connection;
  return whileEtcdStarts(async () => {
    const isRunning = (await findProcess(host, 'etcd')) !== undefined;
    if (!isRunning && (await hasEtcdData(host))) await checkRelease(connection);
  });
}

/**
 * Returns the warnings about the installed release of etcd. They need no member of etcd, so a command can print them
 * before it waits for a majority.
 */
export async function releaseWarnings(host: Host): Promise<string[]> {
  if (!(await hasEtcdData(host))) return [];
  // The supervisor reports a missing etcd, and may have another PATH.
  const installed = await installedRelease().catch(ignoreReportedElsewhere);
  return installed === undefined ? [] : stepBackWarnings(host, installed);
}

async function joinWarnings({ kv }: HostConnection): Promise<string[]> {
  const failure = await checkMayJoin(kv).catch(asOperatingError);
  if (failure?.code !== 'ENOTSUP' && failure?.code !== 'EAGAIN') return [];
  return [`this host cannot become a member of etcd: ${failure.message}`];
}

/**
 * Returns warnings if this host's member of etcd is not ready. A host serves through the other members if it has none,
 * or if its own has crashed.
 */
export async function memberWarnings(connection: HostConnection): Promise<string[]> {
  const { host, kv } = connection;
  if (!(await hasEtcdData(host))) return joinWarnings(connection);
  const failure = await whileEtcdStarts(() => checkMember(connection)).catch(asOperatingError);
  if (failure === undefined) return [];
  const causes = await lagWarnings(host, await memberReleases(kv));
  return [`this host's member of etcd is not ready: ${failure.message}`, ...causes];
}

/**
 * Checks that this host's node can run beside the others. A node that has stopped together with etcd seems to run until
 * its lease expires, so the check is repeated for that long.
 * @throws OperatingError EPROTO if a node's release is too old
 */
export function checkNodeReleases(connection: HostConnection, { config }: ClusterRegistry): Promise<void> {
  const endMs = systemClock.monotonicMs() + 1000 * config.leaseSeconds + ETCD_START_MS;
  const check = async (): Promise<void> => {
    const registry = await connection.patiently(() => readRegistry(connection.kv));
    refuseOutdatedNodes(listNodeVersions(registry), connection.host.name);
  };
  const waitsLonger = (thrown: unknown): boolean => isErrno(thrown, 'EPROTO') && systemClock.monotonicMs() < endMs;
  return retry(systemClock, steady(POLL_MS), check, waitsLonger);
}

/** Waits until this host and all others that run obey the list, and etcd has as many voters as it should. */
export function awaitServices(
  connection: HostConnection,
  { ignoresEtcd = false, withNodes = false }: Wanted = {},
): Promise<void> {
  const { host, etcd, kv } = connection;
  return connection.until(async (): Promise<Waiting | void> => {
    const hosts = await connection.hosts();
    const { list, states } = hosts;
    const active = activeHosts(list);
    const running = presentHosts(list).filter(
      ({ id, state }) => id === host.id || (state === 'active' && states.has(id)),
    );
    let problems = '';
    for (const { id, name } of running) {
      for (const text of states.get(id)?.problems ?? []) problems += `; ${name}: ${text}`;
    }
    const late = running.find(({ id }) => (states.get(id)?.obeys ?? 0) < list.version);
    if (late !== undefined) return { state: `host "${late.name}" is not ready${problems}` };

    const members = await etcd.members();
    const voters = active.filter((each) => findEtcdMember(members, each)?.isLearner === false);
    if (!ignoresEtcd && voters.length < wantedMembers(active)) {
      return { state: `etcd has ${voters.length} of its ${wantedMembers(active)} members${problems}` };
    }

    // Hosts without zones may run an earlier release, which keeps a spare vote.
    const movesVotes = !ignoresEtcd && active.some(({ zone }) => zone !== undefined);
    const { joins, leaves } = nextChange(hosts, members);
    if (movesVotes && (joins ?? leaves) !== undefined) {
      return { state: `etcd's members are being spread over the zones${problems}` };
    }
    if (!withNodes) return;
    const { alive, leaders, config, rollback } = await readRegistry(kv);
    refuseHalted(rollback);
    const hasNode = active.some(({ id }) => id === host.id);
    if (hasNode && typeof alive.get(host.name)?.endpoint !== 'string') {
      return { state: `the node is not running${problems}` };
    }
    const idle = listPartitions(config).find((each) => typeof leaders.get(each)?.pid !== 'number');
    if (idle !== undefined) return { state: `partition ${idle} has no leader` };
  });
}

/** Describes a wait for a pool, with the progress of its running job or else its problems. */
export function withWaitNotice(what: string, { pool, jobs, problems }: StatusReport): Waiting {
  const job = jobs.find(({ kind, state }) => ['heal', 'drain', 'scrub'].includes(kind) && state === 'running');
  const detail = job
    ? ` (${job.kind}: ${job.done_items} of ${job.total_items})`
    : problems.map(({ message }) => ` ${message}`).join('');
  return { state: `${what} in pool "${pool}".${detail}`, advances: job !== undefined };
}

function isRedundant({ disks, endangered_blobs: endangered, survival, problems }: StatusReport): boolean {
  if (endangered !== 0 || survival?.counting === true) return false;
  if (problems.some(({ code }) => code.startsWith('blobs-'))) return false;
  return disks.every(({ state, rebuild }) => state === 'online' || rebuild?.state === 'rebuilt');
}

/**
 * Waits until every blob has all its shards on stores that are online and have lost nothing, every replica is current,
 * and every member of etcd answers.
 */
export function awaitRedundancy(connection: HostConnection): Promise<void> {
  const { etcd, kv } = connection;
  return connection.until(async (): Promise<Waiting | void> => {
    const partitions = await partitionStates(connection);
    for (const status of partitions) {
      if (!isRedundant(status)) return withWaitNotice('redundancy is not back', status);
    }

    const hosts = await connection.hosts();
    const failing = hostReports(hosts).find(({ health }) => health === 'failing');
    if (failing !== undefined) {
      const advances = partitions.some((status) => withWaitNotice('', status).advances);
      return { state: `the store of "${failing.name}" is failing: ${failing.problems.join('; ')}`, advances };
    }

    const registry = await readRegistry(kv);
    for (const partition of listPartitions(registry.config)) {
      const late = holderReports(registry, partition).find(({ state }) => state === 'behind' || state === 'offline');
      if (late !== undefined) {
        return {
          state: `the replica of partition ${partition} on "${late.node}" is ${late.state}`,
          advances: late.state === 'behind',
        };
      }
    }

    for (const member of await etcd.members()) {
      if (!(await etcd.isHealthy(member))) return { state: `etcd's member ${member.peerUrls.join()} does not answer` };
    }
  });
}
