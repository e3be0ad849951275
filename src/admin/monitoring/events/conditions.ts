/**
 * Translates a status into the troubles that hold at present, and words their end. `health/verdict.ts` has judged the
 * pool already. This file groups its problems so that one cause gives one message, and adds the early warnings: low
 * space, overdue scrubs and backups, and SMART.
 *
 * A trouble is a fault that lasts. One event reports its start, and another its end.
 */
import { DAY_SECONDS } from '../../../base/limits.js';
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/size.js';
import type { BackupReport } from '../../../copies/backup/common/backup-report.js';
import { allChanges, massChangeText, vanishedText } from '../../../copies/backup/common/damage-text.js';
import { budgetWarning } from '../api/budget-text.js';
import { damagedText, overdueText, riskText } from '../api/copies-text.js';
import { isAlarming, SMART_MEASURES } from '../api/smart-text.js';
import { SPACE_LOW_SHARE } from '../api/space-text.js';
import type { DiskReport, HealthProblem, ProblemCode, StatusReport } from '../api/status-report.js';
import { behindText, refusedText } from '../api/targets-text.js';
import type { ClusterProblem } from '../api/whole-cluster.js';
import { diskName } from '../health/verdict.js';
import { conceal } from '../../../pool/process/concealed-log.js';
import type { EventState, NewEvent } from './event-store.js';
import { hardwareText } from './hardware.js';
import { SCRUB_OVERDUE_SECONDS, SETTLE_MS } from './limits.js';

/** The time after which problems are reported that usually pass by themselves, such as a voter that is catching up. */
const SLOW_SETTLE_MS = 60_000;
/** Space that was low stays so until this share of the usable space is free. */
const SPACE_ENOUGH_SHARE = 0.15;

/** A trouble that holds at present, with the event that would report it. */
export interface AlertCondition extends NewEvent {
  /** How long it must last before it is reported. */
  readonly settleMs: number;
}

/**
 * The troubles that hold at present, by their keys. `unknown` leaves a trouble as it is, because the status cannot tell
 * at present.
 */
export type Conditions = Map<string, AlertCondition | 'unknown'>;

/** A disk passes from one of these to another, so they are forms of one trouble. */
const UNUSABLE: readonly ProblemCode[] = ['disk-offline', 'disk-failed', 'disk-unresponsive', 'disk-read-only'];
/** The stages of the automatic rebuild are further forms of it. */
const REBUILD_KINDS = new Map<string | undefined, string>([
  ['rebuilding', 'disk-rebuilding'],
  ['blocked', 'disk-not-rebuilt'],
  ['rebuilt', 'disk-rebuilt'],
]);
const SHORTAGES: readonly ProblemCode[] = ['disk-full', 'no-inodes'];
const UNMEASURED: readonly ProblemCode[] = ['too-few-disks', 'disk-unresponsive', 'disk-read-only'];
const PASSING: readonly ProblemCode[] = ['voter', 'service'];
/** The problems whose messages quote an error, which may name a file. */
const QUOTING: readonly ProblemCode[] = ['service', 'scrub-damage', 'sync-failed', 'read-only', 's3', 'audit'];

const isUnavailable = ({ state }: DiskReport): boolean => state === 'offline' || state === 'failed';

/** Returns true if a data disk is unavailable, and has not been rebuilt on the others. */
export function hasOutage({ disks }: StatusReport): boolean {
  return disks.some((disk) => disk.role === 'data' && isUnavailable(disk) && disk.rebuild?.state !== 'rebuilt');
}

/** Removes names from an error message of an encrypted pool, as its log does (I13). */
export function withoutNames({ encrypted }: StatusReport, message: string): string {
  return encrypted === true ? conceal(message) : message;
}

function deviceSentence({ hardware }: DiskReport): string[] {
  return hardware ? [`Its device is ${hardwareText(hardware)}.`] : [];
}

