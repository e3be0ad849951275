/** Works out the state of each storage class and of the index, for the status and its health verdict. */
import { resultWithin } from '../../../base/async/clock.js';
import { formatCode } from '../../../base/values/code.js';
import { formatCompression } from '../../../base/values/compression.js';
import { isJobActive } from '../../../engine/durability/jobs/progress.js';
import type { ClassRow } from '../../../metadata/index/schema/class-rows.js';
import { MOVING_JOBS } from '../../../pool/jobs/disk-contents.js';
import { describeNeed, disksOfClass, usesDisk } from '../../../pool/members/class-disks.js';
import { indexGroup } from '../../../pool/members/index-protection.js';
import type { Pool } from '../../../pool/pool.js';
import type { AwaitingReport, ClassDescription, ClassReport } from '../api/class-report.js';
import type { DiskReport, StatusReport } from '../api/status-report.js';
import type { ClassFacts, HealthFacts } from '../health/verdict.js';
import { PROBE_WAIT_MS } from '../limits.js';
import { type SurvivalEvidence, PoolSurvival } from './pool-survival.js';
import { isSpaceUnknown } from './space-status.js';

/** The status counts at most this much of the queue of conversions, which takes a fraction of a second. */
const AWAITING_FILES_COUNTED = 50_000;

export function describeClass({ settings }: Pool, row: ClassRow): ClassDescription {
  const compression = formatCompression(row.number === 0 ? settings.compressionLevel : row.compressionLevel);
  return { name: row.name, code: formatCode(row), compression, group: row.group || null };
}

type ClassesStatus = Required<
  Pick<StatusReport, 'classes' | 'index' | 'awaiting_conversion' | 'disks_may_fail' | 'survival'>
>;

/** What the report of the pool has found out already. */
type Observed = Pick<SurvivalEvidence, 'lost' | 'shared' | 'counted' | 'damaged'>;

export async function reportClasses(
  pool: Pool,
  observed: Observed,
  disks: readonly DiskReport[] = [],
): Promise<{ status: ClassesStatus; facts: Pick<HealthFacts, 'classes' | 'weakest' | 'shortfalls'> }> {
  const { classes, space, loans, metadataStore } = pool.namespace;
  const { defined } = classes;
  const queue = await awaiting(pool);
  // The figures must not rest on repairs that a power cut could still undo (I7).
  const isMoving = MOVING_JOBS.some((kind) => pool.jobs.isActive(kind));
  const isDurable = !isMoving || (await pool.contents.settle());
  const borrowedLack = metadataStore.features.has('loans')
    ? await resultWithin(PROBE_WAIT_MS, loans.losses.lackOfBorrowed())
    : 0;
  const survival = new PoolSurvival(pool, {
    ...observed,
    borrowedLack,
    isDurable,
    isConverting: queue.files > 0 || !queue.complete,
  });
  const reports: ClassReport[] = [];
  const facts: ClassFacts[] = [];
  for (const row of defined.all()) {
    const uses = (disk: number): boolean => usesDisk(defined, row, disk);
    const { availableBytes: freeBytes, usableBytes, refusal } = await space.capacity(row.number);
    const ownDisks = disks.filter(({ number }) => uses(number));
    reports.push({
      ...describeClass(pool, row),
      ...survival.ofClass(row),
      disks: disksOfClass(defined, row, pool.diskSet.membership.members).length,
      stored_bytes:
        observed.counted === undefined ? null : survival.codesOf(row).reduce((sum, { bytes }) => sum + bytes, 0),
      free_bytes: freeBytes,
      ...(isSpaceUnknown(ownDisks, usableBytes) && { free_unknown: true }),
    });
    facts.push({
      title: describeNeed(defined, row),
      code: row,
      uses,
      weakest: survival.weakestOf(row),
      freeBytes,
      writeRefusal: refusal?.message,
    });
  }
  const group = await indexGroup(pool.index);
  return {
    status: {
      classes: reports,
      index: survival.index,
      awaiting_conversion: queue,
      disks_may_fail: Math.min(...reports.map((each) => each.survives_now)),
      survival: { ...survival.details, ...(group !== '' && { index_group: group }) },
    },
    facts: {
      classes: defined.areUsed ? facts : undefined,
      weakest: observed.counted && facts[0]?.weakest,
      shortfalls: [...survival.shortfalls()],
    },
  };
}

async function awaiting({ namespace: { classes }, jobs, services }: Pool): Promise<AwaitingReport> {
  const { files, bytes } = await classes.awaiting(AWAITING_FILES_COUNTED);
  const job = services && jobs.status('convert');
  // The queue shrinks only after each batch, and the job has counted all of it.
  const left =
    job !== undefined && isJobActive(job) && files >= AWAITING_FILES_COUNTED ? job.totalBytes - job.doneBytes : 0;
  return {
    files,
    bytes: Math.max(bytes, left),
    complete: files < AWAITING_FILES_COUNTED && !(await classes.hasWalks()),
  };
}
