/** Fills in the status of an open pool. */
import { systemClock } from '../../../base/async/clock.js';
import { DecodeError } from '../../../base/data/bytes.js';
import { EPOCH_MAX, EPOCH_WARNED, type DiskNumber } from '../../../base/data/ids.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { formatCode } from '../../../base/values/code.js';
import type { SetMember } from '../../../data/disk/disk-set.js';
import { shortageCodes } from '../../../data/disk/disk-watch.js';
import type { DrainResult } from '../../../engine/durability/repair/drain.js';
import { lateness } from '../../../engine/durability/scrub/deadline.js';
import type { HealResult } from '../../../engine/durability/repair/heal.js';
import { keepsUnknown } from '../../../engine/durability/space/orphans.js';
import { diskLevel } from '../../../engine/durability/survey/survey.js';
import type { CopiesReport, CopiesReporter } from '../../../copies/backup/common/backup-report.js';
import type { CountedContents } from '../../../pool/jobs/disk-contents.js';
import { activePeriods } from '../../../pool/jobs/snapshot-schedule.js';
import type { SnapshotScheduler } from '../../../pool/jobs/snapshot-scheduler.js';
import { sharedDeviceWarnings, type PlacedDisk, sharingDevices } from '../../../pool/members/devices.js';
import { indexRisks } from '../../../pool/members/index-risks.js';
import type { Pool } from '../../../pool/pool.js';
import { shareRisks } from '../../../pool/secrets/share-risks.js';
import type { TargetReport } from '../../../copies/targets/target-report.js';
import { votersNeeded } from '../../../metadata/quorum/change-membership.js';
import { compressionReport } from '../api/compression-report.js';
import { backupWarnings, overdueText } from '../api/copies-text.js';
import type { FrontEndReport } from '../api/front-end-report.js';
import type { S3Report } from '../api/server-report.js';
import {
  jobReport,
  shownState,
  type CountReport,
  type DiskReport,
  type StatusReport,
  type VoterReport,
  type SnapshotsStatus,
  withOutage,
} from '../api/status-report.js';
import { targetNotes } from '../api/targets-text.js';
import { countUnreadable } from '../health/unreadable-count.js';
import { countDamagedBlobs, scrubDamage, unresolvedFindings } from '../health/known-damage.js';
import { fileSystemState, probeDisk, takeOffline, type DiskProbeResult } from '../health/probe.js';
import { deriveHealth, type DiskFacts, type OpenPoolFacts, isLost, isMissing } from '../health/verdict.js';
import { reportBudget } from './budget-status.js';
import { reportClasses } from './class-status.js';
import { type SurvivalEvidence, SYSTEM_DISK } from './pool-survival.js';
import { reportQuotas } from './quota-usage.js';
import { withRebuild } from './rebuild-status.js';
import { unverifiedLoansEpoch } from '../../../metadata/index/schema/pool-rows.js';
import { restoreNotes } from './restore-notes.js';
import { isSpaceUnknown, reportSpace } from './space-status.js';
import { withUnusableSpace } from './unusable-space.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

export interface ReportOptions {
  readonly pool: Pool;
  readonly name: string;
  readonly mountpoint: string | undefined;
  readonly detachedFrom?: string | undefined;
  /** Without a mount: the verb of the command for which the pool is open. */
  readonly work?: string | undefined;
  /** The daemon keeps running without a mount. */
  readonly served?: boolean;
  readonly s3?: { readonly report: S3Report | null; readonly failure: OperatingError | undefined } | undefined;
  readonly audit?: { readonly dropped: number; readonly failure: OperatingError | undefined } | undefined;
  readonly snapshots?: SnapshotsStatus | undefined;
  readonly copies?: CopiesReporter | undefined;
  readonly targets?: readonly TargetReport[] | undefined;
  /** The directory on this machine that holds the working replica. */
  readonly stateFolder?: string;
  /** The operator asked for a read-only mount. */
  readonly readOnly: boolean;
  /** True if so many files are open that no other daemon could take over the mount. */
  readonly tooManyFiles?: boolean | undefined;
  /** The report of the FUSE connection, if the pool is mounted. */
  readonly frontEnd?: FrontEndReport | null;
  /** Why no other daemon can ever take over this mount. */
  readonly endsBecause?: string | undefined;
}

