/**
 * Decides what could still lose a pool's files. A check is covered only by what was observed, such as a snapshot that
 * the schedule has taken or a message that a receiver has accepted, and never by a setting alone (I15). What only the
 * operator can know stays open until dismissed.
 */
import { DAY_SECONDS } from '../../base/limits.js';
import { plural } from '../../base/plural.js';
import { shellWordForMessage } from '../../base/printable.js';
import { parseCode } from '../../base/values/code.js';
import type { BackupReport } from '../../copies/backup/common/backup-report.js';
import { massChangeText, awaitsRestore } from '../../copies/backup/common/damage-text.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import type { JobRun } from '../../engine/durability/jobs/progress.js';
import { announcementText, budgetWarning } from '../monitoring/api/budget-text.js';
import { backupWarnings, overdueText, formatTimeSpan, copiedText, runsText } from '../monitoring/api/copies-text.js';
import type { DeliveryReport, ReceiverReport } from '../monitoring/api/event-report.js';
import type { StatusReport } from '../monitoring/api/status-report.js';
import { survivalSentence } from '../monitoring/api/survival-text.js';
import type { ClusterProblem } from '../monitoring/api/whole-cluster.js';
import { SCRUB_OVERDUE_SECONDS } from '../monitoring/events/limits.js';
import { DEFAULT_BUDGET } from '../../pool/jobs/snapshot-budget.js';
import { activePeriods, type Period } from '../../pool/jobs/snapshot-schedule.js';
import type { BootState } from '../../pool/config/units.js';
import { HEADROOM_TEXT, type RebuildObstacle } from '../../pool/members/rebuild-obstacles.js';
import type { AccessProtection } from '../buckets/reports.js';
import type { DoctorCheck } from './report.js';
import type { Threat } from './threats.js';

/** The facts about a pool from which the checks of `ostraka doctor` are judged. */
export interface DoctorEvidence {
  readonly status: StatusReport;
  /** Seconds since 1970, like the other times. */
  readonly now: number;
  /** Newest first. */
  readonly scrubs: readonly JobRun[];
  readonly scrubIntervalSeconds: number;
  readonly rebuildAfterSeconds: number;
  /** What would keep each disk from being rebuilt on the others, by its number. Undefined if that is not known yet. */
  readonly rebuildObstacles: ReadonlyMap<number, readonly RebuildObstacle[]> | undefined;
  /** The other pools of this machine that share a file system with a disk. The obstacles allow for them. */
  readonly neighbours?: readonly string[];
  /** When the snapshots of the schedule were taken, oldest first. */
  readonly scheduled: readonly number[];
  /** When the schedule last skipped a snapshot, because nothing had changed since its newest. */
  readonly skippedAt?: number | undefined;
  readonly scheduleFailure: string | undefined;
  /** A text says why they cannot be read. */
  readonly receivers: readonly (ReceiverReport & DeliveryReport)[] | string;
  /** Identifies the present keys of the pool, and of each encrypted backup. */
  readonly poolKeys: string | undefined;
  readonly backupKeys: ReadonlyMap<string, string>;
  /** Says of some disks and backups, by their addresses, why they will not last. */
  readonly fleeting?: ReadonlyMap<string, string>;
  readonly cluster?: { readonly name: string; readonly problems: readonly ClusterProblem[] } | undefined;
  /** Undefined if the pool's units and fstab do not decide what starts it. */
  readonly boot?: BootState | undefined;
  /** False if the mount runs on a kernel that is older than all tested ones. */
  readonly isKernelTested?: boolean | undefined;
  /** Whether the directory below the mount is immutable and empty. Undefined without a mount, or without root. */
  readonly isMountpointLocked?: boolean | undefined;
  /** The directories to which files from the bare mount point were moved. */
  readonly strayFolders?: readonly string[];
  /** Whether files are still in the bare mount point. */
  readonly hidesFiles?: boolean | undefined;
  /** The addresses of the backups that are on other machines. */
  readonly elsewhere: ReadonlySet<string>;
  /** Says of some backups, by their names, what is wrong with their key files. */
  readonly keyFileFlaws?: ReadonlyMap<string, string>;
  /** The highest paths that no backup copies, unless they cannot be read. */
  readonly uncovered?: readonly string[] | undefined;
  /** A sentence for each backup whose exclusions no other makes up for. */
  readonly excluded?: readonly string[];
  /** The present paths of the directories that snapshots leave out. */
  readonly withoutSnapshots?: readonly string[];
  /** The names of the buckets that lack each protection. */
  readonly unprotectedBuckets?: ReadonlyMap<AccessProtection, readonly string[]>;
  /** The buckets outside mirrors whose grants wait for the operator. */
  readonly heldBuckets?: readonly string[];
}

