/**
 * Checks a pool, like fsck: every rule of src/metadata/index/schema/README.md, and that every record that the index
 * names exists. The check reads a view of the index at one log position, so a pool in use causes no false alarms.
 * Findings about records are confirmed against the current index.
 *
 *   encoding (census) ─▶ names ─▶ objects ─▶ contents ─▶ snapshots ─▶ blobs ─▶ usage ─▶ quotas ─▶ counters ─▶ records
 *
 * `repair` makes the repairs stage by stage, one transaction each, and checks again until nothing more can be repaired.
 * It discards no data: files that have lost their names move to /lost+found. The pool must not be in use during a
 * repair. Any read error ends the check.
 */
import type { Clock } from '../../../base/async/clock.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { classKey, inodeStorageClass, withClass } from '../../../metadata/index/schema/class-rows.js';
import { lockedEntryKey, parseLockedEntryKey, type LockedEntry } from '../../../metadata/index/schema/lock-rows.js';
import { featureKey } from '../../../metadata/index/schema/pool-rows.js';
import { TABLES } from '../../../metadata/index/schema/tables.js';
import { exemptFromLocks } from '../../namespace/transactions/lock-changes.js';
import { LockedEntries, expectedLockedEntry, sameEntry } from '../../namespace/transactions/locked-entries.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import { CHECK_FINDINGS_MAX } from '../limits.js';
import { checkBlobs } from './blobs.js';
import { checkContents } from './contents.js';
import { checkCounters, checkEncoding, type Census } from './encoding.js';
import {
  FindingCollector,
  RULES,
  type CheckFinding,
  type FindingCode,
  type Repairable,
  type IndexRepair,
} from './finding.js';
import { checkNames } from './names.js';
import { checkObjects } from './objects.js';
import { checkQuotas } from './quotas.js';
import { checkMirrors } from './mirrors.js';
import { checkRecords, type RecordDepth, type RecordsReport, type RecordCheckOptions } from './records.js';
import { type Reading, inodes, surveyInode, scanTableKeys } from '../survey/rows.js';
import { checkAccounts } from './accounts.js';
import { checkUsage } from './usage.js';
import { checkVersions } from './versions.js';
import { checkSnapshots } from './snapshots.js';
import { checkBorrowedData, checkLoans } from './loans.js';
import type { PoolLoans } from '../../partitioning/loans/pool-loans.js';
import { usedKey } from '../../../metadata/index/schema/blob-rows.js';

/**
 * After this many rounds, a repair continues only while the number of findings falls. A repair that causes new findings
 * needs two or three.
 */
const CHECK_ROUNDS_MAX = 16;

export interface PoolCheckOptions {
  readonly index: IndexStore;
  readonly clock: Pick<Clock, 'yield'>;
  /** The pool's disks, if they are known. */
  readonly disks?: ReadonlySet<number>;
  /** The disks that are marked as failed. */
  readonly failedDisks?: ReadonlySet<number>;
  /** How to read the records. Without it, only the index is checked. */
  readonly records?: { readonly storage: RecordCheckOptions['storage']; readonly depth: RecordDepth };
  /** Lets the check of the records include the borrowed blobs. */
  readonly loans?: Pick<PoolLoans, 'examine'>;
  /** Called with the current phase and its progress in rows, or in blobs while records are read. */
  readonly progress?: (phase: CheckPhase, done: number, total: number) => void;
  /** Called often. It may throw to end the check early. */
  readonly checkpoint?: () => Promise<void> | void;
}

export type CheckPhase = 'rows' | 'names' | 'contents' | 'blobs' | 'quotas' | 'records';

export interface CheckReport {
  readonly position: number;
  readonly rows: number;
  readonly findings: readonly CheckFinding[];
  readonly counts: Readonly<Partial<Record<FindingCode, number>>>;
  /** The number of findings, including those that are not listed. */
  readonly total: number;
  readonly records: RecordsReport | undefined;
}

interface Checked {
  readonly report: CheckReport;
  readonly repairable: readonly Repairable[];
}

/** Checks the pool and changes nothing. */
export async function check(options: PoolCheckOptions): Promise<CheckReport> {
  return (await checkOnce(options)).report;
}

