/** Fills in the status of an open pool. */
import { DecodeError } from '../base/bytes.js';
import { systemClock } from '../base/clock.js';
import { ignoreFailure } from '../base/errors.js';
import { EPOCH_MAX, EPOCH_WARNED, type DiskNumber } from '../base/ids.js';
import type { DrainResult } from '../durability/drain.js';
import type { HealResult } from '../durability/heal.js';
import { keepsUnknown } from '../durability/orphans.js';
import { countEndangered, diskLevel } from '../durability/survey.js';
import { formatCode } from './code.js';
import type { StopProgress } from './control-protocol.js';
import type { CountedContents } from './disk-contents.js';
import type { FrontEndReport } from './front-end-report.js';
import type { MountOptions } from './mount-options.js';
import type { Pool } from './pool.js';
import {
  jobReport,
  shownState,
  type CountReport,
  type DiskReport,
  type PoolHealth,
  type StatusReport,
  type VoterReport,
} from './status-report.js';

export interface ReportOptions {
  readonly pool: Pool;
  readonly name: string;
  readonly mountpoint: string | undefined;
  /** Open without a mount for this verb. */
  readonly work?: string | undefined;
  /** Mounted read-only because the operator wanted it so. */
  readonly readOnly: boolean;
  /** Until fewer files are open no other daemon can go on with the mount. */
  readonly tooManyFiles?: boolean | undefined;
  /** Of the mount, where there is one. */
  readonly frontEnd?: FrontEndReport | null;
  /** Why none ever can. */
  readonly endsBecause?: string | undefined;
}

export async function reportPool(options: ReportOptions): Promise<StatusReport> {
  const { pool, name, mountpoint, work } = options;
  const { membership } = pool.diskSet;
  const status = pool.namespace.status();
  const capacity = await pool.storage.capacity();
  const endangered = await countEndangered(pool.index, systemClock);
  const counted = await pool.contents.current();
  const disks = await Promise.all(pool.diskSet.members().map((each) => diskReport(each, endangered > 0, counted)));
  const emptied = emptiedDisks(pool, counted);
  const missed = disks.filter(({ number, state }) => state === 'offline' && !emptied.has(number));
  const { log } = pool;
  return {
    pool: name,
    pool_id: membership.poolId,
    state: mountpoint === undefined ? 'unmounted' : options.readOnly || pool.readOnlyReason !== undefined ? 'read-only' : 'mounted',
    health: health(pool, missed, endangered),
    messages: messages(options, missed, emptied, endangered, await keepsUnknownSurely(pool.index)),
    code: formatCode(membership),
    mountpoint: mountpoint ?? null,
    work: work ?? null,
    disks,
    voters: voterReports(pool),
    usable_bytes: capacity.usableBytes,
    used_bytes: status.usedBytes,
    free_bytes: capacity.usableFreeBytes,
    endangered_blobs: endangered,
    last_count: lastCount(pool),
    troubles: (pool.services?.troubles() ?? []).map(({ service, error }) => ({ service, code: error.code, message: error.message })),
    jobs: pool.jobs
      .all()
      .filter(({ state }) => state !== 'idle')
      .map(jobReport),
    objects: status.inodes,
    log: { epoch: log.epoch, position: log.head.position, durable_position: log.durablePosition },
    daemon_pid: process.pid,
    front_end: options.frontEnd ?? null,
  };
}

type Member = ReturnType<Pool['diskSet']['members']>[number];

