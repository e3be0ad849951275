/**
 * The check of a whole pool (fsck): every rule of src/index/schema/README.md and that the records are there which the index points to. It reads a view of the
 * index at one position, so a pool in use gives no false alarms; what it says of records it asks once more of the index as it is then.
 *
 *   encoding (census) ─▶ names ─▶ contents ─▶ blobs ─▶ quotas ─▶ counters ─▶ records
 *
 * `repair` does what the findings say, one transaction for each, stage by stage, and checks again until nothing can be done any more. Nothing is dropped that
 * holds data: what lost its name goes to /lost+found. It is called on a pool that nobody uses. Fails closed: an error of reading ends it.
 */
import type { Clock } from '../../base/async/clock.js';
import type { IndexStore } from '../../index/api/index-store.js';
import { blobKey, TABLES } from '../../index/schema/tables.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import type { Storage } from '../../storage/api/storage.js';
import { CHECK_FINDINGS_MAX, CHECK_ROUNDS_MAX } from '../limits.js';
import { checkBlobs } from './blobs.js';
import { checkContents } from './contents.js';
import { checkCounters, checkEncoding, type Census } from './encoding.js';
import { Findings, RULES, type Finding, type FindingCode, type Repairable } from './finding.js';
import { checkNames } from './names.js';
import { checkQuotas } from './quotas.js';
import { checkRecords, type RecordDepth, type RecordsReport } from './records.js';
import type { Reading } from '../survey/rows.js';

export interface CheckOptions {
  readonly index: IndexStore;
  readonly clock: Pick<Clock, 'yield'>;
  /** Which disks the pool has; undefined: not known. */
  readonly disks?: ReadonlySet<number>;
  /** Those of them that were given up. */
  readonly givenUp?: ReadonlySet<number>;
  /** What to read of the records; 'none': the index alone. */
  readonly records?: { readonly storage: Pick<Storage, 'inspect' | 'scanRecords' | 'compareParity'>; readonly depth: RecordDepth };
  /** Told what is being looked at, and how many rows or blobs of it were. */
  readonly progress?: (phase: CheckPhase, done: number, total: number) => void;
  /** Called often; throws to end the check early. */
  readonly checkpoint?: () => Promise<void> | void;
}

export type CheckPhase = 'rows' | 'names' | 'contents' | 'blobs' | 'quotas' | 'records';

export interface CheckReport {
  readonly position: number;
  readonly rows: number;
  readonly findings: readonly Finding[];
  readonly counts: Readonly<Partial<Record<FindingCode, number>>>;
  /** Findings; those that are not listed too. */
  readonly total: number;
  readonly records: RecordsReport | undefined;
}

interface Checked {
  readonly report: CheckReport;
  readonly repairable: readonly Repairable[];
}

/** Looks at everything and changes nothing. */
export async function check(options: CheckOptions): Promise<CheckReport> {
  return (await look(options)).report;
}

