/**
 * Passes the vote of a dead host in etcd to a host that has none (I19). The partitions decide when a host is dead, by
 * their `rebuild-after`. This only removes the dead member. `followMembers` then fills the place, and lets the old host
 * continue without a member if it returns.
 */
import type { Log } from '../../../base/log.js';
import type { EtcdMember } from '../../etcd/etcd-admin.js';
import { activeHosts, type HostRecord } from '../../registry/hosts.js';
import type { StatusReport } from '../../../admin/monitoring/api/status-report.js';
import { findHostStore } from '../../registry/host-stores.js';
import type { HostConnection } from '../machine/connection.js';
import { partitionStates } from '../machine/pools.js';
import { findEtcdMember, otherVoters } from './member.js';
import { wantedMembers } from './vote-plan.js';

/**
 * Removes the member of a dead host from etcd, if there is one.
 * @param statuses returns the status of each partition
 */
export async function releaseDeadMember(
  connection: HostConnection,
  log: Log,
  statuses = partitionStates,
): Promise<void> {
  // Most rounds find nothing, and need no lock.
  if ((await deadMember(connection, statuses)) === undefined) return;
  await connection.exclusively(async () => {
    const member = await deadMember(connection, statuses);
    if (member === undefined) return;
    log('warn', `host "${member.name}" is dead, so another host takes its vote in etcd`);
    await connection.etcd.remove(member);
  });
}

/** Whether a partition has stopped waiting for the host's store. */
function hasGivenUp(status: StatusReport, host: HostRecord): boolean {
  const state = findHostStore(status, host)?.rebuild?.state;
  return state === 'rebuilding' || state === 'blocked' || state === 'rebuilt';
}

/**
 * Returns a member only if this host could replace it. The member does not answer, so its removal costs no majority.
 */
async function deadMember(
  connection: HostConnection,
  statuses: (connection: HostConnection) => Promise<StatusReport[]>,
): Promise<EtcdMember | undefined> {
  const { host, etcd } = connection;
  const { list, states } = await connection.hosts();
  const active = activeHosts(list);
  const silent = active.filter(({ id }) => !states.has(id));
  if (silent.length === 0 || !active.some(({ id }) => id === host.id)) return undefined;

  const members = await etcd.members();
  const isSettled = members.length >= wantedMembers(active) && !members.some(({ isLearner }) => isLearner);
  const mayVote = states.get(host.id)?.cannotVote !== true;
  if (!isSettled || !mayVote || findEtcdMember(members, host) !== undefined) return undefined;

  const { away } = await otherVoters(etcd);
  const absent = silent.filter((each) => findEtcdMember(away, each) !== undefined);
  if (absent.length === 0) return undefined;

  const partitions = await statuses(connection);
  const dead = absent.find((each) => partitions.some((status) => hasGivenUp(status, each)));
  return dead === undefined ? undefined : findEtcdMember(members, dead);
}
