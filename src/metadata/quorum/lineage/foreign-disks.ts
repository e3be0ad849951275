/**
 * Decides which disks belong to another history of the pool, that is, to a copy that was opened separately. It does no
 * I/O. ../README.md ("Disks from another history") gives the main rules and why they lose nothing that is durable (I4).
 * These are the special cases:
 *
 * - A majority is counted both in the judged disk's own membership and in the newest membership of the disks that
 *   contradict it, because a copy may have changed its voters. A disk whose record is lost contradicts no other disk.
 * - `ostraka recover` records its epoch. A disk that followed an earlier leadership may return, because it holds shards
 *   that the pool needs, unless it was found to be foreign before. If a majority of the old voters is present at a
 *   start and has a history that the recovered disks do not know, the histories conflict.
 * - Format version 1 wrote no lineage. A voter without one is judged by its log: it is foreign if a majority never
 *   promised the epoch of its last entry, or holds different entries of the same epoch. A non-voting disk of that
 *   version cannot be recognised as foreign.
 */
import { Buffer } from 'node:buffer';
import { must } from '../../../base/assert.js';
import type { Uuid } from '../../../base/data/ids.js';
import { compareMemberships, type Membership } from '../../../data/disk/identity/membership.js';
import { majorityCount } from '../../../data/disk/identity/voters.js';
import type { EntryTable } from '../format/entry-table.js';
import {
  includesLeadership,
  LEADERSHIP_ID_BYTES,
  type LineageLeadership,
  type LineageRecord,
} from '../format/lineage-record.js';
import type { LogPoint } from '../api/state-machine.js';
import type { VoterImage } from '../files/voter-reader.js';

/** The evidence of one disk's history. */
export interface DiskHistory {
  readonly diskId: Uuid;
  /** The membership in its own superblock. */
  readonly membership: Membership;
  /** Undefined if the record is lost or damaged. */
  readonly record: LineageRecord | undefined;
  /** Only a release that keeps no lineage has used the disk. */
  readonly legacy: boolean;
  /** The log of a voter whose record names no followed leadership. */
  readonly log: VoterImage | undefined;
}

/** The disks that belong, or may belong, to another history of the pool. */
export interface LineageVerdict {
  /** A majority of the voters does not share the history of these disks. */
  readonly foreign: readonly DiskHistory[];
  /** The disks that conflict with the rest, where no majority decides between the two. */
  readonly conflicting: readonly DiskHistory[];
}

/** Names a log by the point of its mark, which stays the same while nothing writes to the disk. */
export function markIdentity({ epoch, chain }: LogPoint): LineageLeadership {
  return { epoch, id: Buffer.from(chain.subarray(0, LEADERSHIP_ID_BYTES)).toString('hex') };
}

/** The end of the disk's history, or undefined if it is unknown. */
export function historyEnd({ record, log }: DiskHistory): LineageLeadership | undefined {
  return record?.followed ?? (log?.mark === undefined ? undefined : markIdentity(log.mark.point));
}

/** The position of the last entry whose epoch is at most `epoch`; undefined if the log does not reach back to it. */
function lastOfEpoch(table: EntryTable, epoch: number): LogPoint | undefined {
  if (table.base.epoch > epoch) return undefined;
  let low = table.base.position;
  let high = table.lastPosition;
  while (low < high) {
    const middle = Math.ceil((low + high) / 2);
    if (must(table.pointAt(middle), 'it lies within the table').epoch <= epoch) low = middle;
    else high = middle - 1;
  }
  return table.pointAt(low);
}

/**
 * An epoch has one leader. Two logs with entries of one epoch are therefore equal up to the earlier of these, unless
 * two leaders had that epoch.
 */
function forked(a: EntryTable, b: EntryTable): boolean {
  for (let epoch = a.last.epoch; epoch > 0;) {
    const inA = lastOfEpoch(a, epoch);
    const inB = lastOfEpoch(b, epoch);
    if (inA === undefined || inB === undefined) return false;
    if (inA.epoch === inB.epoch) {
      const [point, other] = inA.position <= inB.position ? [inA, b] : [inB, a];
      return point.position >= other.base.position && !other.holds(point);
    }
    epoch = Math.min(inA.epoch, inB.epoch);
  }
  return false;
}

