/** Finds the partitions that the backups of a cluster leave out. */
import { copiedText } from './copies-text.js';
import type { StatusReport } from './status-report.js';

type Backups = StatusReport['backups'];

/**
 * Returns for each partition a sentence about the backup that it lacks, or undefined if it lacks none.
 * @param all the backups of each partition, unless it has not told them
 */
export function backupGaps(cluster: string, all: readonly Backups[]): (string | undefined)[] {
  const complete = all.flatMap((backups) => backups ?? []).filter((backup) => copiedText(backup) === '/');
  return all.map((own) => {
    if (!own || complete.length === 0) return undefined;
    const left = complete.find(
      ({ cluster_target: whole }) => whole !== undefined && !own.some((each) => each.cluster_target === whole),
    );
    if (left !== undefined) {
      return `This partition has no backup at ${left.cluster_target}, so a restore from there lacks its changes. Repeat "ostraka backup add ${cluster} ${left.name}" with --replace.`;
    }
    if (own.some((backup) => copiedText(backup) === '/')) return undefined;
    return `This partition has no backup, although others have one. "ostraka backup add ${cluster} NAME" covers all.`;
  });
}
