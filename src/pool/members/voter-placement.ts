/**
 * Decides which member gains or loses a vote next. The goal is 2m + 1 voters, if there are enough members, spread over the zones. A
 * draining or failed voter first passes its vote to another member. These are pure functions; `membership-changer.ts` applies the steps.
 */
import type { DiskNumber } from '../../base/data/ids.js';
import type { Member, Membership } from '../../disk/identity/membership.js';
import { isStoreAddress } from '../../disk/identity/disk-opener.js';

/** A store cannot hold the log and the index. */
export function mayVote({ role, directory }: Pick<Member, 'role' | 'directory'>): boolean {
  return role === 'witness' || !isStoreAddress(directory);
}

export type VoterStep = { readonly add: DiskNumber } | { readonly remove: DiskNumber } | { readonly witness: true };

/**
 * Returns the next step, or undefined if the voters cannot be improved now. Applying the steps in order always terminates.
 * @param isIn returns whether a member's disk is online
 */
export function nextVoterStep(membership: Membership, isIn: (number: DiskNumber) => boolean): VoterStep | undefined {
  const { members, m } = membership;
  const wanted = 2 * m + 1;
  const voters = members.filter(({ voter }) => voter);
  const good = voters.filter(({ state }) => state === 'active');
  const bad = voters.filter(({ state }) => state !== 'active');
  if (voters.length > wanted) {
    const leaving = bad[0] ?? voters.find(({ number }) => !isIn(number)) ?? voters.at(-1);
    return leaving && { remove: leaving.number };
  }
  const spare = bestSpare(members, good, isIn);
  if (good.length < wanted && spare !== undefined) return { add: spare.number };
  // A failed voter can be dropped without a replacement, because that never makes a majority harder to reach.
  const dead = bad.find(({ state }) => state === 'failed');
  if (dead !== undefined && voters.length > 1) return { remove: dead.number };
  const witnesses = members.filter(({ role }) => role === 'witness').length;
  // The last local disk is leaving a pool of stores, and only a new witness can take its vote.
  const hasStores = !members.every(mayVote);
  if (hasStores && good.length === 0 && !members.some((member) => member.state === 'active' && mayVote(member))) return { witness: true };
  const even = good.length % 2 === 0 && bad.length === 0;
  return even && good.length < wanted && witnesses < m ? { witness: true } : undefined;
}

/** Returns the best new voter: from the zone with the fewest voters, and a data disk rather than a witness. */
function bestSpare(members: readonly Member[], voters: readonly Member[], isIn: (number: DiskNumber) => boolean): Member | undefined {
  const crowd = ({ zone }: Member): number => (zone === undefined ? 0 : voters.filter((voter) => voter.zone === zone).length);
  const rank = ({ role }: Member): number => (role === 'data' ? 0 : 1);
  return members
    .filter(mayVote)
    .filter(({ voter, state, number }) => !voter && state === 'active' && isIn(number))
    .sort((a, b) => crowd(a) - crowd(b) || rank(a) - rank(b) || a.number - b.number)[0];
}
