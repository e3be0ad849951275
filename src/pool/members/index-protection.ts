/**
 * Makes the index follow the pool. The code in the membership decides how many voters, index backups, copies of a
 * checkpoint and shares of a key the pool keeps. It rises to that of the strongest class, and never falls.
 */
import { text } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import type { Code } from '../../base/values/code.js';
import type { PoolMember, Membership } from '../../data/disk/identity/membership.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { encodeSetting, indexGroupKey, jsonSetting } from '../../metadata/index/schema/pool-rows.js';
import { FailureDomains, indexSpread } from './survival.js';
import { type Chooses, mayVote, settledVoters } from './voter-placement.js';

/** Returns the code to which the membership must rise, if any. */
export function strongerCode({ m: present }: Membership, classes: readonly Code[]): Code | undefined {
  const { k, m } = classes.reduce((best, each) => ((each.m - best.m || each.k - best.k) > 0 ? each : best));
  return m > present ? { k, m } : undefined;
}

/** Returns the group of disks that the operator has chosen for the voters, or an empty string. */
export async function indexGroup(index: Pick<IndexStore, 'get'>): Promise<string> {
  return (await jsonSetting(index, indexGroupKey(), text)) ?? '';
}

export async function storeIndexGroup(index: Pick<IndexStore, 'transact' | 'durable'>, group: string): Promise<void> {
  await index.transact((tx) =>
    group === '' ? tx.delete(indexGroupKey()) : tx.put(indexGroupKey(), encodeSetting(JSON.stringify(group))),
  );
  await index.durable();
}

interface Placement {
  readonly group: string;
  readonly chooses: Chooses;
  readonly isIn: (disk: number) => boolean;
  /** The groups of disks that share a device. A new witness has the number after the last. */
  readonly shared: readonly (readonly number[])[];
}

/**
 * Checks that the voters can move to a group of disks.
 * @throws OperatingError EINVAL unless the group can take all votes and protect the index as well; EBUSY if a disk for
 * that is offline
 */
export function checkPlacement(before: Membership, { group, chooses, isIn, shared }: Placement): void {
  const chosen = before.members.filter(
    (member) => member.state === 'active' && mayVote(member) && chooses(member.number),
  );
  const absent = [...chosen, ...before.members.filter(({ voter }) => voter)].find(({ number }) => !isIn(number));
  if (absent !== undefined) {
    refuse('EBUSY', `the index cannot move while disk ${absent.number} is offline`, 'Bring it back or replace it.');
  }
  const after = settledVoters(before, isIn, chooses);
  const isOutside = ({ voter, role, number }: PoolMember): boolean => voter && role === 'data' && !chooses(number);
  const needed = Math.max(1, 2 * before.m);
  if (chosen.length === 0 || (after.members.some(isOutside) && chosen.length < needed)) {
    refuse(
      'EINVAL',
      `the index has ${before.m} as its parity and needs ${plural(needed, 'local disk')}, and the group "${group}" has ${chosen.length}`,
      'Put more disks into the group with "ostraka disk group".',
    );
  }
  const disks = new FailureDomains(after.members, shared);
  const isWeaker = (domains: FailureDomains): boolean =>
    domains.survived([indexSpread(after)]) < domains.survived([indexSpread(before)]);
  let cause: 'device' | 'zone' | undefined;
  if (isWeaker(disks)) cause = 'device';
  else if (isWeaker(disks.withZones()) || after.members.some(isOutside)) cause = 'zone';
  if (cause !== undefined) {
    refuse(
      'EINVAL',
      `the index would survive fewer losses on the group "${group}", because too many voters would share a ${cause}`,
      `Add a disk of another ${cause} to the group.`,
    );
  }
}

/**
 * Checks that all votes have moved to the group. A disk may fail meanwhile, and success is reported only on evidence
 * (I15).
 * @throws OperatingError EBUSY if a disk outside the group still votes
 */
export function checkPlaced({ members }: Membership, group: string, chooses: Chooses): void {
  const left = members.find(({ voter, role, number }) => voter && role === 'data' && !chooses(number));
  if (left === undefined) return;
  const hint = 'Check the disks of the group with "ostraka status". The vote moves as soon as one of them can take it.';
  refuse('EBUSY', `disk ${left.number} is still a voter, because the group "${group}" could not take all votes`, hint);
}
