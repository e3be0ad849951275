/** Describes the damage and the risks of a backup. The console shares this file, so it needs nothing of Node. */
import { plural } from '../../base/plural.js';
import type { BackupReport } from './backup-report.js';

/** Whether a setting of the bucket is known to harm the backup. */
export const isAtRisk = ({ risks = [] }: BackupReport): boolean => risks.some(({ certain }) => certain);

/** Completes a sentence about a backup. It names no file, because it reaches logs and alerts. */
export function damageText({
  newest,
  files,
  points,
  unrepaired_objects: objects,
}: NonNullable<BackupReport['damage']>): string {
  if (newest) {
    return files ? `its last copy lacks data of ${plural(files, 'file')}` : 'its last copy does not restore completely';
  }
  if (points.length > 0) return `${plural(points.length, 'older point')} cannot be restored completely`;
  return `${plural(objects, 'object')} in its repository could not be repaired`;
}

const utcText = (seconds: number): string => new Date(seconds * 1000).toISOString().slice(0, -5).replace('T', ' ');

/** Warns the operator who restores a point from after a mass change. */
export function unconfirmedText(sinceSeconds: number): string {
  return `Most files had vanished or changed before this point, and nobody had confirmed that. For the earlier state, give --at "${utcText(sinceSeconds)} UTC".`;
}

/** It names no file either. */
export function massChangeText(
  { name, mass_change: change }: Pick<BackupReport, 'name' | 'mass_change'>,
  pool: string,
): string | undefined {
  if (change === undefined) return undefined;
  const since = utcText(change.since);
  return (
    `About ${change.percent} % of the ${plural(change.files, 'file')} of backup "${name}" have vanished or changed ` +
    `since ${since} UTC. Its points and the earlier snapshots do not expire. Restore what you miss, ` +
    `run the backup, and then run "ostraka backup confirm ${pool} ${name}".`
  );
}

export function damageRemedy({ name, damage }: Pick<BackupReport, 'name' | 'damage'>, pool: string): string {
  if (damage?.newest === true) {
    return `"ostraka backup run ${pool} ${name}" sends the data again, and names the files that the pool cannot read.`;
  }
  const forget = damage?.points.length
    ? `, and "ostraka backup forget ${pool} ${name} --damaged" removes those points, unless they are the last copy`
    : '';
  return `"ostraka backup check ${pool} ${name}" has the details${forget}.`;
}