/** The result of one check, with its cause. A dismissal lasts while the check has the same `cause`. */
export type DoctorFinding = DoctorCheck & { readonly cause: string };

type Verdict = Pick<DoctorFinding, 'state' | 'message' | 'command' | 'action' | 'cause'>;

const PERIOD_DAYS: Readonly<Record<Period, number>> = { hourly: 1 / 24, daily: 1, weekly: 7, monthly: 31, yearly: 366 };
/** Ransomware may work for days before anyone notices. */
const HISTORY_DAYS_MIN = 13;
const NAMED_PATHS_MAX = 20;
/** The options of the snapshot schedule that `ostraka doctor` suggests. */
export const SUGGESTED_SCHEDULE = ['--hourly', '24', '--daily', '30', '--monthly', '12'] as const;

const covered = (message: string): Verdict => ({ state: 'covered', message, command: null, action: null, cause: '' });

function open(
  cause: string,
  message: string,
  command: string | null = null,
  action: DoctorCheck['action'] = null,
): Verdict {
  return { state: 'open', message, command: command && `ostraka ${command}`, action, cause };
}

/** Stores hold no copy of the index, so a pool with stores may lose it before it loses a blob. */
function indexCopies({ pool, code, classes, disks }: StatusReport): Verdict | undefined {
  if (!disks.some(({ path }) => isStoreAddress(path))) return undefined;
  const voters = disks.filter(({ voter }) => voter).map(({ path }) => path);
  const parity = Math.max(...(classes ?? [{ code }]).map((each) => parseCode(each.code).m));
  // The voter of a cluster's partition is in etcd.
  if (voters.length > parity || voters.some(isStoreAddress)) return undefined;
  const message =
    `The data survives ${plural(parity, 'lost disk')}, but the index has only ` +
    `${plural(voters.length, 'copy', 'copies')} (${voters.join(', ')}). ` +
    'Its loss costs all changes since the last index backup. ' +
    `Add ${plural(2 * parity + 1 - voters.length, 'witness', 'witnesses')}, each on a device of its own.`;
  return open(`index ${voters.length} ${parity}`, message, `disk add ${pool} DIR --witness`);
}

function redundancy({ status, now, fleeting, cluster }: DoctorEvidence): Verdict {
  const { pool, problems, disks_may_fail: spare = 0, survival } = status;
  const [worst] = problems;
  if (worst !== undefined) {
    // The same fault may have ended and returned, so its dismissal ends with the daemon and with the day.
    const when = [status.log?.epoch, Math.floor(now / DAY_SECONDS)];
    const cause = JSON.stringify([
      problems.map(({ code }) => code),
      status.disks.filter(({ present }) => !present).map(({ id }) => id),
      when,
    ]);
    return open(cause, `The pool is ${status.health}. ${worst.message}`, `status ${pool}`, 'disks');
  }

  const ofCluster = cluster?.problems[0];
  if (cluster !== undefined && ofCluster !== undefined) {
    const cause = JSON.stringify([cluster.problems, Math.floor(now / DAY_SECONDS)]);
    return open(cause, ofCluster.message, `cluster status ${cluster.name}`);
  }

  const fleetingDisk = status.disks.find((disk) => fleeting?.has(disk.path));
  if (fleetingDisk !== undefined) {
    const { path, number } = fleetingDisk;
    return open(path, `The disk ${path} ${fleeting?.get(path)}.`, `disk replace ${pool} ${number} NEW`, 'disks');
  }

  const fewCopies = indexCopies(status);
  if (fewCopies !== undefined) return fewCopies;

  const sentence = survivalSentence(status);
  if (survival?.known !== true) return open('unknown', sentence, `status ${pool}`);
  if (survival.on_one_device) {
    return open(
      'one-device',
      'All directories of the pool are on one device, so its failure loses everything.',
      `disk replace ${pool} OLD NEW`,
      'disks',
    );
  }
  if (spare > 0) return covered(sentence);
  return open('none', `${sentence} It needs parity, and a device of its own for each disk.`, `status ${pool}`, 'disks');
}