/** Probes the disks, and reports the pool as it is afterwards. A disk that hangs delays the report by a few seconds. */
export async function reportPool(options: ReportOptions): Promise<StatusReport> {
  const { pool, name, mountpoint, work, stateFolder } = options;
  const [probed, capacity, counted, keptUnknown, state] = await Promise.all([
    probeMembers(pool),
    pool.namespace.space.capacity(),
    pool.contents.current(),
    mayKeepUnknown(pool.index),
    stateFolder === undefined
      ? undefined
      : fileSystemState(stateFolder).then((found) => found && { ...found, path: stateFolder }),
  ]);
  const { log, jobs } = pool;
  const { membership } = pool.diskSet;
  const unavailable = unavailableDisks(probed);
  const damaged = await countDamagedBlobs(pool.namespace.metadataStore, systemClock, unavailable);
  const unreadable = await countUnreadable(pool.namespace.unreadable, systemClock, counted, unavailable);
  const { endangered } = damaged;
  const status = pool.namespace.status();
  const emptied = emptiedDisks(pool, counted);
  const measured = probed.map((each) => examine(each, endangered > 0, counted, emptied));
  const examined = measured.map((each) => withRebuild(withOutage(each, pool.outages), pool, counted, systemClock));
  const disks = examined.map(({ report }) => ({
    ...report,
    group: pool.namespace.classes.defined.groupOf(report.number) || null,
  }));
  const voters = voterReports(pool);
  const classes = await reportClasses(pool, { ...(await placesOf(pool, examined)), counted, damaged }, disks);
  const { copies, troubles } = await copiesAndTroubles(options);
  const { health, problems } = deriveHealth({
    code: membership,
    ...classes.facts,
    disks: examined,
    voters,
    votersNeeded: votersNeeded(membership),
    stateFolder: state,
    deadMount: undefined,
    detachedFrom: options.detachedFrom,
    isMountOutdated: options.frontEnd?.flags.includes('WRITEBACK_CACHE'),
    open: {
      readOnlyReason: pool.readOnlyReason,
      syncFailure: pool.storage.syncFailure?.message,
      writeRefusal: capacity.refusal?.message,
      freeBytes: capacity.availableBytes,
      snapshotBytes: options.snapshots?.bytes,
      endangeredBlobs: endangered,
      unreadable,
      withheldBytes: capacity.withheldBytes,
      damagedRows: counted?.damagedRows ?? 0,
      scrubDamage: scrubDamage(jobs.history('scrub')),
      checkFindings: unresolvedFindings(jobs.history('check'), jobs.history('scrub')),
      troubles,
      ...serviceFacts(options),
    },
  });
  const warnings = await sharedDeviceWarnings(examined.filter(({ report }) => report.role === 'data'));
  const remarks = [
    ...notes(options, emptied, keptUnknown),
    ...(await secretNotes(pool, examined, warnings.length > 0)),
  ];
  remarks.push(...(await loanNotes(pool, unreadable.lostBlobs)), ...restoreNotes(pool));
  let running: 'mounted' | 'served' | undefined;
  if (mountpoint !== undefined) running = 'mounted';
  else if (options.served === true) running = 'served';
  let poolState: StatusReport['state'] = running ?? 'unmounted';
  if (running !== undefined && (options.readOnly || pool.readOnlyReason !== undefined)) poolState = 'read-only';
  return {
    pool: name,
    pool_id: membership.poolId,
    state: poolState,
    health,
    problems,
    ...withUnusableSpace(warnings, examined, membership, pool.namespace.classes.defined),
    messages: [
      ...problems.map(({ message }) => message),
      ...copyNotes(copies, options.name),
      ...targetNotes(options.targets),
      ...remarks,
    ],
    code: formatCode(pool.namespace.classes.defined.get()),
    ...classes.status,
    mountpoint: mountpoint ?? null,
    work: work ?? null,
    disks,
    voters,
    usable_bytes: capacity.usableBytes,
    used_bytes: status.usedBytes,
    free_bytes: capacity.availableBytes,
    ...(isSpaceUnknown(disks, capacity.usableBytes) && { space_unknown: true }),
    space: await reportSpace(pool.namespace, capacity),
    compression: compressionReport(pool.settings.compressionLevel, counted?.totals),
    dedup: await reportDedup(pool),
    endangered_blobs: endangered,
    last_count: lastCount(pool),
    troubles,
    jobs: jobs.all().flatMap((job) => (job.state === 'idle' ? [] : [jobReport(job)])),
    objects: status.inodes,
    log: { epoch: log.epoch, position: log.head.position, durable_position: log.durablePosition },
    daemon_pid: process.pid,
    front_end: options.frontEnd ?? null,
    s3: options.s3?.report ?? null,
    snapshots: options.snapshots ?? null,
    ...reportQuotas(pool.namespace.metadataStore),
    backups: copies?.backups ?? null,
    replicas: copies?.replicas ?? null,
    targets: options.targets ?? null,
    encrypted: pool.keySlots !== undefined,
    recovery_undecided: pool.namespace.gate.undecided,
    audit: { dropped_lines: options.audit?.dropped ?? 0 },
  };
}