function smartConditions(disk: DiskReport, troubles: EventState['troubles'] = {}): Conditions {
  const found: Conditions = new Map();
  const { smart, readings } = disk.hardware ?? {};
  const warning = (kind: string, text: string): AlertCondition => {
    const message = [diskName(disk), text, ...deviceSentence(disk)].join(' ');
    return { kind, severity: 'warning', message, disk: disk.number, settleMs: 0 };
  };
  if (smart !== 'passed') {
    found.set(
      `smart:${disk.id}`,
      smart ? warning('smart-failing', 'is about to fail, according to SMART. Replace it.') : 'unknown',
    );
  }
  for (const measure of SMART_MEASURES) {
    const { kind, field, text, remedy } = measure;
    const key = `${kind}:${disk.id}`;
    const amount = readings?.[field] ?? null;
    if (amount === null) {
      found.set(key, 'unknown');
    } else if (isAlarming(measure, readings, key in troubles)) {
      found.set(key, { ...warning(kind, `reports ${text(amount)} through SMART. ${remedy}`), amount });
    }
  }
  return found;
}

/** Returns a sentence for each SMART finding of a disk that calls for an alert. */
export function smartWarnings(disk: DiskReport): string[] {
  return [...smartConditions(disk).values()].flatMap((each) => (each === 'unknown' ? [] : each.message));
}

function addDisk(found: Conditions, { problems }: StatusReport, state: EventState, disk: DiskReport): void {
  const own = problems.filter((problem) => problem.disk === disk.number);
  const condition = ({ code, message }: HealthProblem, more: readonly string[] = []): AlertCondition => ({
    kind: code,
    // Only the operator declares a disk failed.
    severity: code === 'disk-failed' ? 'info' : 'warning',
    message: [message, ...deviceSentence(disk), ...more].join(' '),
    disk: disk.number,
    settleMs: isUnavailable(disk) ? 0 : SETTLE_MS,
  });
  const unusable = own.find(({ code }) => UNUSABLE.includes(code));
  const tallies = problems.filter(({ code }) => code === 'disks-missing').map(({ message }) => message);
  const key = `disk:${disk.id}`;
  // The loss of the disk is always the first event.
  const stage = key in state.troubles ? REBUILD_KINDS.get(disk.rebuild?.state) : undefined;
  if (unusable !== undefined) {
    found.set(key, { ...condition(unusable, isUnavailable(disk) ? tallies : []), kind: stage ?? unusable.code });
  } else if (!disk.present) {
    found.set(key, 'unknown');
  }
  for (const code of SHORTAGES) {
    const shortage = own.find((problem) => problem.code === code);
    if (shortage !== undefined) found.set(`${code}:${disk.id}`, condition(shortage));
    else if (unusable !== undefined) found.set(`${code}:${disk.id}`, 'unknown');
  }
}

function addPool(found: Conditions, status: StatusReport): void {
  // The message about a disk tells how many are missing, and the tracker follows endangered blobs itself.
  const problems = status.problems.filter(
    ({ code, health }) =>
      ![...UNUSABLE, ...SHORTAGES, 'blobs-endangered'].includes(code) &&
      (code !== 'disks-missing' || health === 'failing'),
  );
  for (const code of new Set(problems.map((problem) => problem.code))) {
    const same = problems.filter((problem) => problem.code === code);
    found.set(code, {
      kind: code,
      severity: same.some(({ health }) => health === 'failing') ? 'critical' : 'warning',
      message: same.map(({ message }) => (QUOTING.includes(code) ? withoutNames(status, message) : message)).join(' '),
      settleMs: PASSING.includes(code) ? SLOW_SETTLE_MS : SETTLE_MS,
    });
  }
  // A daemon that was started for one command runs neither S3 nor the schedules.
  if (status.work !== null) {
    for (const key of ['s3', 'service', 'audit']) found.set(key, 'unknown');
  }
  // Only the count of shards finds damaged rows, and the first one can take long.
  if (!found.has('index-damaged') && status.disks.every((disk) => disk.counted_at === null)) {
    found.set('index-damaged', 'unknown');
  }
}

