/**
 * Decides which member gains or loses a vote next. The goal is 2m + 1 voters, if there are enough members, with at most
 * m in a zone, and on the disks that the operator has chosen. A vote always moves by adding the new voter first. These
 * are pure functions; `membership-changer.ts` applies the steps.
 */
import type { DiskNumber } from '../../base/data/ids.js';
import { POOL_DISKS_MAX } from '../../base/limits.js';
import type { PoolMember, Membership } from '../../data/disk/identity/membership.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';

/** Whether a member can be a voter. A store cannot hold the log and the index. */
export function mayVote({ role, directory }: Pick<PoolMember, 'role' | 'directory'>): boolean {
  return role === 'witness' || !isStoreAddress(directory);
}

/** Returns whether a disk is in the group that the operator has chosen for the voters. */
export type Chooses = (number: DiskNumber) => boolean;

/** One change of the voters: a member gains its vote or loses it, or a witness is created. */
export type VoterStep = { readonly add: DiskNumber } | { readonly remove: DiskNumber } | { readonly witness: true };

/**
 * Returns the next step, or undefined if the voters cannot be improved now. Applying the steps in order always
 * terminates.
 * @param isIn returns whether a member's disk is online
 */
export function nextVoterStep(
  membership: Membership,
  isIn: (number: DiskNumber) => boolean,
  chooses?: Chooses,
): VoterStep | undefined {
  const { members, m } = membership;
  const wanted = 2 * m + 1;
  const voters = members.filter(({ voter }) => voter);
  const good = voters.filter(({ state }) => state === 'active');
  const bad = voters.filter(({ state }) => state !== 'active');
  const cost = (some: readonly PoolMember[]): number => costOf(some, m, chooses);
  const costWithout = (some: readonly PoolMember[], member: PoolMember): number =>
    cost(some.filter((each) => each !== member));
  if (voters.length > wanted) {
    const [worst] = voters.toReversed().sort((a, b) => costWithout(voters, a) - costWithout(voters, b));
    const leaving = bad[0] ?? voters.find(({ number }) => !isIn(number)) ?? worst;
    return leaving && { remove: leaving.number };
  }
  const spares = rankedSpares(members, good, isIn).sort((a, b) => cost([...good, a]) - cost([...good, b]));
  const [spare] = spares;
  if (good.length < wanted && spare !== undefined) return { add: spare.number };
  // A failed voter can be dropped without a replacement, because that never makes a majority harder to reach.
  const dead = bad.find(({ state }) => state === 'failed');
  if (dead !== undefined && voters.length > 1) return { remove: dead.number };
  const witnesses = members.filter(({ role }) => role === 'witness').length;
  // The last local disk is leaving a pool of stores, and only a new witness can take its vote.
  const hasStores = !members.every(mayVote);
  if (hasStores && good.length === 0 && !members.some((member) => member.state === 'active' && mayVote(member))) {
    return { witness: true };
  }
  if (good.length === wanted && cost(good) > 0 && good.every(({ number }) => isIn(number))) {
    const better = spares.find((other) => good.some((voter) => costWithout([...good, other], voter) < cost(good)));
    if (better !== undefined) return { add: better.number };
    // As in a new pool, a witness completes an even number of disks.
    if (m > 0 && witnesses === 0 && good.filter(({ number }) => chooses?.(number)).length === 2 * m) {
      return { witness: true };
    }
  }
  const even = good.length % 2 === 0 && bad.length === 0;
  return even && good.length < wanted && witnesses < m ? { witness: true } : undefined;
}

/** The members that have been out of use for too long. */
export interface DeadMembers {
  has(number: DiskNumber): boolean;
  /** Whether the other disks can take the member's shards. */
  isDispensable(number: DiskNumber): boolean;
}

/**
 * Like `nextVoterStep`, and moves the votes of dead members as those of draining ones. Such a vote is never dropped
 * without a replacement, because its disk may return and restore a majority.
 */
export function nextStepAround(
  dead: DeadMembers,
  membership: Membership,
  isIn: (number: DiskNumber) => boolean,
  chooses?: Chooses,
): VoterStep | undefined {
  const { m } = membership;
  const isDead = ({ state, number }: PoolMember): boolean => state === 'active' && dead.has(number);
  const members = membership.members.map((member): PoolMember =>
    isDead(member) ? { ...member, state: 'draining' } : member,
  );
  const step = nextVoterStep({ ...membership, members }, isIn, chooses);
  if (step !== undefined) return step;
  // No member can take the vote. A witness is worth having only if the data also survives the next loss.
  const voters = membership.members.filter(({ voter }) => voter);
  const wantsWitness = voters.some(
    (voter) => voter.role === 'data' && isDead(voter) && dead.isDispensable(voter.number),
  );
  const witnesses = members.filter(({ role }) => role === 'witness').length;
  return wantsWitness && voters.length === 2 * m + 1 && witnesses < m ? { witness: true } : undefined;
}

/**
 * Rates a set of voters. One too many in a zone is worse than any number outside the chosen disks, and there a witness
 * is the best.
 */
function costOf(voters: readonly PoolMember[], m: number, chooses: Chooses | undefined): number {
  const crowded = voters.filter(
    ({ zone }, at) =>
      zone !== undefined && voters.slice(0, at).filter((each) => each.zone === zone).length >= Math.max(1, m),
  );
  const outside = voters.filter(({ number }) => chooses?.(number) === false);
  return 2 * POOL_DISKS_MAX * crowded.length + outside.length + outside.filter(({ role }) => role === 'data').length;
}

/** Returns the membership after all steps. Only with `chooses` does it gain a witness, which is only a placeholder. */
export function settledVoters(
  membership: Membership,
  isIn: (number: DiskNumber) => boolean,
  chooses?: Chooses,
): Membership {
  const witness = membership.lastNumber + 1;
  for (let { members } = membership; ;) {
    const step = nextVoterStep({ ...membership, members }, (number) => number === witness || isIn(number), chooses);
    if (
      step === undefined ||
      ('witness' in step && (chooses === undefined || members.length > membership.members.length))
    ) {
      return { ...membership, members };
    }
    if ('witness' in step) {
      members = [
        ...members,
        {
          number: witness,
          id: membership.poolId,
          role: 'witness',
          state: 'active',
          voter: false,
          zone: undefined,
          directory: '',
        },
      ];
      continue;
    }
    const [number, voter] = 'add' in step ? [step.add, true] : [step.remove, false];
    members = members.map((member) => (member.number === number ? { ...member, voter } : member));
  }
}

/**
 * Returns the possible new voters, the best first: from the zone with the fewest voters, and a data disk rather than a
 * witness.
 */
function rankedSpares(
  members: readonly PoolMember[],
  voters: readonly PoolMember[],
  isIn: (number: DiskNumber) => boolean,
): PoolMember[] {
  const crowd = ({ zone }: PoolMember): number =>
    zone === undefined ? 0 : voters.filter((voter) => voter.zone === zone).length;
  const rank = ({ role }: PoolMember): number => (role === 'data' ? 0 : 1);
  return members
    .filter(mayVote)
    .filter(({ voter, state, number }) => !voter && state === 'active' && isIn(number))
    .sort((a, b) => crowd(a) - crowd(b) || rank(a) - rank(b) || a.number - b.number);
}