function isRejected(record: LineageRecord | undefined, disk: DiskHistory): boolean {
  const end = historyEnd(disk);
  return (
    record !== undefined &&
    end !== undefined &&
    includesLeadership(record.rejected, end) &&
    !includesLeadership(record.known, end)
  );
}

/** Does `witness` prove that it never took part in the end of the history of `disk`? */
function neverShared({ record, log }: Pick<DiskHistory, 'record' | 'log'>, disk: DiskHistory): boolean {
  if (isRejected(record, disk)) return true;
  const followed = disk.record?.followed;
  if (followed !== undefined) {
    return (
      record !== undefined && followed.epoch > record.forgottenEpoch && !includesLeadership(record.known, followed)
    );
  }
  if (disk.log === undefined) return false;
  const { epoch } = disk.log.table.last;
  if (record?.followed !== undefined) {
    return disk.legacy ? epoch >= record.followed.epoch : epoch > (record.known.at(-1)?.epoch ?? 0);
  }
  return log !== undefined && log.broken === undefined && (log.promised < epoch || forked(log.table, disk.log.table));
}

/**
 * Did a recovery that `record` knows of replace the history of `disk`? Such a disk may return, because it holds shards
 * that the pool needs.
 */
function supersedes(record: LineageRecord | undefined, disk: DiskHistory): boolean {
  const epoch = record?.recoveryEpoch ?? 0;
  const own = disk.record?.recoveryEpoch ?? 0;
  return epoch > own && (historyEnd(disk)?.epoch ?? 0) <= epoch && !isRejected(record, disk);
}

/**
 * Whether the disk is foreign to an established leadership, whose `record` holds every earlier leadership of its
 * history.
 */
export function isForeignDisk(record: LineageRecord, disk: DiskHistory): boolean {
  return neverShared({ record, log: undefined }, disk) && !supersedes(record, disk);
}

/** Whether these disks include a majority of the membership's voters. */
export function formMajority(disks: readonly DiskHistory[], { members }: Membership): boolean {
  const voters = members.filter(({ voter }) => voter);
  return voters.filter(({ id }) => disks.some(({ diskId }) => diskId === id)).length >= majorityCount(voters.length);
}

function isOutvoted(disk: DiskHistory, all: readonly DiskHistory[]): boolean {
  const against = all.filter((other) => neverShared(other, disk) && !supersedes(other.record, disk));
  if (formMajority(against, disk.membership)) return true;
  // The copy may have changed its voters, so the others' membership counts too. A recovery changes voters legitimately,
  // and a log alone does not show whether there was one.
  if (disk.record?.followed === undefined) return false;
  const others = against.filter((other) => !supersedes(disk.record, other));
  const [newest] = others.map(({ membership }) => membership).sort((a, b) => compareMemberships(b, a));
  return newest !== undefined && formMajority(others, newest);
}

/** Whether each disk has a history that the other one lacks. */
function conflict(a: DiskHistory, b: DiskHistory, all: readonly DiskHistory[]): boolean {
  if (!neverShared(a, b) || !neverShared(b, a)) return false;
  let old: DiskHistory | undefined;
  if (supersedes(a.record, b)) old = b;
  else if (supersedes(b.record, a)) old = a;
  if (old === undefined) return true;
  // A recovery does not silently replace a history that still has its majority: the recovery may have been made on a
  // copy.
  const recovered = old === a ? b : a;
  const oldSide = all.filter((each) => neverShared(each, recovered));
  return formMajority(oldSide, old.membership);
}

/**
 * Judges the disks of a pool that has no leader yet.
 * @param inUse where histories conflict, the side with these disks is kept; otherwise the larger side
 */
export function judgeDisks(all: readonly DiskHistory[], inUse: readonly DiskHistory[] = []): LineageVerdict {
  const outvoted = all.filter((disk) => isOutvoted(disk, all));
  // Two histories that each have a majority of their own voters outvote each other.
  const foreign = outvoted.length === all.length ? [] : outvoted;
  const rest = all.filter((disk) => !foreign.includes(disk));
  const cost = (excluded: readonly DiskHistory[]): number =>
    excluded.reduce((sum, disk) => sum + (inUse.includes(disk) ? all.length : 1), 0);
  const choices = rest
    .map((disk) => rest.filter((other) => conflict(disk, other, rest)))
    .filter((excluded) => excluded.length > 0);
  return { foreign, conflicting: choices.sort((a, b) => cost(a) - cost(b))[0] ?? [] };
}
