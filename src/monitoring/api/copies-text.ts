/** Words the state of backups and replicas. The command, the console and the alerts share this file, so it needs nothing of Node. */
import { formatBytes, formatDuration } from '../../base/values/readable.js';
import type { BackupReport, ReplicaReport, TransferProgress } from '../../pool/backups/backup-report.js';

/** Gives only the larger units, as in "2 h" or "1 d 3 h". */
export function spanText(seconds: number): string {
  return formatDuration(seconds < 60 ? Math.max(0, seconds) : seconds - (seconds % 60)).replace(/ 0 (s|min|h)$/, '');
}

/** "sending, 40%, 2.0 GiB of 5.0 GiB, 3 min left" */
export function progressText({ step, fraction, done_bytes: done, total_bytes: total, seconds_left: left }: TransferProgress): string {
  return [
    step,
    ...(fraction === null ? [] : [`${Math.floor(fraction * 100)}%`]),
    ...(total !== null && total > 0 ? [`${formatBytes(done)} of ${formatBytes(total)}`] : done > 0 ? [formatBytes(done)] : []),
    ...(left === null ? [] : [`${spanText(left)} left`]),
  ].join(', ');
}

/** @param now seconds since 1970 */
export function overdueText({ name, last_good: good, created_at: created, every_seconds: every }: BackupReport, now: number): string {
  const age = good === null ? `it has made no copy in ${spanText(now - created)}` : `its last good copy is ${spanText(now - good.at)} old`;
  return `Backup "${name}" is overdue: ${age}, and it should run every ${spanText(every ?? 0)}.`;
}

export function transferText({ transfer }: ReplicaReport): string | undefined {
  return transfer === null ? undefined : transfer === 'applying' ? 'applying received changes' : 'a transfer is running or can be resumed';
}