function spaceText({ free_bytes: free, usable_bytes: usable }: StatusReport): string {
  return `${formatBytes(free)} of ${formatBytes(usable)} is free`;
}

/** Whether all disks count in the figures of the space. */
function areDisksMeasured(status: StatusReport): boolean {
  const hasGap = status.problems.some(({ code }) => UNMEASURED.includes(code));
  return status.usable_bytes > 0 && !hasGap && !hasOutage(status);
}

export const isSpaceMeasured = (status: StatusReport): boolean =>
  areDisksMeasured(status) && status.space_unknown !== true;

function addSpace(found: Conditions, status: StatusReport, state: EventState): void {
  const share = 'space' in state.troubles ? SPACE_ENOUGH_SHARE : SPACE_LOW_SHARE;
  const refuses = status.problems.some(({ code }) => code === 'too-few-disks');
  const message = `Space is running low: ${spaceText(status)}. Delete files, or run "ostraka disk add".`;
  if (
    status.usable_bytes > 0 &&
    status.space_unknown !== true &&
    !refuses &&
    status.free_bytes < share * status.usable_bytes
  ) {
    // The loss of a disk lowers the free space, so the warning waits to see whether it returns.
    found.set('space', {
      kind: 'space-low',
      severity: 'warning',
      message,
      settleMs: hasOutage(status) ? SLOW_SETTLE_MS : SETTLE_MS,
    });
  } else if (!areDisksMeasured(status)) {
    found.set('space', 'unknown');
  }
}

function addBudget(found: Conditions, status: StatusReport): void {
  const message = budgetWarning(status);
  // A daemon that was started for one command runs no rounds, and the loss of a disk lowers the free space.
  if (status.work !== null || !status.snapshots || hasOutage(status)) {
    found.set('budget', 'unknown');
  } else if (message !== undefined) {
    found.set('budget', { kind: 'history-over-budget', severity: 'warning', message, settleMs: SLOW_SETTLE_MS });
  } else if (status.snapshots.budget?.state === 'near') {
    found.set('budget', 'unknown');
  }
}

function addScrub(found: Conditions, status: StatusReport, { scrubbedAt, since }: EventState, now: number): void {
  const seconds = now - (scrubbedAt ?? since);
  if (seconds < SCRUB_OVERDUE_SECONDS) return;
  const days = plural(Math.floor(seconds / DAY_SECONDS), 'day');
  const message = `No scrub has finished for ${days}, so damage may go unnoticed. Run "ostraka scrub ${status.pool}".`;
  found.set(
    'scrub',
    isScrubbing(status) ? 'unknown' : { kind: 'scrub-overdue', severity: 'warning', message, settleMs: SETTLE_MS },
  );
}

/**
 * The troubles of a backup, with the words for their ends. Their keys continue with a colon and the name of the backup.
 */
const BACKUP_TROUBLES = new Map([
  ['backup-overdue', 'is no longer overdue'],
  ['backup-failed', 'has made a good copy again'],
  ['backup-damaged', 'is no longer damaged'],
  ['backup-mass-change', 'lets its points expire again'],
  ['backup-points-vanished', 'has had the loss of its points confirmed'],
  ['backup-at-risk', 'is no longer known to be at risk'],
  ['backup-filling', 'no longer grows fast enough to fill its destination soon'],
]);
const MIRROR_FAILED = 'replica-failed';

/** Each run that finds a change gets an alert of its own. That of an encrypted pool names no folder (I13). */
function addMassChanges(found: Conditions, { pool, encrypted }: StatusReport, backup: BackupReport): void {
  const { name } = backup;
  const kind = 'backup-mass-change';
  const changes = allChanges(backup.mass_change).map((each) =>
    encrypted === true ? { ...each, folder: undefined } : each,
  );
  for (const at of new Set(changes.map((change) => change.at))) {
    const [first, ...further] = changes.filter((change) => change.at === at);
    const message = first && massChangeText({ name, mass_change: { ...first, further } }, pool);
    const key = at === backup.mass_change?.at ? `${kind}:${name}` : `${kind}:${name}:${at}`;
    if (message !== undefined) found.set(key, { kind, severity: 'warning', message, settleMs: 0 });
  }
}