/** Returns a sentence with a space before it, or nothing for a pool that has its file systems to itself. */
function neighboursText(neighbours: readonly string[]): string {
  if (neighbours.length === 0) return '';
  const names = neighbours.map((name) => `"${name}"`).join(', ');
  const others = `the other ${neighbours.length === 1 ? 'pool' : 'pools'} ${names}`;
  return ` This counts all data on the file systems that are shared with ${others}.`;
}

function rebuild({
  status: { pool, code, classes },
  cluster,
  rebuildAfterSeconds,
  rebuildObstacles,
  neighbours = [],
}: DoctorEvidence): Verdict | undefined {
  // Without parity nothing can be rebuilt, which the check `redundancy` says.
  if ((classes ?? [{ code }]).every((each) => each.code.endsWith('+0'))) return undefined;
  const risk = 'so the pool stays short of redundancy until you replace it';
  if (rebuildObstacles === undefined) {
    return open('unknown', 'It is not known yet whether a dead disk could be rebuilt.', `doctor ${pool}`);
  }

  const blocked = [...rebuildObstacles].flatMap(([disk, obstacles]) =>
    obstacles.map((obstacle) => ({ disk, ...obstacle })),
  );
  const [first] = blocked;
  if (first !== undefined) {
    const cause = [...new Set(blocked.map(({ name, lacks }) => `${name} ${lacks}`))].join();
    const which = [...rebuildObstacles.values()].every(({ length }) => length > 0)
      ? 'A dead disk'
      : `If disk ${first.disk} died, it`;
    const lacksRoom = first.lacks === 'room';
    const outcome = lacksRoom ? 'so the pool would be nearly full or short of redundancy until you replace it' : risk;
    const counted = lacksRoom ? neighboursText(neighbours) : '';
    const message =
      `${which} could not be rebuilt on the others, ${outcome}: ${first.text}.${counted} ` +
      'Dismiss this if you keep a spare disk at hand.';
    if (cluster !== undefined) return open(cause, `${message} Otherwise add a host or a store.`);
    return open(cause, message, `disk add ${pool} DIR`, 'disks');
  }

  if (rebuildAfterSeconds === 0) {
    return open('off', `A dead disk is not rebuilt automatically, ${risk}.`, `settings ${pool} rebuild-after=1h`);
  }
  return covered(
    `The other disks have the room to rebuild any one disk and keep ${HEADROOM_TEXT} free. ` +
      `They begin when it has been dead for ${formatTimeSpan(rebuildAfterSeconds)}.${neighboursText(neighbours)}`,
  );
}

function hardware({ status: { pool, disks } }: DoctorEvidence): Verdict | undefined {
  const failing = disks.filter((disk) => disk.hardware?.smart === 'failing');
  const [first] = failing;
  if (first === undefined) return undefined;
  const message = `The device of ${failing.map(({ path }) => path).join(', ')} predicts its own failure.`;
  return open(failing.map(({ id }) => id).join(), message, `disk replace ${pool} ${first.number} NEW`, 'disks');
}

