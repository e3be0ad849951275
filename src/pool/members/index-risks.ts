/** Says what the index of a pool with stores survives, if that is less than its data does. Stores hold no vote (I8). */
import { plural } from '../../base/plural.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import type { Membership } from '../../data/disk/identity/membership.js';
import { mayVote } from './voter-placement.js';
import { votersNeeded } from '../../metadata/quorum/change-membership.js';

/** Returns at most one warning that the index has too few copies, for `init` and `status`. */
export function indexRisks(membership: Membership): string[] {
  const { members, m } = membership;
  const voters = members.filter(({ voter }) => voter).map(({ directory }) => directory);
  // The voter of a cluster's partition is in etcd.
  if (members.every(mayVote) || voters.length > 2 * m || voters.some(isStoreAddress)) return [];
  const copies = `Stores hold no vote, so the index has ${voters.length === 1 ? 'only 1 copy' : plural(voters.length, 'copy', 'copies')} (${voters.join(', ')}).`;
  const remedy = `"ostraka disk add ${membership.poolName} DIR --witness" adds a copy.`;
  if (voters.length === 1) {
    return [
      `${copies} If it is lost, "ostraka recover" can restore only the last index backup, without the changes made since then. ${remedy}`,
    ];
  }
  const survives = Math.max(0, voters.length - votersNeeded(membership));
  return [`${copies} Losing ${survives + 1} of them makes the pool read-only. ${remedy}`];
}