async function reportDedup({ namespace, settings }: Pool): Promise<StatusReport['dedup']> {
  const saving = await namespace.dedup.saving().catch(ignoreAsUnknown);
  return { enabled: settings.dedup, saved_bytes: saving?.savedBytes ?? null, counted_at: saving?.countedAt ?? null };
}

function serviceFacts({ pool, name, targets, audit, s3 }: ReportOptions): Partial<OpenPoolFacts> {
  return {
    undecided: pool.log.external !== undefined && pool.namespace.gate.undecided ? name : undefined,
    targets,
    scrubLate: pool.jobs.isActive('scrub')
      ? lateness(pool.jobs.status('scrub'), pool.jobs.optionsOf('scrub'), systemClock.now().seconds)
      : undefined,
    lostSecrets: pool.namespace.objects.accounts.accessKeys().filter(({ unopened }) => unopened !== undefined).length,
    configProblem: pool.managed.problem?.message,
    auditFailure: audit?.failure && failureText(audit.failure),
    s3Failure: s3?.failure && failureText(s3.failure),
  };
}

/** If the backups cannot be read, that must neither hide the rest of the status nor go unnoticed (I8). */
async function copiesAndTroubles(
  options: ReportOptions,
): Promise<{ copies?: CopiesReport | undefined; troubles: StatusReport['troubles'] }> {
  const copies = await options.copies?.reports().catch(asOperatingError);
  const failing = options.pool.namespace.tasks.failing();
  if (copies instanceof OperatingError) failing.push({ service: 'reading the backups', error: copies });
  const troubles = failing.map(({ service, error: { code, message } }) => ({ service, code, message }));
  return { copies: copies instanceof OperatingError ? undefined : copies, troubles };
}

/** @param sharesDevices the status already says that some disks are on one device */
async function secretNotes(
  { sealing }: Pool,
  disks: readonly (PlacedDisk & { report: { role: string } })[],
  sharesDevices: boolean,
): Promise<string[]> {
  if (sealing?.delay !== undefined) return [sealing.delay];
  if (sealing === undefined || sealing.shares.keys.size === 0 || sharesDevices) return [];
  if (sealing.shares.isWholeOnEachDisk) {
    return ['Each disk holds all the data, so whoever gets one can also read the secret keys of S3.'];
  }
  const holders = disks.map(({ directory, fileSystem, report }) => ({
    directory,
    fileSystem,
    isWitness: report.role === 'witness',
  }));
  return shareRisks(holders, sealing.shares.machine);
}