function scrub({ status: { pool }, now, scrubs, scrubIntervalSeconds }: DoctorEvidence): Verdict {
  const last = scrubs.find(({ outcome }) => outcome === 'done')?.finishedAt;
  const isRecent = last !== undefined && Math.abs(now - last) < SCRUB_OVERDUE_SECONDS;
  if (scrubIntervalSeconds === 0) {
    const message = isRecent
      ? `The last scrub ended ${formatTimeSpan(now - last)} ago, but the pool has no scrub schedule. ` +
        'Dismiss this if a timer starts the scrubs.'
      : 'The pool has no scrub schedule, so damage to files that nobody reads can grow until it cannot be repaired.';
    return open(isRecent ? 'unscheduled' : 'none', message, `settings ${pool} scrub-interval=30d`, 'scrub-schedule');
  }

  if (isRecent) {
    const next = `one starts every ${formatTimeSpan(scrubIntervalSeconds)}`;
    return covered(`A scrub verified all data ${formatTimeSpan(now - last)} ago, and ${next}.`);
  }

  const since = last === undefined ? 'yet' : `for ${formatTimeSpan(now - last)}`;
  return open(
    `overdue ${last}`,
    `No scrub has succeeded ${since}, so the data may have unnoticed damage.`,
    `scrub ${pool} --watch`,
    'scrub',
  );
}

function snapshots(evidence: DoctorEvidence): Verdict {
  const { status, now, scheduled, skippedAt, scheduleFailure } = evidence;
  const { pool, snapshots: state } = status;
  const [shortest] = state?.schedule ? activePeriods(state.schedule) : [];
  const last = scheduled.at(-1);
  if (shortest === undefined) {
    const message = 'The pool takes no snapshots by a schedule, so a file that is deleted or overwritten is gone.';
    return open('none', message, `snapshot schedule ${pool} ${SUGGESTED_SCHEDULE.join(' ')}`, 'snapshot-schedule');
  }

  const idle = skippedAt === undefined ? '' : `, and found the pool unchanged ${formatTimeSpan(now - skippedAt)} ago`;
  const age =
    last === undefined
      ? 'The schedule has taken no snapshot yet.'
      : `The schedule took its last snapshot ${formatTimeSpan(now - last)} ago${idle}.`;
  const isLate = last === undefined || now - (skippedAt ?? last) > 2 * PERIOD_DAYS[shortest] * DAY_SECONDS;
  if (isLate || scheduleFailure !== undefined) {
    const message = scheduleFailure === undefined ? age : `${age} It fails: ${scheduleFailure}.`;
    return open(`late ${last}`, message, `tasks ${pool}`);
  }
  if (PERIOD_DAYS[shortest] <= 1) return covered(age);

  const message =
    `The schedule takes only ${shortest} snapshots, ` +
    `so a mistake can cost up to ${plural(PERIOD_DAYS[shortest], 'day')} of work.`;
  return open(shortest, message, `snapshot schedule ${pool} --daily 30`, 'snapshot-schedule');
}

function budget({ status }: DoctorEvidence): Verdict | undefined {
  const { pool, snapshots: state } = status;
  if (!state?.schedule || state.budget === undefined) return undefined;
  if (state.budget === null) {
    const message = 'The snapshot schedule has no budget, so its snapshots can fill the pool until writes fail.';
    const options = `--max-history ${DEFAULT_BUDGET.max_history} --min-free ${DEFAULT_BUDGET.min_free}`;
    return open('none', message, `snapshot schedule ${pool} ${options}`, 'snapshot-schedule');
  }
  const coming = state.budget.giving_way;
  if (coming !== undefined) return open('near', announcementText(pool, coming), `snapshot list ${pool}`);
  const warning = budgetWarning(status);
  return warning === undefined ? undefined : open('exceeded', warning, `du ${pool}`);
}

