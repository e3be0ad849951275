/** Describes backups and mirrors for the status. No secret of a definition gets into a report. */
import { localZoneName } from '../../base/values/local-time.js';
import { chosenPaths } from '../../engine/namespace/api/included-paths.js';
import type { Mirror } from '../../engine/namespace/api/mirrors.js';
import { toText } from '../../engine/objects/keys.js';
import type { BackupReport, MirrorReport, TransferProgress } from './common/backup-report.js';
import { vanishedText } from './common/damage-text.js';
import { type Backup, carriesAccounts } from './common/definitions.js';
import { type BackupCheckResult, describeIncomplete } from './common/results.js';
import { formatKeep } from './common/retention.js';
import type { VerificationVerdict } from './destinations/destination.js';
import { lastSkipTime } from './run/idle-runs.js';
import { VERIFY_SECONDS } from './run/verification.js';

export function backupReport(backup: Backup, nowSeconds: number, running: TransferProgress | null): BackupReport {
  const { everySeconds = null, keep, createdSeconds, lastGood = null } = backup;
  const { timeOfDay, awaySeconds, massChange, freeSpace, keyFile } = backup;
  const ageMax = awaySeconds ?? 2 * (everySeconds ?? Infinity);
  const unchangedSeconds = lastSkipTime(backup);
  return {
    name: backup.name,
    target: backup.target.address,
    ...(backup.whole !== undefined && { cluster_target: backup.whole }),
    path: `/${backup.path.join('/')}`,
    ...(backup.included !== undefined && { paths: chosenPaths(backup).map((path) => `/${path.join('/')}`) }),
    ...(backup.exclude && { exclude: backup.exclude }),
    ...(backup.excludesCaches === true && { exclude_caches: true }),
    every_seconds: everySeconds,
    keep: keep === undefined ? null : formatKeep(keep),
    limit_bytes_per_second: backup.limit ?? null,
    created_at: createdSeconds,
    last_good: lastGood,
    ...(unchangedSeconds !== undefined && { unchanged_at: unchangedSeconds }),
    last_failure: backup.lastFailure ?? null,
    overdue: nowSeconds - (unchangedSeconds ?? lastGood?.at ?? createdSeconds) > ageMax,
    running,
    damage: backup.damage ?? null,
    risks: backup.risks ?? [],
    verified_at: backup.verifiedSeconds ?? null,
    verify_every_seconds: (backup.verifySeconds ?? VERIFY_SECONDS) || null,
    parity_percent: backup.parityPercent ?? null,
    accounts: carriesAccounts(backup),
    expire_others: backup.expiresOthers,
    change_guard: backup.guardsChanges !== false,
    ...(timeOfDay !== undefined && { time_of_day: timeOfDay, time_zone: localZoneName(nowSeconds * 1000) }),
    ...(awaySeconds !== undefined && { away_seconds: awaySeconds, is_away: backup.isAway === true }),
    ...(massChange && { mass_change: massChange.report }),
    ...(backup.vanishedPoints && { vanished_points: backup.vanishedPoints }),
    ...(freeSpace && { free_space: freeSpace }),
    ...(keyFile && { key_file: { path: keyFile.path, is_replaced: keyFile.isReplaced === true } }),
  };
}

/** Converts the outcome of a check to the result of `ostraka backup check`. */
export function checkResult(
  { name, path, vanishedPoints }: Backup,
  { points, readBytes, problems, damaged, repaired, risks }: VerificationVerdict,
  pool: string,
): BackupCheckResult {
  const summary =
    damaged.length === 0
      ? []
      : [`These points do not restore completely: ${damaged.map(({ point }) => point).join(', ')}.`];
  const messages = (isCertain: boolean): string[] =>
    risks.filter(({ certain }) => certain === isCertain).map(({ message }) => message);
  const vanished = vanishedText({ name, vanished_points: vanishedPoints }, pool) ?? [];
  return {
    points,
    read_bytes: readBytes,
    repaired_objects: repaired,
    notes: messages(false).concat(vanished),
    problems: [...problems, ...messages(true), ...summary],
    damaged_points: damaged.map(({ point, missing }) => ({ point, ...describeIncomplete(path, [missing]) })),
  };
}

export function mirrorReport({ path, holds, receipt, failure }: Mirror): MirrorReport {
  const origin = holds ?? receipt?.transfer;
  const phase = receipt?.phase === 'staging' ? 'incomplete' : 'applying';
  return {
    path: `/${toText(path.join('/'))}`,
    source: origin === undefined ? null : { pool: origin.source, path: origin.path },
    state_at: holds?.state.createdSeconds ?? null,
    received_at: holds?.receivedSeconds ?? null,
    transfer: receipt === undefined ? null : phase,
    ...(receipt?.promotes === true && { is_restore: true }),
    failure: failure ?? null,
  };
}