async function look(options: CheckOptions): Promise<Checked> {
  const { index, clock, disks, records, givenUp = new Set() } = options;
  const findings = new Findings(CHECK_FINDINGS_MAX);
  const view = index.view();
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
    begin('contents', census.rows);
    await checkContents(reading, findings);
    begin('blobs', census.rows);
    await checkBlobs(reading, findings, { disks, doubtful: refersDoubtfully(census) });
    begin('quotas', census.rows);
    await checkQuotas(reading, findings, census);
    await checkCounters(reading, findings, census);
    begin('records', 0);
    const found = records === undefined ? undefined : await checkRecords({ ...records, index, view, pause, findings, givenUp, disks });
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

/** Rows that refer to blobs, or decide which content is whose, cannot be read: then nobody can say that a blob is not needed. */
function refersDoubtfully({ damaged }: Census): boolean {
  return [TABLES.extent, TABLES.stagedBlob, TABLES.inode].some((table) => damaged.has(table));
}

/** Without the function that repairs it. */
function shown({ code, severity, message, repair: what, ino, blob, parent, name }: Repairable): Finding {
  const place = { ...(ino !== undefined && { ino }), ...(blob !== undefined && { blob }), ...(parent !== undefined && { parent, name }) };
  return { code, severity, message, repair: what, ...place };
}

function withoutRecords({ index, clock, disks, progress, checkpoint }: CheckOptions): CheckOptions {
  return { index, clock, ...(disks && { disks }), ...(progress && { progress }), ...(checkpoint && { checkpoint }) };
}

export interface RepairReport {
  /** What was found at first. */
  readonly before: CheckReport;
  /** What was done, in order. */
  readonly repaired: readonly Finding[];
  /** What is left. */
  readonly after: CheckReport;
}

/**
 * Checks, repairs what can be, and checks again. Nobody may use the pool meanwhile.
 * @param told of the steps of each stage before the first of them is done
 */
export async function repair(
  options: CheckOptions & { readonly metadataStore: MetadataStore; readonly told?: (steps: readonly Finding[]) => Promise<void> | void },
): Promise<RepairReport> {
  const { index, metadataStore, told } = options;
  let checked = await look(options);
  const before = checked.report;
  const repaired: Finding[] = [];
  // Once is enough for the records: what is bad is recorded, and heal's work. Unless an earlier stage came first.
  const again = withoutRecords(options);
  const isOfRecords = ({ code }: Repairable): boolean => ['record', 'location', 'parity', 'blob-inconsistent'].includes(code);
  // While there is less to do each time it goes on; what makes new work is given up at some point.
  for (let round = 0, least = Infinity; round < CHECK_ROUNDS_MAX || checked.report.total < least; round++) {
    least = Math.min(least, checked.report.total);
    const repairable = checked.repairable.filter(({ mend }) => mend !== undefined);
    const stage = Math.min(...repairable.map(({ code }) => RULES[code].stage));
    const steps = repairable.filter(({ code }) => RULES[code].stage === stage);
    if (steps.length > 0) await told?.(steps.map(shown));
    let done = 0;
    for (const finding of steps) {
      const { mend } = finding;
      if (mend === undefined) continue;
      await options.checkpoint?.();
      const { value } = await metadataStore.change((change) => {
        change.quotas.enforced = false;
        return mend(change);
      });
      if (!value) continue;
      done++;
      if (repaired.length < CHECK_FINDINGS_MAX) repaired.push(shown(finding));
    }
    if (done === 0) break;
    await index.durable();
    const waits = repairable.some((each) => isOfRecords(each) && RULES[each.code].stage > stage);
    // Findings beyond CHECK_FINDINGS_MAX were counted and not repaired.
    checked = await look(waits || checked.report.total > checked.repairable.length ? options : again);
  }
  return { before, repaired, after: await withLost(checked.report, before, index) };
}

/** Is it a finding about records that no repair changes, and that the later check of the index alone did not make? */
function isLasting({ code, repair: what, blob }: Finding, after: CheckReport): boolean {
  const ofRecords = ['blob-lost', 'blob-inconsistent', 'parity', 'parity-unchecked'].includes(code);
  return ofRecords && what === undefined && !after.findings.some((again) => again.code === code && again.blob === blob);
}

/** Records are not looked at again after a repair: what was lost then still is. */
async function withLost(after: CheckReport, before: CheckReport, index: IndexStore): Promise<CheckReport> {
  if (after.records !== undefined) return after;
  const lost: Finding[] = [];
  const counts = { ...after.counts };
  for (const finding of before.findings)
    if (isLasting(finding, after) && finding.blob !== undefined && (await index.get(blobKey(finding.blob))) !== undefined) {
      lost.push(finding);
      counts[finding.code] = (counts[finding.code] ?? 0) + 1;
    }
  if (lost.length === 0) return after;
  return { ...after, counts, findings: [...after.findings, ...lost], total: after.total + lost.length };
}