function history({ status: { pool, snapshots: state }, now, scheduled: [first] }: DoctorEvidence): Verdict {
  const schedule = state?.schedule;
  // The first snapshot of the present period may be only a moment old.
  const spans = schedule ? activePeriods(schedule).map((period) => (schedule[period] - 1) * PERIOD_DAYS[period]) : [];
  if (first !== undefined && Math.max(0, ...spans) >= HISTORY_DAYS_MIN) {
    return covered(
      'No client can change a snapshot. ' +
        `The schedule's counts keep them for at least two weeks, and its oldest is ${formatTimeSpan(now - first)} old.`,
    );
  }
  const message = 'The pool keeps no snapshots for two weeks, so a client that encrypts files may be noticed too late.';
  return open('short', message, `snapshot schedule ${pool} ${SUGGESTED_SCHEDULE.join(' ')}`, 'snapshot-schedule');
}

function intruder({ status: { backups } }: DoctorEvidence): Verdict | undefined {
  const message =
    'Whoever controls this machine can delete its snapshots, and every backup that it can write to. ' +
    'Keep one backup on a disk that is unplugged, in a bucket with Object Lock, or behind a restricted ssh key. ' +
    'The pool does not verify that, so dismiss this once it is so.';
  // Without a backup, the check `backup` says what to do first.
  return backups?.length ? open(backups.map(({ target }) => target).join(' '), message, null, 'backups') : undefined;
}

function massChange({ status: { pool } }: DoctorEvidence, backup: BackupReport): Verdict | undefined {
  const message = massChangeText(backup, pool);
  if (message === undefined) return undefined;
  return open(
    String(backup.mass_change?.further?.at(-1)?.at ?? backup.mass_change?.at),
    message,
    `backup list ${pool} ${backup.name}`,
    'backups',
  );
}

function addBackup(pool: string): string {
  return `backup add ${pool} NAME --to ADDRESS --backup-key-file FILE --every 1d --keep daily=30,monthly=12`;
}

function snapshotExclusions({ status: { pool }, withoutSnapshots: paths = [] }: DoctorEvidence): Verdict | undefined {
  if (paths.length === 0) return undefined;
  const names = paths.map((path) => `"${path}"`).join(', ');
  const message = `Snapshots leave out ${names}, so files that are deleted there are gone. Dismiss this if you can do without them.`;
  return open(paths.join('\0'), message, `snapshot include ${pool} DIR`);
}

function exclusions({ status: { pool }, excluded = [] }: DoctorEvidence): Verdict | undefined {
  if (excluded.length === 0) return undefined;
  const message = `${excluded.join(' ')} Dismiss this if you can do without those files, or if another backup has them.`;
  return open(excluded.join(), message, `backup set ${pool} NAME --clear-excludes --no-exclude-caches`, 'backups');
}

function coverage({ status: { pool, backups }, uncovered = [] }: DoctorEvidence): Verdict | undefined {
  if (!backups) return open('unknown', 'The definitions of the backups cannot be read.', `status ${pool}`);
  if (backups.some((backup) => copiedText(backup) === '/')) return undefined;
  const paths = [...new Set(backups.map(copiedText))].join(', ');
  const message = paths === '' ? 'The pool has no backup.' : `The backups copy only ${paths}.`;
  const left = paths === '' ? [] : uncovered;
  const named = left.slice(0, NAMED_PATHS_MAX).join(', ') + (left.length > NAMED_PATHS_MAX ? ' and more' : '');
  const gap = left.length === 0 ? '' : ` No backup covers ${named}.`;
  const cause = [paths, ...left].join('\n');
  return open(cause, `${message}${gap} Files without one are lost with the machine.`, addBackup(pool), 'backup-add');
}

