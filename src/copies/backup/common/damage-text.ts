/** Describes the damage and the risks of a backup. The console shares this file, so it needs nothing of Node. */
import { plural } from '../../../base/plural.js';
import type { BackupReport, MassChange } from './backup-report.js';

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

/** Returns each change that waits for confirmation, oldest first. */
export function allChanges(change: MassChange | undefined): Omit<MassChange, 'further'>[] {
  if (change === undefined) return [];
  const { further = [], ...first } = change;
  return [first, ...further];
}

/** Returns a sentence for each change. It names no file, but may name a folder. */
export function changeSentences(name: string, all: MassChange | undefined): string[] {
  return allChanges(all).map(({ percent, is_of_bytes: isOfBytes, files, folder, since }) => {
    if (percent === 0) return `Many files of backup "${name}" have vanished or changed since ${utcText(since)} UTC.`;
    const share = `${percent} % of the ${isOfBytes === true ? 'bytes of the ' : ''}${plural(files, 'file')}`;
    const place = `${folder === undefined ? '' : `in "${folder}" `}of backup "${name}"`;
    return `About ${share} ${place} have vanished or changed since ${utcText(since)} UTC.`;
  });
}

/** Returns the warning about a mass change that is not confirmed, if the backup has one. */
export function massChangeText(
  { name, mass_change: change }: Pick<BackupReport, 'name' | 'mass_change'>,
  pool: string,
): string | undefined {
  if (change === undefined) return undefined;
  return (
    `${changeSentences(name, change).join(' ')} Its points and the earlier snapshots do not expire. ` +
    `Restore what you miss, run the backup, and then run "ostraka backup confirm ${pool} ${name}".`
  );
}

/** Returns the warning about points that something else has deleted, if the backup has lost any. */
export function vanishedText(
  { name, vanished_points: vanished }: Pick<BackupReport, 'name' | 'vanished_points'>,
  pool: string,
): string | undefined {
  if (vanished === undefined) return undefined;
  return (
    `Backup "${name}" has lost ${plural(vanished.count, 'point')} that it has not removed itself. Find out what ` +
    `deletes at its destination, and then run "ostraka backup confirm ${pool} ${name}".`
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

/** Returns true if the schedule waits, because the pool is empty and the destination has another pool's files. */
export function awaitsRestore({ last_good: good, last_failure: failure }: BackupReport): boolean {
  return good === null && failure?.code === 'EEXIST';
}