async function diskReport(each: Member, endangered: boolean, counted: CountedContents | undefined): Promise<DiskReport> {
  const { member, state, disk, reason, errors, returned, reservedBytes } = each;
  // A disk that does not answer now is about to be taken out: its space is unknown.
  const capacity = await disk?.capacity().catch(ignoreFailure);
  const usedBytes = capacity === undefined ? 0 : capacity.totalBytes - capacity.freeBytes;
  // A witness has none, and a disk that is out keeps what it had.
  const content =
    member.role === 'data' && counted !== undefined ? (counted.disks.get(member.number) ?? { shards: 0, bytes: 0 }) : undefined;
  return {
    path: disk?.directory ?? member.directory,
    id: member.id,
    number: member.number,
    role: member.role,
    zone: member.zone ?? null,
    state: shownState(state, member.state, endangered && returned && member.role === 'data'),
    present: disk !== undefined,
    reason: reason?.message ?? null,
    voter: member.voter,
    size_bytes: capacity?.totalBytes ?? 0,
    used_bytes: usedBytes,
    free_bytes: capacity?.freeBytes ?? 0,
    shards: content?.shards ?? null,
    shard_bytes: content?.bytes ?? null,
    reserve_bytes: reservedBytes,
    other_bytes: content === undefined || capacity === undefined ? null : Math.max(0, usedBytes - content.bytes - reservedBytes),
    level: content === undefined || capacity === undefined ? null : diskLevel(content.bytes, capacity.freeBytes),
    counted_at: content === undefined ? null : (counted?.countedAt ?? null),
    errors,
  };
}

function lastCount({ jobs }: Pool): CountReport | null {
  const found = jobs.lastResult('heal')?.result as HealResult | undefined;
  if (found === undefined) return null;
  // Earlier versions did not count damaged rows.
  const { whole, blobs, endangeredBlobs, outBlobs, damagedRows = 0, countedAt } = found;
  return { whole, blobs, endangered_blobs: endangeredBlobs, out_blobs: outBlobs, damaged_rows: damagedRows, counted_at: countedAt };
}

function voterReports(pool: Pool): VoterReport[] {
  const members = new Map(pool.diskSet.members().map((each) => [each.member.number, each]));
  return pool.log.voters().map((voter) => {
    const found = members.get(voter.number);
    return {
      path: found?.disk?.directory ?? found?.member.directory ?? `disk ${voter.number}`,
      state: voter.state,
      reason: voter.reason ?? null,
      synced_position: voter.syncedPosition,
      replica_position: voter.replicaPosition,
    };
  });
}

function drainingDisks(pool: Pool): DiskNumber[] {
  const { members } = pool.diskSet.membership;
  return members.filter(({ role, state }) => role === 'data' && state === 'draining').map(({ number }) => number);
}

/** Disks that were drained, and wait only for being removed. */
function emptiedDisks(pool: Pool, counted: CountedContents | undefined): ReadonlySet<DiskNumber> {
  // Before the last run a disk may have been taken back, and filled.
  const last = pool.jobs.isActive('drain') ? undefined : pool.jobs.history('drain')[0];
  const drained = new Set((last?.result as DrainResult | null | undefined)?.emptyDisks);
  // Since then it may have got new data, which goes there while the others are too few.
  const filledAgain = (number: DiskNumber): boolean => counted?.disks.has(number) === true && counted.beganAt > (last?.finishedAt ?? 0);
  // One that is out is not being filled: there a count since then will do, also while others are drained.
  const holdsNothing = (number: DiskNumber): boolean =>
    pool.diskSet.disk(number) === undefined &&
    counted?.outDisks.has(number) === true &&
    !counted.disks.has(number) &&
    counted.damagedRows === 0;
  return new Set(drainingDisks(pool).filter((number) => (drained.has(number) && !filledAgain(number)) || holdsNothing(number)));
}

/** @param missed disks that are out, without those that nothing needs */
function health({ diskSet, storage }: Pool, missed: readonly DiskReport[], endangered: number): PoolHealth {
  if (storage.syncBlocked || storage.syncFailure !== undefined) return 'failing';
  if (missed.filter(({ role }) => role === 'data').length > diskSet.membership.m) return 'failing';
  if (endangered > 0) return 'endangered';
  return missed.length > 0 || diskSet.members().some(({ readOnly }) => readOnly) ? 'degraded' : 'good';
}