function backupState({ status: { pool }, now, fleeting }: DoctorEvidence, backup: BackupReport): Verdict {
  const { name, last_good: good, last_failure: failure, every_seconds: every } = backup;
  const run = `backup run ${pool} ${name}`;
  const warnings = backupWarnings({ ...backup, mass_change: undefined }, pool).join(' ');
  const flaw = fleeting?.get(backup.target);
  if (flaw !== undefined) return open(backup.target, `Backup "${name}" ${flaw}.`, addBackup(pool), 'backup-add');
  if (warnings !== '') {
    return open(
      JSON.stringify([
        backup.damage?.points,
        backup.risks,
        ...(backup.vanished_points ? [backup.vanished_points] : []),
      ]),
      warnings,
      `backup check ${pool} ${name}`,
      'backups',
    );
  }

  if (awaitsRestore(backup)) {
    return open(`failed ${good?.at}`, `Backup "${name}" waits for a restore: ${failure?.message}`, run, 'backups');
  }
  if (failure !== null) {
    return open(`failed ${good?.at}`, `Backup "${name}" has failed: ${failure.message}.`, run, 'backups');
  }
  if (good === null) return open('new', `Backup "${name}" has made no complete copy yet.`, run, 'backups');
  if (backup.overdue) return open(`overdue ${good.at}`, overdueText(backup, now), run, 'backups');

  const age = `Backup "${name}" has a good copy of ${copiedText(backup)} that is ${formatTimeSpan(now - good.at)} old`;
  const idle = backup.unchanged_at === undefined ? '' : ' Runs are skipped while nothing changes.';
  const isRegular = every !== null || backup.away_seconds !== undefined;
  if (isRegular) return covered(`${age}, and runs ${runsText(backup)}.${idle}`);
  // The check returns when the operator has forgotten the backup for a month.
  const isOld = now - good.at > PERIOD_DAYS.monthly * DAY_SECONDS;
  return open(isOld ? `manual ${good.at}` : 'manual', `${age}, but runs only on request.`, run, 'backups');
}

function offSite(evidence: DoctorEvidence): Verdict | undefined {
  const { pool, backups } = evidence.status;
  const whole = backups?.filter((backup) => copiedText(backup) === '/') ?? [];
  const candidates = whole.length > 0 ? whole : (backups ?? []);
  const remote = candidates.filter(({ target }) => evidence.elsewhere.has(target) && !evidence.fleeting?.has(target));
  const good = remote.find(({ last_good: copy, overdue }) => copy !== null && !overdue);
  if (good !== undefined) {
    return covered(`Backup "${good.name}" is on another machine. Only you know whether that is in another building.`);
  }
  // The check of that backup is open.
  if (remote.length > 0 || candidates.length === 0) return undefined;

  const message =
    'Every backup is attached to this machine, and would burn with it. ' +
    'Dismiss this if you keep its disk in another building.';
  return open(candidates.map(({ target }) => target).join(' '), message, addBackup(pool), 'backup-add');
}

function poolKey({ status: { pool }, poolKeys }: DoctorEvidence): Verdict {
  if (poolKeys === undefined) return covered('The pool is not encrypted, so its disks need no key.');
  const message =
    'Nothing opens this pool without a key. Dismiss this once its recovery key is on paper, away from this machine.';
  return open(poolKeys, message, `encryption status ${pool}`);
}

function backupKey({ status: { pool } }: DoctorEvidence, name: string, fingerprint: string): Verdict {
  const message =
    `Nothing restores backup "${name}" without its key. ` +
    'Dismiss this once the key and the recovery sheet are away from this machine.';
  return open(fingerprint, message, `backup sheet ${pool} ${name}`, 'backups');
}

function keyFile(evidence: DoctorEvidence, { name, key_file: file }: BackupReport): Verdict | undefined {
  const flaw = evidence.keyFileFlaws?.get(name);
  if (flaw === undefined) return undefined;
  const message =
    `The key file ${file?.path} of backup "${name}" ${flaw}. ` +
    'Dismiss this if "ostraka backup test-key" accepts your own copy. Otherwise set a new key while the pool works.';
  const cause = JSON.stringify([file?.path, flaw, evidence.backupKeys.get(name)]);
  return open(cause, message, `backup change-key ${evidence.status.pool} ${name} --new-key-file FILE`);
}

