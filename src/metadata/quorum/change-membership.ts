/**
 * Orders the steps of a membership change, so that a start after a crash at any step still finds every acknowledged
 * entry (I4, I7).
 *
 *   an entry is durable under the voters in force ─▶ a new voter follows as a learner ─▶ superblocks: a majority of the
 *   old and of the new voters
 *     ─▶ the log counts the new voters ─▶ an entry is durable under them ─▶ the next change
 *
 * Only the leader calls it, for one change at a time. README.md ("Members") explains why the order is safe.
 */
import { OperatingError } from '../../base/errors.js';
import type { DiskNumber } from '../../base/data/ids.js';
import type { Code } from '../../base/values/code.js';
import type { Disk } from '../../data/disk/device/disk.js';
import type { DiskSet } from '../../data/disk/disk-set.js';
import type { PoolMember, Membership } from '../../data/disk/identity/membership.js';
import { acknowledgementsNeeded, majorityCount } from '../../data/disk/identity/voters.js';
import type { QuorumLog, VoterChange } from './api/quorum-log.js';
import { highestNamedEpoch } from './format/voter-format.js';
import { surveyVoter } from './files/voter-reader.js';

/** The parts of a pool that a change of its members uses. */
export interface ChangingPool {
  readonly log: QuorumLog;
  readonly disks: Pick<DiskSet, 'membership' | 'disk' | 'changeMembership'>;
}

/** Returns the voters of a membership and the number of them that must sync an entry. */
export function describeVoters({ members, m }: Membership): VoterChange {
  const voters = members.filter(({ voter }) => voter).map(({ number }) => number);
  return { voters, acknowledgements: acknowledgementsNeeded(voters.length, m) };
}

/** Returns how many voters must be online for the pool to be writable. */
export function votersNeeded(membership: Membership): number {
  return majorityCount(describeVoters(membership).voters.length);
}

/**
 * Replaces the pool's members. The new voters may differ from the current ones by at most one. A failed change may be
 * retried, also after a restart.
 * @param code a stronger code, under which more voters may have to sync each entry
 * @throws OperatingError EROFS without a majority; EIO if the new voter could not be brought up to date; or the error
 *   from a new member's directory.
 */
export async function changeMembers(
  { log, disks }: ChangingPool,
  members: readonly PoolMember[],
  code?: Code,
): Promise<void> {
  if (!log.writable) {
    throw new OperatingError('EROFS', "the pool's members cannot be changed while it is read-only", {
      hint: log.readOnlyReason,
    });
  }
  if (log.external !== undefined) await log.external.prepareMembers(members);
  const before = disks.membership;
  const next: Membership = { ...before, ...code, epoch: log.epoch, members };
  const joining = describeVoters(next).voters.filter((number) => !describeVoters(before).voters.includes(number));
  const sameCount = describeVoters(next).acknowledgements === describeVoters(before).acknowledgements;
  const same =
    sameCount && joining.length === 0 && describeVoters(next).voters.length === describeVoters(before).voters.length;
  // An earlier change may have failed halfway, so first make sure that a majority of the current voters has every
  // entry.
  if (!same) await log.changeVoters(describeVoters(before));
  for (const number of joining) await log.addLearner(number, diskOf(disks, number));
  await disks.changeMembership(next, (disk) => log.external?.confirm() ?? checkLeads(disk, log.epoch));
  if (same) return;
  await log.changeVoters(describeVoters(next));
}

function diskOf(disks: Pick<DiskSet, 'disk'>, number: DiskNumber): Disk {
  const disk = disks.disk(number);
  if (disk === undefined) throw new OperatingError('ENODEV', `disk ${number} is offline, so it cannot become a voter`);
  return disk;
}

/**
 * Checks for a newer leader after a superblock was written. A new leader writes its promises before it reads
 * superblocks.
 */
async function checkLeads(disk: Disk, epoch: number): Promise<void> {
  const names = await surveyVoter(disk);
  if (names === undefined) throw new OperatingError('EIO', 'its quorum files are gone', { disk: disk.directory });
  const promised = highestNamedEpoch({ ...names, marks: [], logs: [] });
  if (promised > epoch) {
    throw new OperatingError('EROFS', `another process has opened this pool for writing (epoch ${promised})`);
  }
}
