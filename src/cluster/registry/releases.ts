/** The nodes of a cluster work with those of the previous release, and with no older ones. */
import { refuse } from '../../base/errors.js';
import type { ClusterRegistry } from './registry.js';

/** The oldest release whose nodes can run beside this one. */
export const PREVIOUS_RELEASE = '0.6.0';

/** A node and the version that it announces, or null if it is offline. */
interface NodeVersion {
  readonly name: string;
  readonly version: string | null;
}

/** Returns a number that orders releases by their major and minor version, or NaN for a text that is no version. */
function releaseRank(version: string): number {
  const [, major, minor] = /^(\d+)\.(\d+)\./.exec(version) ?? [];
  return 1000 * Number(major) + Number(minor);
}

/** Returns the names of the running nodes whose release is older than the previous one. */
export function findOutdatedNodes(nodes: readonly NodeVersion[]): string[] {
  const oldest = releaseRank(PREVIOUS_RELEASE);
  return nodes.filter(({ version }) => version !== null && releaseRank(version) < oldest).map(({ name }) => name);
}

/** Returns the versions of the running nodes. */
export function listNodeVersions({ alive }: Pick<ClusterRegistry, 'alive'>): NodeVersion[] {
  return [...alive].map(([name, { version }]) => ({ name, version }));
}

/**
 * Checks that no other running node has a release that is too old.
 * @throws OperatingError EPROTO if this release cannot run as the node `self` beside the others
 */
export function refuseOutdatedNodes(nodes: readonly NodeVersion[], self: string): void {
  const outdated = findOutdatedNodes(nodes).filter((name) => name !== self);
  if (outdated.length === 0) return;
  refuse(
    'EPROTO',
    `these nodes run a release before ${PREVIOUS_RELEASE}, with which this one cannot work: ${outdated.join(', ')}`,
    `Stop all nodes, install this release on each, and start them again. To avoid the outage, upgrade to ${PREVIOUS_RELEASE} first.`,
  );
}