function alerts({ status, now, receivers, ...evidence }: DoctorEvidence): Verdict {
  const cluster = status.cluster?.name ?? evidence.cluster?.name;
  const owner = cluster ?? status.pool;
  if (typeof receivers === 'string') {
    return open('unknown', `The alert receivers cannot be read: ${receivers}.`, `alert list ${owner}`);
  }

  // A disk that has gone is only a warning.
  const wanting = receivers.filter(({ level }) => level !== 'critical');
  const [critical] = receivers;
  if (wanting.length === 0 && critical !== undefined) {
    const message = 'The receivers get only critical events, so nobody hears of the first disk that fails.';
    return open('none', message, `alert set ${owner} ${critical.id} --level warning`, 'alerts');
  }
  if (wanting.length === 0) {
    const message = 'The pool warns nobody, so disks can fail one after the other without anyone noticing.';
    return open('none', message, `alert add ${owner} --mail ADDRESS --smtp SERVER`, 'alert-add');
  }

  const failing = wanting.find(({ error }) => error !== null);
  if (failing !== undefined) {
    const message = `Alerts do not reach ${failing.receiver}: ${failing.error}.`;
    return open(`failing ${failing.id} ${failing.delivered_at}`, message, `alert test ${owner}`, 'alerts');
  }

  const [latest] = wanting.toSorted((a, b) => (b.delivered_at ?? 0) - (a.delivered_at ?? 0));
  if (typeof latest?.delivered_at === 'number') {
    return covered(`${latest.receiver} accepted a message ${formatTimeSpan(now - latest.delivered_at)} ago.`);
  }

  // The nodes of a cluster send its tests, and no partition learns of them.
  const remedy = cluster === undefined ? '' : ' Dismiss this once a test has arrived.';
  return open(
    'untested',
    `No alert or test is known to have reached a receiver.${remedy}`,
    `alert test ${owner}`,
    'alerts',
  );
}

function running({ status: { pool, state } }: DoctorEvidence): Verdict | undefined {
  const message =
    'The pool is neither mounted nor served, so it takes no snapshots, runs no backups and scrubs, and sends no alerts.';
  return state === 'unmounted' ? open('closed', message, `systemd install ${pool} MOUNTPOINT --enable`) : undefined;
}

function startAtBoot({ status: { pool, state, mountpoint }, boot }: DoctorEvidence): Verdict | undefined {
  // The check `running` has the same remedy.
  if (boot === undefined || boot.startsPool || state === 'unmounted') return undefined;
  const message =
    'Neither a service nor /etc/fstab starts the pool at boot, so a reboot ends its schedules and its alerts. ' +
    'Dismiss this if something else starts it.';
  const place = mountpoint ? shellWordForMessage(mountpoint) : '--serve';
  return open('none', message, `systemd install ${pool} ${place} --enable`);
}

function kernel({ status, isKernelTested }: DoctorEvidence): Verdict | undefined {
  const message =
    'This kernel is older than Linux 6.1, the oldest that Ostraka is tested on. Upgrade it, or dismiss this.';
  return isKernelTested === false ? open(status.front_end?.kernel_protocol ?? '', message) : undefined;
}

function mountpointLock({
  status: { pool, mountpoint },
  boot,
  isMountpointLocked,
}: DoctorEvidence): Verdict | undefined {
  if (!mountpoint || boot?.startsPool !== true || isMountpointLocked !== false) return undefined;
  const message =
    `The directory ${mountpoint} is not locked, so files that programs write there before the pool is mounted ` +
    'go to the system disk. If /etc/fstab mounts the pool, unmount it and mount it again instead of the command.';
  return open(mountpoint, message, `systemd install ${pool} ${shellWordForMessage(mountpoint)}`);
}

function strayFiles({ strayFolders = [], hidesFiles, status }: DoctorEvidence): Verdict | undefined {
  if (hidesFiles === true) {
    const found = `The mount hides files that were written to ${status.mountpoint ?? '?'} itself, outside the pool.`;
    return open('hidden', `${found} Unmount the pool, and move them away.`);
  }
  const named = strayFolders.slice(0, NAMED_PATHS_MAX).join(', ');
  const message =
    `Files that were written while the pool was not mounted are in ${named}, outside the pool. ` +
    'Copy what you need, and remove them.';
  return strayFolders.length > 0 ? open(strayFolders.join('\n'), message) : undefined;
}