async function checkOnce(options: PoolCheckOptions): Promise<Checked> {
  const { index, clock, disks, records, failedDisks = new Set() } = options;
  const findings = new FindingCollector(CHECK_FINDINGS_MAX);
  const view = index.view(true);
  try {
    let phase: CheckPhase = 'rows';
    let done = 0;
    let total = 0;
    const pause = async (rows: number): Promise<void> => {
      done += rows;
      options.progress?.(phase, done, total);
      await options.checkpoint?.();
      await clock.yield();
    };
    const reading: Reading = { view, pause };
    const begin = (next: CheckPhase, rows: number): void => {
      phase = next;
      done = 0;
      total = rows;
    };
    const census = await checkEncoding(reading, findings);
    begin('names', census.rows);
    await checkNames(reading, findings, census.highestIno);
    await checkObjects(reading, findings, census);
    await checkAccounts(reading, findings);
    await checkVersions(reading, findings, census);
    await checkLocks(reading, findings, census);
    await checkClasses(reading, findings);
    await checkMirrors(reading, findings, census);
    begin('contents', census.rows);
    await checkContents(reading, findings);
    await checkSnapshots(reading, findings, census);
    begin('blobs', census.rows);
    await checkLoans(reading, findings);
    await checkBlobs(reading, findings, { disks, doubtful: refersDoubtfully(census) });
    await checkUsage(reading, findings, view.epoch);
    begin('quotas', census.rows);
    await checkQuotas(reading, findings, census);
    await checkCounters(reading, findings, census);
    begin('records', census.blobs);
    const found =
      records === undefined
        ? undefined
        : await checkRecords({ ...records, index, view, pause, findings, failedDisks, disks });
    if (records !== undefined) {
      await checkBorrowedData(reading, findings, index, async (lender, blobs) =>
        options.loans?.examine(lender, blobs, records.depth),
      );
    }
    const counts = Object.fromEntries(findings.counts) as CheckReport['counts'];
    const report = {
      position: view.position,
      rows: census.rows,
      findings: findings.all.map(shown),
      counts,
      total: findings.total,
      records: found,
    };
    return { report, repairable: findings.all };
  } finally {
    view.close();
  }
}

/**
 * Whether rows that refer to blobs, or that assign contents to files, are damaged. Then no blob can be proved unused.
 */
function refersDoubtfully({ damaged }: Census): boolean {
  return [TABLES.extent, TABLES.stagedBlob, TABLES.lent, TABLES.inode].some((table) => damaged.has(table));
}

/** Returns a finding without its repair function. */
function shown({ code, severity, message, repair: what, ino, blob, parent, name }: Repairable): CheckFinding {
  const place = {
    ...(ino !== undefined && { ino }),
    ...(blob !== undefined && { blob }),
    ...(parent !== undefined && { parent, name }),
  };
  return { code, severity, message, repair: what, ...place };
}

function withoutRecords({ index, clock, disks, progress, checkpoint }: PoolCheckOptions): PoolCheckOptions {
  return { index, clock, ...(disks && { disks }), ...(progress && { progress }), ...(checkpoint && { checkpoint }) };
}

export interface RepairReport {
  /** The check before any repair. */
  readonly before: CheckReport;
  /** The repairs that were made, in order. */
  readonly repaired: readonly CheckFinding[];
  /** The check after the last repair. */
  readonly after: CheckReport;
}

/**
 * Checks the pool, makes all possible repairs, and checks again. The pool must not be in use. `announce` is called with
 * the repairs of each stage before the first of them is made.
 */
export async function repair(
  options: PoolCheckOptions & {
    readonly metadataStore: MetadataStore;
    readonly announce?: (steps: readonly CheckFinding[]) => Promise<void> | void;
  },
): Promise<RepairReport> {
  const { index, metadataStore, announce } = options;
  let checked = await checkOnce(options);
  const before = checked.report;
  const repaired: CheckFinding[] = [];
  // The records need to be read only once, because bad ones are recorded for heal. They are read again if an earlier
  // stage delayed that.
  const again = withoutRecords(options);
  const isOfRecords = ({ code }: Repairable): boolean =>
    ['record', 'location', 'parity', 'blob-inconsistent'].includes(code);
  // Continue for as long as the findings decrease. Repairs that keep causing new findings stop after CHECK_ROUNDS_MAX.
  for (let round = 0, least = Infinity; round < CHECK_ROUNDS_MAX || checked.report.total < least; round++) {
    least = Math.min(least, checked.report.total);
    const repairable = checked.repairable.filter(({ apply }) => apply !== undefined);
    const stage = Math.min(...repairable.map(({ code }) => RULES[code].stage));
    const steps = repairable.filter(({ code }) => RULES[code].stage === stage);
    if (steps.length > 0) await announce?.(steps.map(shown));
    let done = 0;
    for (const finding of steps) {
      const { apply } = finding;
      if (apply === undefined) continue;
      await options.checkpoint?.();
      const { value } = await metadataStore.change((change) => {
        change.quotas.enforced = false;
        exemptFromLocks(change, 'repair');
        change.skipVersioning();
        return apply(change);
      });
      if (!value) continue;
      done++;
      if (repaired.length < CHECK_FINDINGS_MAX) repaired.push(shown(finding));
    }
    if (done === 0) break;
    await index.durable();
    const waits = repairable.some((each) => isOfRecords(each) && RULES[each.code].stage > stage);
    // Findings beyond CHECK_FINDINGS_MAX were counted and not repaired.
    checked = await checkOnce(waits || checked.report.total > checked.repairable.length ? options : again);
  }
  return { before, repaired, after: await withLost(checked.report, before, index) };
}

