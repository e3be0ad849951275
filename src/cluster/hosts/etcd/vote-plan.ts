/** Decides which hosts run the members of etcd, so that no zone has more votes than it must. */
import type { HostRecord } from '../../registry/hosts.js';
import { HOSTS_MIN, MEMBERS_MAX } from '../machine/limits.js';

type Placed = Pick<HostRecord, 'id' | 'zone'>;

/** A host without a zone is a zone of its own. */
const zoneOf = ({ id, zone }: Placed): string => zone ?? id;

const inZoneOf = (hosts: readonly Placed[], host: Placed): number =>
  hosts.filter((each) => zoneOf(each) === zoneOf(host)).length;

/**
 * Returns how many voting members etcd should have with these hosts. The first host stays alone until three can vote,
 * because two members survive less than one. Three are also better than five if only they survive the loss of a zone.
 */
export function wantedMembers(active: readonly Placed[]): number {
  if (active.length < HOSTS_MIN) return 1;
  if (active.length < MEMBERS_MAX) return HOSTS_MIN;
  const sizes = new Map(active.map((host) => [zoneOf(host), inZoneOf(active, host)]));
  const minority = (MEMBERS_MAX - 1) / 2;
  const places = [...sizes.values()].reduce((sum, size) => sum + Math.min(size, minority), 0);
  return sizes.size >= HOSTS_MIN && places < MEMBERS_MAX ? HOSTS_MIN : MEMBERS_MAX;
}

/** Returns the first of the candidates whose zones have the fewest votes. */
export function nextVoter<T extends Placed>(voters: readonly Placed[], candidates: readonly T[]): T | undefined {
  return candidates.toSorted((a, b) => inZoneOf(voters, a) - inZoneOf(voters, b))[0];
}

/** Returns the last of the voters whose zones have the most votes. */
export function spareVoter<T extends Placed>(voters: readonly T[]): T | undefined {
  return voters.toSorted((a, b) => inZoneOf(voters, a) - inZoneOf(voters, b)).at(-1);
}

/** Whether the votes are more even if the candidate gets one, and the spare voter then gives its own up. */
export function evensVotes(voters: readonly Placed[], candidate: Placed): boolean {
  const spare = spareVoter(voters);
  return spare !== undefined && inZoneOf(voters, candidate) + 1 < inZoneOf(voters, spare);
}
