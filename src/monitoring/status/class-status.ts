/** Works out the state of each storage class and of the index, for the status and its health verdict. */
import { formatCode } from '../../base/values/code.js';
import { formatCompression } from '../../base/values/compression.js';
import { isStoreAddress } from '../../disk/identity/disk-opener.js';
import type { Membership } from '../../disk/identity/membership.js';
import { isActive } from '../../durability/jobs/progress.js';
import type { ClassRow } from '../../index/schema/class-rows.js';
import type { CountedContents } from '../../pool/jobs/disk-contents.js';
import { describeNeed, disksOfClass, usesDisk } from '../../pool/members/class-disks.js';
import type { Pool } from '../../pool/pool.js';
import { votersOf } from '../../quorum/change-membership.js';
import type { AwaitingReport, ClassDescription, ClassReport, Survival } from '../api/class-report.js';
import type { VoterReport } from '../api/status-report.js';
import type { DamagedBlobs } from '../health/known-damage.js';
import { isLost, type ClassFacts, type DiskFacts } from '../health/verdict.js';
import { AWAITING_FILES_COUNTED } from '../limits.js';

export function describeClass({ settings }: Pool, row: ClassRow): ClassDescription {
  const compression = formatCompression(row.number === 0 ? settings.compressionLevel : row.compressionLevel);
  return { name: row.name, code: formatCode(row), compression, group: row.group || null };
}

/** A durable change is on as many voters as acknowledge it, so one copy outlasts the loss of all the others. */
export function indexSurvives(membership: Membership): number {
  // The voter of a cluster's partition is etcd. Its log continues a checkpoint that is on m + 1 stores.
  if (membership.members.some(({ voter, directory }) => voter && isStoreAddress(directory))) return membership.m;
  return votersOf(membership).acknowledgements - 1;
}

interface ClassesStatus {
  readonly classes: readonly ClassReport[];
  readonly index: Survival;
  readonly awaiting_conversion: AwaitingReport;
}

/** What the report of the pool has found out already. */
export interface Observed {
  readonly disks: readonly DiskFacts[];
  readonly voters: readonly VoterReport[];
  readonly counted: CountedContents | undefined;
  readonly damaged: DamagedBlobs;
}

/** `facts` is undefined in a pool that has only its original code. */
export async function reportClasses(pool: Pool, observed: Observed): Promise<{ status: ClassesStatus; facts: ClassFacts[] | undefined }> {
  const { classes, space } = pool.namespace;
  const { defined } = classes;
  const { membership } = pool.diskSet;
  const survives = indexSurvives(membership);
  const lacking = observed.voters.filter(({ state }) => state !== 'online').length;
  const index = { survives, survives_now: Math.max(0, pool.log.external?.spareCopies ?? survives - lacking) };
  const lost = observed.disks.filter(isLost).map(({ report }) => report.number);
  const reports: ClassReport[] = [];
  const facts: ClassFacts[] = [];
  for (const row of defined.all()) {
    const own = observed.counted?.codes.filter(({ storageClass }) => defined.get(storageClass).number === row.number);
    const uses = (disk: number): boolean => usesDisk(defined, row, disk);
    // Blobs that await conversion still have their old code and disks.
    const stripes = [
      { m: row.m, lost: lost.filter(uses).length },
      ...(own ?? []).map(({ m, disks }) => ({ m, lost: lost.filter((disk) => disks.has(disk)).length })),
    ];
    const weakest = stripes.reduce((worst, each) => (each.m - each.lost < worst.m - worst.lost ? each : worst));
    const disks = disksOfClass(defined, row, membership.members).length;
    const spare = Math.min(weakest.m - weakest.lost, observed.damaged.spare.get(row.number) ?? Infinity);
    const { usableFreeBytes: freeBytes, refusal } = await space.capacity(row.number);
    reports.push({
      ...describeClass(pool, row),
      survives: Math.min(survives, ...stripes.map(({ m }) => m)),
      survives_now: Math.max(0, Math.min(index.survives_now, spare)),
      disks,
      stored_bytes: own?.reduce((sum, { bytes }) => sum + bytes, 0) ?? null,
      free_bytes: freeBytes,
    });
    facts.push({ title: describeNeed(defined, row), code: row, uses, weakest, freeBytes, writeRefusal: refusal?.message });
  }
  return { status: { classes: reports, index, awaiting_conversion: await awaiting(pool) }, facts: defined.areUsed ? facts : undefined };
}

async function awaiting({ namespace: { classes }, jobs, services }: Pool): Promise<AwaitingReport> {
  const { files, bytes } = await classes.awaiting(AWAITING_FILES_COUNTED);
  const job = services && jobs.status('convert');
  // The queue shrinks only after each batch, and the job has counted all of it.
  const left = job !== undefined && isActive(job) && files >= AWAITING_FILES_COUNTED ? job.totalBytes - job.doneBytes : 0;
  return { files, bytes: Math.max(bytes, left), complete: files < AWAITING_FILES_COUNTED && !(await classes.hasWalks()) };
}
