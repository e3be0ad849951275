/** Judges what etcd knows of a cluster. The status, the metrics, the events and `doctor` all show this result (I8). */
import type { EtcdReport, HostReport } from '../../admin/monitoring/api/cluster-report.js';
import type { ClusterProblem } from '../../admin/monitoring/api/whole-cluster.js';
import { OperatingError } from '../../base/errors.js';
import { withoutBrackets } from '../../base/net/proxies.js';
import { plural } from '../../base/plural.js';
import { partitionNames } from '../../pool/config/partition-name.js';
import type { ClusterRegistry } from './registry.js';
import { etcdProblems, holderReports, type Machines } from './report.js';
import { findOutdatedNodes, listNodeVersions, PREVIOUS_RELEASE } from './releases.js';

/**
 * The most problems that are reported for each host. With this many, the status of the largest cluster fits into one
 * control message.
 */
export const PROBLEMS_MAX = 5;
/** The fewest members with which etcd survives a failure. */
const MEMBERS_SAFE = 3;

function problem(
  code: ClusterProblem['code'],
  subject: string,
  message: string,
  health: ClusterProblem['health'] = 'degraded',
): ClusterProblem {
  return { code, subject, health, message };
}

/** Returns the running nodes, apart from the leader, whose replicas of a partition are behind. */
export function laggingNodes(registry: ClusterRegistry, partition: number): string[] {
  const leader = registry.leaders.get(partition)?.node;
  const behind = holderReports(registry, partition).filter(({ node, state }) => state === 'behind' && node !== leader);
  return behind.map(({ node }) => node);
}

function* nodeProblems(registry: ClusterRegistry): Generator<ClusterProblem> {
  const { nodes, alive, config } = registry;
  for (const node of nodes.keys()) {
    if (!alive.has(node)) yield problem('node-offline', node, `Node "${node}" is offline.`);
    if (alive.get(node)?.full === true) {
      yield problem('node-full', node, `The system disk of node "${node}" is full or read-only.`);
    }
  }
  for (const node of findOutdatedNodes(listNodeVersions(registry))) {
    const message = `Node "${node}" runs a release before ${PREVIOUS_RELEASE}, which cannot work with this one. Stop it, and upgrade it.`;
    yield problem('node-outdated', node, message);
  }
  for (const [partition, pool] of partitionNames(config).entries()) {
    for (const node of laggingNodes(registry, partition)) {
      yield problem('replica-behind', node, `${pool}: The replica on node "${node}" is behind.`);
    }
  }
}

function* hostProblems(hosts: readonly HostReport[]): Generator<ClusterProblem> {
  for (const { name, online, health, problems } of hosts) {
    if (!online) yield problem('host-offline', name, `Host "${name}": It is offline.`);
    for (const text of problems.slice(0, PROBLEMS_MAX)) {
      yield problem('host', name, `Host "${name}": ${text}`, health === 'failing' ? 'endangered' : 'degraded');
    }
  }
}

function* memberProblems({ etcd, hosts = [] }: Machines): Generator<ClusterProblem> {
  for (const { url, error } of etcd) {
    const isExplained = hosts.some((host) => host.etcd === url && !host.online);
    if (error !== null && !isExplained) {
      yield problem('etcd-member', url, `The member of etcd at ${url} does not answer.`);
    }
  }
  const staying = hosts.filter(({ leaving }) => !leaving);
  if (staying.length >= MEMBERS_SAFE && etcd.length > 0 && etcd.length < MEMBERS_SAFE) {
    yield problem('etcd-member', '', `etcd has only ${plural(etcd.length, 'member')}, and survives no failure.`);
  }
}

/**
 * Returns the problems of etcd, of the nodes and of the hosts.
 * @param machines or why they could not be read
 */
export function problemsOfCluster(registry: ClusterRegistry, machines: Machines | OperatingError): ClusterProblem[] {
  if (machines instanceof OperatingError) {
    return [
      problem('etcd', '', `etcd does not answer this node: ${machines.message}.`, 'failing'),
      ...nodeProblems(registry),
    ];
  }
  const ofEtcd = etcdProblems(registry, machines.etcd).map((message) => problem('etcd', '', message, 'failing'));
  return [...ofEtcd, ...nodeProblems(registry), ...hostProblems(machines.hosts ?? []), ...memberProblems(machines)];
}

/** Returns how many of the zones may fail, if `needed` of these machines must remain. */
function zonesToSpare(zones: readonly string[], needed: number): number {
  const sizes = [...new Set(zones)].map((zone) => zones.filter((each) => each === zone).length);
  let left = zones.length;
  let lost = 0;
  for (const size of sizes.sort((a, b) => b - a)) {
    left -= size;
    if (left < needed) break;
    lost++;
  }
  return lost;
}

/** Returns how many zones etcd and the nodes can lose, or null if the place of a member is unknown. */
export function zonesOfServices({ nodes, alive }: ClusterRegistry, { etcd, hosts = [] }: Machines): number | null {
  // No zone has a space in its name.
  const zoneOfMachine = (name: string, zone: string | undefined): string => zone ?? `machine ${name}`;
  const zoneOfMember = ({ url }: EtcdReport): string | undefined => {
    const host = hosts.find((each) => each.etcd === url);
    if (host !== undefined) return zoneOfMachine(host.name, host.zone);
    const address = withoutBrackets(new URL(url).hostname);
    const [only, other] = new Set([...nodes.values()].filter((each) => each.host === address).map(({ zone }) => zone));
    return other === undefined ? only : undefined;
  };
  const running = [...nodes].filter(([name]) => alive.has(name));
  const figures = [
    zonesToSpare(
      running.map(([name, { zone }]) => zoneOfMachine(name, zone)),
      1,
    ),
  ];
  for (const label of new Set(etcd.map((member) => member.label))) {
    const members = etcd.filter((member) => member.label === label);
    const zones = members.filter(({ online }) => online).map(zoneOfMember);
    if (!zones.every((zone) => zone !== undefined)) return null;
    figures.push(zonesToSpare(zones, Math.floor(members.length / 2) + 1));
  }
  return Math.min(...figures);
}
