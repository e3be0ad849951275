/**
 * One run of a backup, as a sequence of phases. It takes no snapshot before the destination has answered, so an absent
 * destination costs the pool nothing but the base.
 */
import type { KeptState } from '../../../engine/namespace/api/mirrors.js';
import { type MissingFiles, NO_FILES } from '../../../engine/namespace/api/missing-files.js';
import { isPresentState } from '../../../engine/namespace/api/present-files.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import type { Backup } from '../common/definitions.js';
import type { BackupRunResult } from '../common/results.js';
import { compare } from './compare.js';
import { expire } from './expire.js';
import { open, type OpenedDestination, usableBase } from './open.js';
import { checkOutdated } from './outdated.js';
import { snapshotOrPresent } from './own-snapshots.js';
import { type NewPoint, recordResult } from './result.js';
import type { BackupRun } from './run.js';
import { type AllowedRetries, sendPoint } from './send.js';
import { verify } from './verify.js';

/** A run makes this many points at most: the changes, what the destination turns out to lack, and the whole tree. */
const POINTS_MAX = 3;

/**
 * Performs all phases of one run, and returns its result.
 * @param all the backups of the pool
 */
export async function runBackup(run: BackupRun, all: readonly Backup[]): Promise<BackupRunResult> {
  const { reusesData } = run.destination;
  const opened = await open(run, all);
  const resumed = await resume(run, opened);
  let base = resumed ? await usableBase(run, opened.pending?.target) : opened.base;
  let retries = { withoutBase: reusesData, afterExpiry: reusesData && opened.wasInterrupted && !resumed };
  for (let points = 1; ; points++) {
    const lacked = run.missingOf(base);
    const point = await makePoint(run, opened, await snapshotOrPresent(run), base, retries);
    const remedy = points < POINTS_MAX ? remedyFor(run, point, lacked) : undefined;
    if (remedy === undefined) return recordResult(run, point, resumed);
    base = remedy === 'changes' ? point.sent.kept : undefined;
    retries = { ...retries, afterExpiry: false };
  }
}

async function makePoint(
  run: BackupRun,
  { isShared }: OpenedDestination,
  snapshot: Snapshot,
  base: KeptState | undefined,
  retries: AllowedRetries,
): Promise<NewPoint> {
  const previousSeconds = run.backup.lastRunSeconds;
  const compared = await compare(run, snapshot, base?.snapshot, isShared);
  const sent = await sendPoint(run, compared, base, retries);
  await verify(run, compared, sent);
  await expire(run, sent.delivery);
  return { snapshot, sent, previousSeconds };
}

/** Completes an interrupted transfer. Returns false if there is none, or if it was given up. */
async function resume(run: BackupRun, opened: OpenedDestination): Promise<boolean> {
  const { pending } = opened;
  if (pending === undefined) return false;
  try {
    await makePoint(run, opened, pending.target.snapshot, pending.base, { withoutBase: false, afterExpiry: false });
    return true;
  } catch (thrown) {
    await checkOutdated(run, pending, thrown);
    return false;
  }
}

/**
 * Returns what a further point must carry in order to be more complete than a damaged one, if it can be.
 * @param lacked what the destination lacked of the base
 */
function remedyFor(
  run: BackupRun,
  { snapshot, sent }: NewPoint,
  lacked: MissingFiles,
): 'changes' | 'whole' | undefined {
  const { damage, missing = NO_FILES, startsOver } = run.backup;
  if (damage?.newest !== true || isPresentState(snapshot)) return undefined;
  // The list had no room for all, and some of its files can be read again.
  const hasUnlisted = lacked.count > lacked.files.length && missing.count < lacked.count;
  if (startsOver === true || hasUnlisted) return 'whole';
  const unreadable = sent.outgoing.missing.count;
  const hasLostMore = !sent.report.is_full && missing.count > Math.max(lacked.count, unreadable);
  return missing.count === 0 || hasLostMore ? 'changes' : undefined;
}