function addCopies(found: Conditions, status: StatusReport, state: EventState, now: number): void {
  const { backups, replicas } = status;
  if (!backups || !replicas) {
    for (const key of Object.keys(state.troubles)) {
      if ([...BACKUP_TROUBLES.keys(), MIRROR_FAILED].includes(key.split(':')[0] ?? '')) found.set(key, 'unknown');
    }
    return;
  }
  for (const backup of backups) {
    const { name, overdue, last_failure: failure } = backup;
    const cause = failure === null ? '' : withoutNames(status, failure.message).replace(/\.?$/, '.');
    // A pool that has just been opened gets the time to make a copy, and a failed run to be retried.
    const warn = (kind: string, message: string | undefined, settleMs = SLOW_SETTLE_MS): unknown =>
      message && found.set(`${kind}:${name}`, { kind, severity: 'warning', message, settleMs });
    warn('backup-damaged', damagedText(backup, status.pool), 0);
    addMassChanges(found, status, backup);
    warn('backup-points-vanished', vanishedText(backup, status.pool), 0);
    warn('backup-at-risk', riskText(backup, true), 0);
    if (overdue) {
      warn('backup-overdue', overdueText(backup, now) + (failure === null ? '' : ` The last run failed: ${cause}`));
    }
    if (failure !== null) warn('backup-failed', `Backup "${name}" has failed: ${cause}`);
  }
  const stuck = replicas.flatMap(({ path, failure }) =>
    failure === null ? [] : withoutNames(status, `"${path}": ${failure}`),
  );
  const message = `Received changes cannot be applied, so a mirror still shows its old state: ${stuck.join('; ')}.`;
  if (stuck.length > 0) {
    found.set(MIRROR_FAILED, { kind: MIRROR_FAILED, severity: 'warning', message, settleMs: SLOW_SETTLE_MS });
  }
}

/** The keys of these troubles continue with a colon and the name of the target. */
const TARGET_TROUBLES = { 'target-behind': behindText, 'replication-failed': refusedText };

function addTargets(found: Conditions, status: StatusReport, state: EventState): void {
  // A daemon that was started for one command delivers nothing.
  const targets = status.work === null ? status.targets : undefined;
  for (const [kind, textOf] of Object.entries(TARGET_TROUBLES)) {
    if (!targets) {
      for (const key of Object.keys(state.troubles)) {
        if (key.startsWith(`${kind}:`)) found.set(key, 'unknown');
      }
    }
    for (const target of targets ?? []) {
      const { failure, last_refusal: refusal } = target;
      const concealed = { failure: failure && { ...failure, message: withoutNames(status, failure.message) } };
      const message = textOf({ ...target, ...concealed, last_refusal: refusal && withoutNames(status, refusal) });
      if (message !== undefined) {
        found.set(`${kind}:${target.name}`, { kind, severity: 'warning', message, settleMs: SLOW_SETTLE_MS });
      }
    }
  }
}

export function isScrubbing({ jobs }: StatusReport): boolean {
  return jobs.some(({ kind, state }) => kind === 'scrub' && (state === 'running' || state === 'waiting'));
}

/**
 * Returns the troubles that a status shows.
 * @param now seconds since 1970
 */
export function deriveConditions(status: StatusReport, state: EventState, now: number): Conditions {
  const found: Conditions = new Map();
  for (const disk of status.disks) addDisk(found, status, state, disk);
  for (const [key, condition] of status.disks.flatMap((disk) => [...smartConditions(disk, state.troubles)])) {
    found.set(key, condition);
  }
  addPool(found, status);
  addSpace(found, status, state);
  addBudget(found, status);
  addScrub(found, status, state, now);
  addCopies(found, status, state, now);
  addTargets(found, status, state);
  return found;
}