async function loanNotes({ index, namespace }: Pool, lostBlobs: number): Promise<string[]> {
  const borrowers = lostBlobs === 0 ? [] : [...(await namespace.loans.losses.lent()).keys()];
  const found = borrowers.map(
    (borrower) => `Files of partition ${borrower} have data in the lost blobs. That partition lists them.`,
  );
  if ((await unverifiedLoansEpoch(index)) > 0) {
    found.push(
      'Other partitions may refer to data of this one. No older data is freed until all of them run and have no undecided recovery.',
    );
  }
  return found;
}

function copyNotes(copies: CopiesReport | undefined, pool: string): string[] {
  return (copies?.backups ?? []).flatMap((backup) => [
    ...(backup.overdue ? [overdueText(backup, systemClock.now().seconds)] : []),
    ...backupWarnings(backup, pool),
  ]);
}

function failureText({ message, path, hint }: OperatingError): string {
  return `${message}${path === undefined || message.includes(path) ? '' : ` (${path})`}${hint === undefined ? '' : `. ${hint}`}`;
}

interface ProbedMember extends SetMember {
  /** Undefined for a disk that is offline. */
  readonly probe: DiskProbeResult | undefined;
}

interface ExaminedDisk extends DiskFacts, PlacedDisk {
  readonly report: DiskReport;
}

/** Returns the members as their probes found them. A disk that is reported offline is no longer written to. */
async function probeMembers({ diskSet, diskErrors }: Pool): Promise<ProbedMember[]> {
  return Promise.all(
    diskSet.members().map(async (each): Promise<ProbedMember> => {
      const probed = each.disk;
      const probe = probed && (await probeDisk(probed));
      if (probe?.outcome === 'failed' && each.disk === probed) {
        await takeOffline(diskSet, each.member.number, probe.error);
      }
      const { member, state, disk, reason, readOnly, returned, reservedBytes } = each;
      const latest = {
        member,
        state,
        disk,
        reason,
        readOnly,
        errors: diskErrors.countOf(each),
        returned,
        reservedBytes,
      };
      if (disk === undefined) return { ...latest, probe: undefined };
      // The disk went offline and came back while the probe ran.
      if (disk !== probed) return { ...latest, probe: await probeDisk(disk) };
      if (probe?.outcome === 'failed' && !shortageCodes.has(probe.error.code)) {
        return { ...latest, state: 'offline', disk: undefined, reason: probe.error, probe: undefined };
      }
      return { ...latest, state: probe?.outcome === 'late' ? 'suspect' : state, probe };
    }),
  );
}

/** The file system on which each disk of a pool was last seen. One that does not answer is still on its device. */
const fileSystems = new WeakMap<Pool, Map<DiskNumber, string>>();

async function placesOf(
  pool: Pool,
  disks: readonly ExaminedDisk[],
): Promise<Pick<SurvivalEvidence, 'lost' | 'shared'>> {
  const known = fileSystems.getOrInsert(pool, new Map());
  for (const { report, fileSystem } of disks) {
    if (fileSystem !== undefined) known.set(report.number, fileSystem);
  }
  const placed = disks.map((disk) => ({
    ...disk,
    number: disk.report.number,
    fileSystem: known.get(disk.report.number),
  }));
  const system = {
    number: SYSTEM_DISK,
    directory: '',
    zone: undefined,
    fileSystem: await pool.sealing?.shares.machine?.fileSystem?.(),
  };
  // A store that this partition has emptied may still hold the blobs that it has borrowed.
  const borrows = pool.namespace.metadataStore.features.has('loans');
  return {
    lost: placed.filter((disk) => (borrows ? isMissing(disk) : isLost(disk))).map(({ number }) => number),
    shared: await sharingDevices([...placed, system]),
  };
}

function unavailableDisks(members: readonly SetMember[]): ReadonlySet<DiskNumber> {
  return new Set(
    members
      .filter(({ disk, member }) => disk === undefined || member.state === 'failed')
      .map(({ member }) => member.number),
  );
}

