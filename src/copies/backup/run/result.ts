/** The last phase of a run: stores its outcome, and describes it. */
import { refuse } from '../../../base/errors.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import { damageRemedy, damageText, massChangeText, vanishedText } from '../common/damage-text.js';
import { INCOMPLETE, describeIncomplete, type BackupRunResult } from '../common/results.js';
import { quotedPaths } from './absent-paths.js';
import { describePoint } from './idle-runs.js';
import type { BackupRun } from './run.js';
import type { Sent } from './send.js';

/** The last point that a run has made. */
export interface NewPoint {
  readonly snapshot: Snapshot;
  readonly sent: Sent;
  /** When the run before it took place. */
  readonly previousSeconds: number | undefined;
}

export async function recordResult(run: BackupRun, point: NewPoint, resumed: boolean): Promise<BackupRunResult> {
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