/** Words the end of the trouble with this key. */
export function describeTroubleEnd(
  key: string,
  trouble: EventState['troubles'][string],
  status: StatusReport,
): Pick<NewEvent, 'kind' | 'message'> {
  const [topic, id] = key.split(':');
  const outcome = BACKUP_TROUBLES.get(topic ?? '');
  if (outcome !== undefined) {
    return {
      kind: 'resolved',
      message: `Backup "${id ?? ''}" ${status.backups?.some(({ name }) => name === id) ? outcome : 'was removed'}.`,
    };
  }
  if (
    topic === 'node' ||
    topic === 'host' ||
    topic === 'cluster' ||
    topic === 'partition' ||
    (topic !== undefined && topic in TARGET_TROUBLES)
  ) {
    return { kind: 'resolved', message: `This problem is over: ${trouble.message}` };
  }
  const disk = status.disks.find((each) => each.id === id);
  const health = `The pool's health is ${status.health}.`;
  if (id !== undefined && disk === undefined) {
    return { kind: 'disk-removed', message: `Disk ${trouble.disk} has left the pool. ${health}` };
  }
  if (topic === 'disk' && disk !== undefined) {
    return {
      kind: 'disk-online',
      message: [`${diskName(disk)} is back online.`, ...deviceSentence(disk), health].join(' '),
    };
  }
  if (topic === 'space-filling') {
    return { kind: 'resolved', message: `The pool's growth is no cause for alarm any more: ${spaceText(status)}.` };
  }
  if (topic === 'damage') {
    return { kind: 'damage-repaired', message: `No shard is known to be damaged or missing any more. ${health}` };
  }
  if (topic === 'space') return { kind: 'resolved', message: `There is enough space again: ${spaceText(status)}.` };
  if (topic === 'budget') return { kind: 'resolved', message: 'History is within its budget again.' };
  if (topic === 'scrub') return { kind: 'resolved', message: 'No scrub is overdue any more.' };
  return { kind: 'resolved', message: `${health} This problem is over: ${trouble.message}` };
}

/** The parts of a cluster that are down, and so cannot report that themselves. */
export interface ClusterOutages {
  readonly partitions: readonly number[];
  readonly problems: readonly ClusterProblem[];
  /** Only one leader reports them. Another keeps what it has reported earlier open until it is over. */
  readonly reports: boolean;
}

/**
 * Returns the troubles of a cluster's machines and partitions. A restart and a change of leader end before they are
 * reported.
 */
export function clusterConditions(outages: ClusterOutages | undefined): Conditions {
  const conditions: Conditions = new Map();
  const add = (key: string, event: NewEvent): unknown =>
    conditions.set(key, outages?.reports ? { ...event, settleMs: SLOW_SETTLE_MS } : 'unknown');
  const { problems = [] } = outages ?? {};
  for (const { code, subject, health } of problems) {
    const severity = health === 'degraded' ? 'warning' : 'critical';
    const same = problems.filter((each) => each.code === code && each.subject === subject);
    const message = same.map((each) => each.message).join(' ');
    const isNodeOffline = problems.some((each) => each.code === 'node-offline' && each.subject === subject);
    if (code === 'node-offline') {
      add(`node:${subject}`, { kind: code, severity, message: `Node "${subject}" of the cluster is offline.` });
    } else if (code === 'host') {
      add(`host:${subject}/${severity}`, { kind: 'host-problem', severity, message });
    } else if (!isNodeOffline) {
      add(`cluster:${code}/${subject}`, { kind: 'cluster-problem', severity, message });
    }
  }
  for (const number of outages?.partitions ?? []) {
    add(`partition:${number}`, {
      kind: 'partition-unserved',
      severity: 'critical',
      message: `No node serves partition ${number} of the cluster.`,
    });
  }
  return conditions;
}