function examine(
  each: ProbedMember,
  endangered: boolean,
  counted: CountedContents | undefined,
  emptied: ReadonlySet<DiskNumber>,
): ExaminedDisk {
  const { member, probe } = each;
  const answer = probe?.outcome === 'answered' ? probe : undefined;
  const report = diskReport(each, endangered, counted);
  let unanswered: string | undefined;
  if (probe?.outcome === 'failed') unanswered = probe.error.message;
  else if (probe?.outcome === 'late') unanswered = 'it did not answer in time';
  return {
    report: emptied.has(member.number) ? { ...report, is_drained: true } : report,
    readOnly: each.readOnly || answer?.fileSystem?.readOnly === true,
    unanswered,
    harmfulSetting: answer?.harmfulSetting,
    emptied: emptied.has(member.number),
    directory: report.path,
    zone: member.zone,
    fileSystem: answer?.capacity.fileSystem,
  };
}

function diskReport(each: ProbedMember, endangered: boolean, counted: CountedContents | undefined): DiskReport {
  const { member, state, disk, reason, errors, returned, reservedBytes, probe } = each;
  const { capacity, fileSystem } = probe?.outcome === 'answered' ? probe : {};
  const usedBytes = capacity === undefined ? 0 : capacity.totalBytes - capacity.freeBytes;
  // A witness has no shards. An offline disk still has those that the index lists.
  const content =
    member.role === 'data' && counted !== undefined
      ? (counted.disks.get(member.number) ?? { shards: 0, bytes: 0 })
      : undefined;
  return {
    path: disk?.directory ?? member.directory,
    id: member.id,
    number: member.number,
    role: member.role,
    zone: member.zone ?? null,
    state: shownState(state, member.state, endangered && returned && member.role === 'data'),
    present: disk !== undefined,
    reason: reason?.brief ?? reason?.message ?? null,
    voter: member.voter,
    size_bytes: capacity?.totalBytes ?? 0,
    used_bytes: usedBytes,
    free_bytes: capacity?.nominal === 'full' ? 0 : (capacity?.freeBytes ?? 0),
    ...(capacity?.nominal !== undefined && { size_unknown: true }),
    free_inodes: fileSystem?.freeInodes ?? null,
    shards: content?.shards ?? null,
    shard_bytes: content?.bytes ?? null,
    reserve_bytes: reservedBytes,
    other_bytes:
      content === undefined || capacity === undefined ? null : Math.max(0, usedBytes - content.bytes - reservedBytes),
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
  return {
    whole,
    blobs,
    endangered_blobs: endangeredBlobs,
    out_blobs: outBlobs,
    damaged_rows: damagedRows,
    counted_at: countedAt,
  };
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

/** Returns the drained disks that only wait to be removed. */
function emptiedDisks(pool: Pool, counted: CountedContents | undefined): ReadonlySet<DiskNumber> {
  // Only the last run counts, because a disk may have been reactivated and filled after an earlier one.
  const last = pool.jobs.isActive('drain') ? undefined : pool.jobs.history('drain')[0];
  const drained = new Set((last?.result as DrainResult | null | undefined)?.emptyDisks);
  // A draining disk still receives new data while too few other disks are online.
  const filledAgain = (number: DiskNumber): boolean =>
    counted?.disks.has(number) === true && counted.beganAt > (last?.finishedAt ?? 0);
  // An offline disk receives nothing, so a count made since it went offline is enough, even while other disks are
  // draining.
  const holdsNothing = (number: DiskNumber): boolean =>
    pool.diskSet.disk(number) === undefined &&
    counted?.offlineDisks.has(number) === true &&
    !counted.disks.has(number) &&
    counted.damagedRows === 0;
  return new Set(
    drainingDisks(pool).filter((number) => (drained.has(number) && !filledAgain(number)) || holdsNothing(number)),
  );
}

/** If the row cannot be read, assume that recovery kept data. */
async function mayKeepUnknown(index: Pool['index']): Promise<boolean> {
  try {
    return await keepsUnknown(index);
  } catch (error) {
    if (error instanceof DecodeError) return true;
    throw error;
  }
}

function drainMessages(pool: Pool, emptied: ReadonlySet<DiskNumber>): string[] {
  const empty =
    pool.log.external === undefined
      ? 'is empty: remove it with "ostraka disk remove"'
      : 'holds no data of this partition. "ostraka disk drain --watch" waits for all partitions';
  return drainingDisks(pool).map((number) =>
    emptied.has(number)
      ? `Disk ${number} ${empty}.`
      : `Disk ${number} is being drained${pool.jobs.isActive('drain') ? '' : ', but no drain is running. Resume it with "ostraka disk drain"'}.`,
  );
}

/** Returns what the operator should know although it does not affect the pool's health. */
function notes(
  { pool, mountpoint, readOnly: wanted, tooManyFiles, endsBecause, audit }: ReportOptions,
  emptied: ReadonlySet<DiskNumber>,
  keptUnknown: boolean,
): string[] {
  const found = [...pool.settingsStore.notices, ...indexRisks(pool.diskSet.membership)];
  if (pool.readOnlyReason === undefined && wanted && mountpoint !== undefined) {
    found.push('The pool was mounted read-only.');
  }
  if (pool.readOnlyReason === undefined && pool.log.epoch > EPOCH_WARNED) {
    found.push(
      `The pool can be opened for writing only ${plural(EPOCH_MAX - pool.log.epoch, 'more time')}. Copy its files to a new pool before then.`,
    );
  }
  if (tooManyFiles === true) {
    found.push(
      'Too many files are open for a takeover. Until some are closed, a daemon crash ends the mount and "ostraka restart" is refused.',
    );
  }
  if (endsBecause !== undefined) {
    found.push(
      `The mount cannot survive a daemon crash or restart: ${endsBecause}. Free space in /dev/shm, then unmount the pool and mount it again.`,
    );
  }
  if (audit !== undefined && audit.dropped > 0) {
    found.push(
      `The audit log has dropped ${plural(audit.dropped, 'line')} since the daemon started. The system disk was full, slow or failing.`,
    );
  }
  if (pool.namespace.gate.undecided) {
    found.push(
      'The index was restored from an earlier state, and may lack newer files, locks and holds. No data from before that is freed, and ' +
        `nothing expires, until you accept it. If nothing is missing, ${pool.log.external === undefined ? 'unmount the pool' : 'stop all nodes'} and run "ostraka recover --discard-unknown".`,
    );
  } else if (keptUnknown) {
    found.push(
      'Recovery kept data that belongs to no file. If no files are missing, unmount the pool and delete it with "ostraka recover --discard-unknown".',
    );
  }
  const doubt = pool.namespace.metadataStore.clockWatch.doubt();
  if (doubt !== undefined) found.push(`The date is in doubt: ${failureText(doubt)}`);
  found.push(...drainMessages(pool, emptied));
  return found;
}

export async function reportSnapshots(
  { namespace: { snapshots } }: Pool,
  scheduler: SnapshotScheduler,
): Promise<SnapshotsStatus> {
  const schedule = await scheduler.schedule().catch(ignoreAsUnknown);
  const isSet = schedule !== undefined && activePeriods(schedule).length > 0;
  return {
    count: snapshots.all().length,
    bytes: snapshots.savedBytes,
    deleting: snapshots.deleting,
    schedule: isSet ? schedule : null,
    budget: isSet ? await reportBudget(scheduler) : null,
  };
}

/** Reports what remains to be written before the pool is closed. */
export function reportUnwritten({
  namespace,
  storage,
  log,
  diskSet,
}: Pool): Record<'dirty_bytes' | 'unsynced_bytes' | 'changes', number> & { late_disks: string[] } {
  return {
    dirty_bytes: namespace.status().dirtyBytes,
    unsynced_bytes: storage.unsyncedBytes,
    changes: Math.max(0, log.head.position - log.durablePosition),
    late_disks: diskSet.members().flatMap(({ state, member }) => (state === 'suspect' ? [member.directory] : [])),
  };
}