/** Whether a finding is about records, has no repair, and was not repeated by the later check of the index alone. */
function isLasting({ code, repair: what, blob }: CheckFinding, after: CheckReport): boolean {
  const ofRecords = ['blob-lost', 'blob-inconsistent', 'parity', 'parity-unchecked'].includes(code);
  return ofRecords && what === undefined && !after.findings.some((again) => again.code === code && again.blob === blob);
}

/** Adds the unrepairable findings about records to a final check that did not read the records again. */
async function withLost(after: CheckReport, before: CheckReport, index: IndexStore): Promise<CheckReport> {
  if (after.records !== undefined) return after;
  const lost: CheckFinding[] = [];
  const counts = { ...after.counts };
  for (const finding of before.findings) {
    if (
      isLasting(finding, after) &&
      finding.blob !== undefined &&
      (await index.get(usedKey(finding.blob))) !== undefined
    ) {
      lost.push(finding);
      counts[finding.code] = (counts[finding.code] ?? 0) + 1;
    }
  }
  if (lost.length === 0) return after;
  return { ...after, counts, findings: [...after.findings, ...lost], total: after.total + lost.length };
}

/** Checks that every inode has a storage class that is defined. */
async function checkClasses(reading: Reading, findings: FindingCollector): Promise<void> {
  const { view } = reading;
  if ((await view.get(featureKey('classes'))) === undefined) return;
  const isDefined = new Map([[0, true]]);
  for await (const { ino, row } of inodes(reading)) {
    const number = row === undefined ? 0 : inodeStorageClass(row);
    if (!isDefined.has(number)) isDefined.set(number, (await view.get(classKey(number))) !== undefined);
    if (isDefined.get(number) === false) {
      findings.add(
        'class-missing',
        { ino },
        `inode ${ino} has the storage class ${number}, which is not defined`,
        'it gets the class STANDARD',
        reset(ino),
      );
    }
  }
}

function reset(ino: number): IndexRepair {
  return async (change) => {
    const row = await change.inode(ino);
    if (
      row === undefined ||
      inodeStorageClass(row) === 0 ||
      (await change.get(classKey(inodeStorageClass(row)))) !== undefined
    ) {
      return false;
    }
    change.putInode(withClass(row, 0));
    return true;
  };
}

/**
 * Checks that the table of locked entries agrees with the inodes. Each row is compared with its inode and with the rows
 * below that.
 */
async function checkLocks(
  reading: Reading,
  findings: FindingCollector,
  { damaged }: Pick<Census, 'damaged'>,
): Promise<void> {
  const { view } = reading;
  // Damaged rows are removed first.
  if (damaged.has(TABLES.lockedEntry)) return;
  for await (const entry of scanTableKeys(reading, TABLES.lockedEntry, parseLockedEntryKey)) {
    const row = await surveyInode(reading, entry.ino);
    if (row === 'damaged' || sameEntry(await expectedLockedEntry(view, row), entry)) continue;
    const message = `directory ${entry.directory} records a lock that inode ${entry.ino} does not have`;
    findings.add('lock-stray', { ino: entry.ino }, message, 'the record is removed', corrected(entry, false));
  }
  if ((await view.get(featureKey('locks'))) === undefined) return;
  for await (const { row } of inodes(reading)) {
    const entry = await expectedLockedEntry(view, row);
    if (entry === undefined || (await view.get(lockedEntryKey(entry))) !== undefined) continue;
    const message = `the lock on or below inode ${entry.ino} is not recorded in its directory, which could therefore be renamed`;
    findings.add('lock-missing', { ino: entry.ino }, message, 'the lock is recorded', corrected(entry, true));
  }
}

/** Adds or removes a row, and corrects the directories above it. */
function corrected(entry: LockedEntry, exists: boolean): IndexRepair {
  return async (change) => {
    const isRight = sameEntry(await expectedLockedEntry(change, await change.inode(entry.ino)), entry);
    if (isRight !== exists || ((await change.get(lockedEntryKey(entry))) !== undefined) === exists) return false;
    const entries = new LockedEntries(change, (ino) => change.inode(ino));
    await entries.write(entry, exists);
    await entries.update();
    return true;
  };
}
