/**
 * Words the state of backups and mirrors. The command, the console and the alerts share this file, so it needs nothing
 * of Node.
 */
import { formatBytes, formatDuration } from '../../../base/values/readable.js';
import type { BackupReport, MirrorReport, TransferProgress } from '../../../copies/backup/common/backup-report.js';
import { damageRemedy, damageText, massChangeText, vanishedText } from '../../../copies/backup/common/damage-text.js';

/** Formats a duration with only its larger units, as in "2 h" or "1 d 3 h". */
export function formatTimeSpan(seconds: number): string {
  return formatDuration(seconds < 60 ? Math.max(0, seconds) : seconds - (seconds % 60)).replace(/ 0 (s|min|h)$/, '');
}

/** Describes the progress of a transfer, as in "sending, 40%, 2.0 GiB of 5.0 GiB, 3 min left". */
export function progressText({
  step,
  fraction,
  done_bytes: done,
  total_bytes: total,
  seconds_left: left,
  retrying,
}: TransferProgress): string {
  let amounts: string[] = [];
  if (total !== null && total > 0) amounts = [`${formatBytes(done)} of ${formatBytes(total)}`];
  else if (done > 0) amounts = [formatBytes(done)];
  return [
    step,
    ...(fraction === null ? [] : [`${Math.floor(fraction * 100)}%`]),
    ...amounts,
    ...(left === null ? [] : [`${formatTimeSpan(left)} left`]),
    ...(retrying === undefined ? [] : [`trying again, because ${retrying}`]),
  ].join(', ');
}

/**
 * Returns the sentence that says how far a backup is overdue.
 * @param now seconds since 1970
 */
export function overdueText(
  { name, last_good: good, created_at: created, every_seconds: every, away_seconds: away }: BackupReport,
  now: number,
): string {
  const age =
    good === null
      ? `it has no good copy after ${formatTimeSpan(now - created)}`
      : `its last good copy is ${formatTimeSpan(now - good.at)} old`;
  const rule =
    away === undefined
      ? `it should run every ${formatTimeSpan(every ?? 0)}`
      : `its disk should be back within ${formatTimeSpan(away)}`;
  return `Backup "${name}" is overdue: ${age}, and ${rule}.`;
}

/** Says when a backup runs, as in "every 1 d at 03:00 Europe/Zurich". */
export function runsText(backup: BackupReport): string {
  const { every_seconds: every, time_of_day: time, time_zone: zone = 'local time', away_seconds: away } = backup;
  const occasions: string[] = [];
  if (every !== null) {
    occasions.push(`every ${formatTimeSpan(every)}${time === undefined ? '' : ` at ${time} ${zone}`}`);
  }
  if (away !== undefined) occasions.push('when its disk returns');
  return occasions.join(' and ') || 'on request';
}

/** Returns the damage of a backup and its remedy, or undefined if none is known. */
export function damagedText(backup: BackupReport, pool: string): string | undefined {
  return !backup.damage
    ? undefined
    : `Backup "${backup.name}" is damaged: ${damageText(backup.damage)}. ${damageRemedy(backup, pool)}`;
}

/**
 * Describes the risks of a backup, or returns undefined if it has none.
 * @param isCertain selects the settings that are known to do harm, or those that cannot be read
 */
export function riskText({ name, risks = [] }: BackupReport, isCertain: boolean): string | undefined {
  const messages = risks.filter(({ certain }) => certain === isCertain).map(({ message }) => message);
  return messages.length === 0
    ? undefined
    : `Backup "${name}" ${isCertain ? 'is' : 'may be'} at risk. ${messages.join(' ')}`;
}

export function backupWarnings(backup: BackupReport, pool: string): string[] {
  return [
    massChangeText(backup, pool),
    vanishedText(backup, pool),
    damagedText(backup, pool),
    riskText(backup, true),
    riskText(backup, false),
  ].filter((text) => text !== undefined);
}

export function transferText({ transfer }: MirrorReport): string | undefined {
  if (transfer === null) return undefined;
  if (transfer === 'applying') return 'applying received changes';
  return 'a transfer is running or can be resumed';
}

/** Returns the directories that a backup copies. It is "/" only for the whole pool. */
export const copiedText = ({ path, paths }: Pick<BackupReport, 'path' | 'paths'>): string => paths?.join(', ') ?? path;

/** Lists what a backup excludes, or returns undefined if it excludes nothing. */
export function excludedText({
  exclude = [],
  exclude_caches: caches,
}: Pick<BackupReport, 'exclude' | 'exclude_caches'>): string | undefined {
  const parts = exclude.map((pattern) => `"${pattern}"`);
  if (caches === true) parts.push('tagged caches');
  return parts.join(', ') || undefined;
}
