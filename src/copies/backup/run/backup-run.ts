/**
 * One run of a backup, as a sequence of phases. It takes no snapshot before the destination has answered, so an absent
 * destination costs the pool nothing but the base.
 */
import { asOperatingError, refuse } from '../../../base/errors.js';
import { ignoreAsUnknown, ignoreOptionalStep } from '../../../base/expected-errors.js';
import type { KeptState } from '../../../engine/namespace/api/mirrors.js';
import { type MissingFiles, NO_FILES } from '../../../engine/namespace/api/missing-files.js';
import { isPresentState } from '../../../engine/namespace/api/present-files.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import { damageRemedy, damageText, massChangeText, vanishedText } from '../common/damage-text.js';
import type { Backup } from '../common/definitions.js';
import { type BackupRunResult, INCOMPLETE, describeIncomplete } from '../common/results.js';
import { quotedPaths } from './absent-paths.js';
import { compare, type Compared } from './compare.js';
import { expire } from './expire.js';
import { describePoint } from './idle-runs.js';
import { open, type OpenedDestination, usableBase } from './open.js';
import { snapshotOrPresent, dropSnapshotsExcept, takeSnapshot } from './own-snapshots.js';
import type { BackupRun } from './run.js';
import { type AllowedRetries, sendPoint, createRunOutgoing, type Sent } from './send.js';
import { Verification } from './verification.js';

/** A run makes this many points at most: the changes, what the destination turns out to lack, and the whole tree. */
const POINTS_MAX = 3;
/**
 * A transfer that does not fit is dropped once the present files need less than this share of its room. Where the next
 * transfer reuses the data that has arrived, any saving is enough.
 */
const SMALLER_SHARE = 0.9;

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

type Pending = NonNullable<OpenedDestination['pending']>;

/**
 * Judges the failure of a resumed transfer. Throws that failure, unless the transfer only stands in the way of the
 * present files.
 */
async function checkOutdated(run: BackupRun, pending: Pending, thrown: unknown): Promise<void> {
  const { code, message, hint = '' } = asOperatingError(thrown);
  if (code === 'ESTALE') return;
  if (code !== 'ENOSPC' && code !== 'EDQUOT') throw thrown;
  const isSmaller = await hasShrunkSince(run, pending).catch(ignoreAsUnknown);
  if (isSmaller === true) return;
  if (run.destination.reusesData) throw thrown;
  const remedy = `If you have deleted files to make room, delete the snapshot "${pending.target.snapshot.name}" too.`;
  refuse(code, message, `${hint} ${remedy}`.trim());
}

async function hasShrunkSince(run: BackupRun, { target, base }: Pending): Promise<boolean> {
  const { reusesData } = run.destination;
  const bytesOf = async (snapshot: Snapshot, since: KeptState | undefined): Promise<number> => {
    const outgoing = await createRunOutgoing(run, snapshot, since);
    const { bytes } = await outgoing.measure(run.work.signal);
    return bytes;
  };
  const present = await takeSnapshot(run);
  const presentBytes = await bytesOf(present, base);
  const pendingBytes = await bytesOf(target.snapshot, base);
  // The destination may have what was written since, as when the files were put back after an accident.
  const newerBytes = reusesData ? await bytesOf(present, target) : 0;
  await dropSnapshotsExcept(run, [base?.snapshot, target.snapshot]);
  return presentBytes - newerBytes < (reusesData ? 1 : SMALLER_SHARE) * pendingBytes;
}

/** The last point that a run has made. */
interface NewPoint {
  readonly snapshot: Snapshot;
  readonly sent: Sent;
  /** When the run before it took place. */
  readonly previousSeconds: number | undefined;
}

/** The last phase of a run: stores its outcome, and describes it. */
async function recordResult(run: BackupRun, point: NewPoint, resumed: boolean): Promise<BackupRunResult> {
  const { backup, backupContext, destination } = run;
  const { snapshot, sent, previousSeconds } = point;
  const { damage, missing, absentPaths } = backup;
  if (damage?.newest === true && !missing?.count) {
    const hint = '"ostraka backup check" has the details.';
    refuse('EBADMSG', 'the destination does not return the copy that it has accepted', hint);
  }

  const gaps: string[] = [];
  if (damage?.newest === true) gaps.push(damageText(damage));
  if (absentPaths !== undefined) gaps.push(`the pool has no directory ${quotedPaths(absentPaths)} any more`);
  const at = backupContext.clock.now().seconds;
  const lastFailure = gaps.length > 0 ? { at, code: INCOMPLETE, message: gaps.join(', and ') } : undefined;
  const lastPoint = describePoint(snapshot, sent.delivery, previousSeconds);
  await run.record.update({ lastFailure, checkFailed: undefined, lastPoint });
  return {
    snapshot: snapshot.name,
    at: snapshot.created.seconds,
    sent_bytes: destination.sentBytes,
    is_full: sent.report.is_full,
    resumed,
    bucket_map: run.bucketMap,
    ...describeIncomplete(backup.path, [missing], absentPaths),
    ...(absentPaths && { absent_paths: absentPaths }),
    expired_points: run.expiredPoints,
    repaired_objects: run.repairedObjects,
    notes: [...new Set([...run.notes, ...warningsOf(run)])],
  };
}

function warningsOf({ backupContext, backup }: BackupRun): string[] {
  const { name, damage, risks = [], massChange, vanishedPoints } = backup;
  const isOlderDamaged = damage?.newest === false;
  return [
    isOlderDamaged
      ? `The backup is damaged: ${damageText(damage)}. ${damageRemedy({ name, damage }, backupContext.name)}`
      : undefined,
    ...risks.map(({ message }) => message),
    massChangeText({ name, mass_change: massChange?.report }, backupContext.name),
    vanishedText({ name, vanished_points: vanishedPoints }, backupContext.name),
  ].filter((text) => text !== undefined);
}

/** The fourth phase of a run: checks the new point, and then makes its snapshot the base. */
async function verify(run: BackupRun, { snapshot, absentPaths, guard }: Compared, sent: Sent): Promise<void> {
  const { backupContext, record, destination, work } = run;
  const { base, outgoing, missing, report } = sent;
  const older = base && (await createRunOutgoing(run, base.snapshot).catch(ignoreOptionalStep));
  const sources = new Map([outgoing, older ?? outgoing].map((each) => [each.transfer.target.id, each.read]));
  work.gauge.begin('checking');
  // What the destination itself has lost may be missing from its older points too.
  if (missing.count > Math.max(outgoing.missing.count, run.missingOf(base).count)) {
    await record.update({ suspects: run.backup.suspects ?? [] });
  }
  run.repairedObjects += await new Verification(backupContext, destination, record).afterRun({
    state: outgoing.transfer.target.id,
    report,
    missing,
    absentPaths: absentPaths.length > 0 ? [...absentPaths] : undefined,
    sources,
  });

  // Nothing can continue from the present files, so the base stays.
  if (isPresentState(snapshot)) return;
  await record.update({ guard });
  await dropSnapshotsExcept(run, [snapshot]);
}
