/** Finds the files and directories that no backup copies. */
import { openSavedState } from '../../copies/backup/common/carried-definitions.js';
import { type Backup, backupExclusions } from '../../copies/backup/common/definitions.js';
import { isAmong, shown, type BackupContext, stored } from '../../copies/backup/common/backup-context.js';
import { pathText } from '../../engine/history/mirrors/tree-states.js';
import { choosePaths, chosenPaths, includedNames, type PathChoice } from '../../engine/namespace/api/included-paths.js';
import { S_IFDIR } from '../../engine/namespace/api/modes.js';
import { decodeOrder } from '../../metadata/index/schema/dirent-row.js';
import { ROOT_INO } from '../../metadata/index/schema/inode-row.js';
import { orderRange } from '../../metadata/index/schema/tables.js';
import { excludedText } from '../monitoring/api/copies-text.js';

/** The search ends when it has found this many. */
const FOUND_MAX = 1000;

/** Returns the highest paths that are left out. It reads only the directories above those of the backups. */
export async function uncoveredPaths(backupContext: BackupContext, backups: readonly PathChoice[]): Promise<string[]> {
  if (backups.length === 0) return ['/'];
  const outermost = choosePaths(backups.flatMap(chosenPaths));
  const covered = chosenPaths(outermost).map(stored);
  const found: string[] = [];
  const visit = async (directory: number, path: readonly string[]): Promise<void> => {
    const leading = includedNames(covered, path);
    if (leading === undefined || found.length >= FOUND_MAX) return;
    const rows = await openSavedState(backupContext).scan(orderRange(directory, 0, FOUND_MAX + leading.size));
    for (const { value } of rows) {
      const { name, ino, type } = decodeOrder(value);
      if (leading.has(name) && type === S_IFDIR) await visit(ino, [...path, name]);
      else found.push(pathText([...path, name]));
    }
  };
  await visit(ROOT_INO, []);
  return found.sort();
}

/**
 * Names what backups exclude, or have excluded from their last copies, unless another copies those directories whole.
 */
export function excludedEverywhere(backups: readonly Backup[]): string[] {
  const leftOutBy = (backup: Backup) =>
    backupExclusions(backup) ?? backup.snapshots.findLast((each) => each.exclusions)?.exclusions;
  const whole = backups
    .filter((backup) => leftOutBy(backup) === undefined)
    .flatMap(chosenPaths)
    .map(shown);
  return backups.flatMap((backup) => {
    const exclusions = leftOutBy(backup);
    const isCovered = chosenPaths(backup).every((path) => isAmong(shown(path), whole));
    if (exclusions === undefined || isCovered) return [];
    return `Backup "${backup.name}" excludes ${excludedText({ exclude: exclusions.patterns, exclude_caches: exclusions.caches })}.`;
  });
}