const OPENINGS: Readonly<Record<AccessProtection, string>> = {
  'closed-directory': 'Every local user can enter these buckets in the mount',
  'file-permissions': 'The users of these buckets can read and change files whatever their permissions',
  'no-public-acls': 'A client can publish objects with an ACL in these buckets',
  hold: "These buckets of a mirror give the public, and this pool's users, what they give at their source",
};

function nameBuckets(names: readonly string[]): string {
  const more = names.length > NAMED_PATHS_MAX ? ` and ${names.length - NAMED_PATHS_MAX} more` : '';
  return names.slice(0, NAMED_PATHS_MAX).join(', ') + more;
}

function bucketAccess({ status, cluster, unprotectedBuckets }: DoctorEvidence): Verdict | undefined {
  const found = [...(unprotectedBuckets ?? [])];
  if (found.length === 0) return undefined;
  const sentences = found.map(([protection, names]) => `${OPENINGS[protection]}: ${nameBuckets(names)}.`);
  const message = `${sentences.join(' ')} The command ends that, also for programs that rely on it.`;
  return open(JSON.stringify(found), message, `bucket secure ${cluster?.name ?? status.pool}`);
}

function heldAccess({ status, cluster, heldBuckets = [] }: DoctorEvidence): Verdict | undefined {
  const [first] = heldBuckets;
  if (first === undefined) return undefined;
  const message =
    'These buckets have come from a copy, and give nothing to the public or to users who did not come with them: ' +
    `${nameBuckets(heldBuckets)}. Check the owner and the policy of each, and release it.`;
  return open(heldBuckets.join(), message, `bucket set ${cluster?.name ?? status.pool} ${first} --release`);
}

export function examinePool(evidence: DoctorEvidence): DoctorFinding[] {
  const backups = evidence.status.backups ?? [];
  const findings: DoctorFinding[] = [];
  const add = (threat: Threat, id: string, verdict: Verdict | undefined): void => {
    if (verdict !== undefined) findings.push({ id, threat, ...verdict });
  };

  add('disk', 'redundancy', redundancy(evidence));
  add('disk', 'rebuild', rebuild(evidence));
  add('disk', 'smart', hardware(evidence));
  add('disk', 'scrub', scrub(evidence));

  add('deletion', 'snapshots', snapshots(evidence));
  add('deletion', 'snapshot-exclusions', snapshotExclusions(evidence));
  add('deletion', 'snapshot-budget', budget(evidence));
  add('ransomware', 'history', history(evidence));
  add('ransomware', 'intruder', intruder(evidence));
  add('ransomware', 'bucket-access', bucketAccess(evidence));
  add('ransomware', 'held-buckets', heldAccess(evidence));
  for (const backup of backups) add('ransomware', `mass-change:${backup.name}`, massChange(evidence, backup));

  add('fire', 'backup', coverage(evidence));
  add('fire', 'excluded', exclusions(evidence));
  for (const backup of backups) {
    add('fire', `backup:${backup.name}`, backupState(evidence, backup));
  }
  add('fire', 'off-site', offSite(evidence));

  add('key', 'pool-key', poolKey(evidence));
  for (const [name, fingerprint] of evidence.backupKeys) {
    add('key', `backup-key:${name}`, backupKey(evidence, name, fingerprint));
  }
  for (const backup of backups) add('key', `key-file:${backup.name}`, keyFile(evidence, backup));

  add('silence', 'alerts', alerts(evidence));
  add('silence', 'running', running(evidence));
  add('silence', 'boot', startAtBoot(evidence));
  add('silence', 'kernel', kernel(evidence));
  add('silence', 'mountpoint', mountpointLock(evidence));
  add('silence', 'stray-files', strayFiles(evidence));
  return findings;
}