/** Nothing is given up while nobody can say. */
async function keepsUnknownSurely(index: Pool['index']): Promise<boolean> {
  try {
    return await keepsUnknown(index);
  } catch (error) {
    if (error instanceof DecodeError) return true;
    throw error;
  }
}

function drainMessages(pool: Pool, emptied: ReadonlySet<DiskNumber>): string[] {
  return drainingDisks(pool).map((number) =>
    emptied.has(number)
      ? `Disk ${number} is empty: remove it with "ostraka disk remove".`
      : `Disk ${number} is being drained${pool.jobs.isActive('drain') ? '' : ', which is not under way now: "ostraka disk drain" goes on with it'}.`,
  );
}

function messages(
  { pool, readOnly: wanted, tooManyFiles, endsBecause }: ReportOptions,
  missed: readonly DiskReport[],
  emptied: ReadonlySet<DiskNumber>,
  endangered: number,
  keptUnknown: boolean,
): string[] {
  const { m } = pool.diskSet.membership;
  const out = missed.filter(({ role }) => role === 'data').length;
  const found: string[] = [];
  if (pool.readOnlyReason !== undefined) found.push(`The pool is read-only: ${pool.readOnlyReason}`);
  else if (wanted) found.push('The pool was mounted read-only.');
  else if (pool.log.epoch > EPOCH_WARNED)
    found.push(`The pool can be opened ${EPOCH_MAX - pool.log.epoch} times more, then only be read: copy its files to a new one in time.`);
  const { syncFailure } = pool.storage;
  if (syncFailure !== undefined) found.push(`No change becomes durable: ${syncFailure.message}.`);
  if (tooManyFiles === true)
    found.push('So many files are open that the mount would end with its daemon, and "ostraka restart" is refused, until fewer are.');
  if (endsBecause !== undefined)
    found.push(`The mount will end with its daemon: ${endsBecause}. Make room in /dev/shm, unmount the pool and mount it again.`);
  if (out > m) found.push(`${out} disks are out and the code makes up for ${m}: some files give EIO until disks return.`);
  else if (out > 0) found.push(`${out} of ${m} tolerable disks are out: bring them back or replace them.`);
  const readOnly = pool.diskSet.members().flatMap((each) => (each.readOnly ? [each.member.directory] : []));
  if (readOnly.length > 0)
    found.push(
      `These disks can only be read, often after an error: see the kernel log (dmesg), then mount them anew: ${readOnly.join(', ')}.`,
    );
  if (endangered > 0) found.push(`${endangered} blobs lack shards, or have damaged ones: heal rebuilds them as soon as disks allow.`);
  if (keptUnknown)
    found.push(
      'Data that no name leads to is kept since a recovery. Once nothing is missed: "ostraka recover --discard-unknown" gives it up.',
    );
  found.push(...drainMessages(pool, emptied));
  for (const { service, error } of pool.services?.troubles() ?? [])
    found.push(`In the background, ${service} stopped and is tried again: ${error.message} (${error.code}).`);
  const broken = pool.log.voters().filter(({ state }) => state === 'broken').length;
  if (broken > 0) found.push(`${broken} voters are broken; they are rebuilt from the others while a majority is there.`);
  return found;
}

/** What is left to do before a pool is closed; undefined: it is not open yet. */
export function reportStop(
  pool: Pool | undefined,
  step: StopProgress['step'],
  { mountpoint, mountOptions }: { readonly mountpoint: string | undefined; readonly mountOptions: MountOptions },
): StopProgress {
  return {
    step,
    opened_for: mountpoint !== undefined ? 'mount' : mountOptions.readOnly ? 'reading' : 'command',
    dirty_bytes: pool?.namespace.status().dirtyBytes ?? 0,
    unsynced_bytes: pool?.storage.unsyncedBytes ?? 0,
    changes: pool === undefined ? 0 : Math.max(0, pool.log.head.position - pool.log.durablePosition),
    late_disks: (pool?.diskSet.members() ?? []).filter(({ state }) => state === 'suspect').map(({ member }) => member.directory),
  };
}
