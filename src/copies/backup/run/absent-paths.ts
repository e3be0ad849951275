/** Finds the directories of a backup that the pool no longer has. */
import { refuse } from '../../../base/errors.js';
import { ignoreCodes } from '../../../base/expected-errors.js';
import { findPathRow } from '../../../engine/history/mirrors/tree-states.js';
import { chosenPaths } from '../../../engine/namespace/api/included-paths.js';
import { isDirectory } from '../../../engine/namespace/api/modes.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import { openSavedState } from '../common/carried-definitions.js';
import { shown, stored } from '../common/backup-context.js';
import type { BackupRun } from './run.js';

/** Formats paths for a message, each in quotes. The logs and alerts of an encrypted pool conceal what is in quotes. */
export const quotedPaths = (paths: readonly string[]): string => paths.map((path) => `"${path}"`).join(', ');

/**
 * Returns the directories of a backup that a snapshot lacks. Without a snapshot, it looks at the present files.
 * @throws OperatingError if all directories are gone
 */
export async function findAbsentPaths({ backupContext, backup }: BackupRun, snapshot?: Snapshot): Promise<string[]> {
  const paths = chosenPaths(backup);
  const absent: string[] = [];
  for (const path of paths) {
    const row = await findPathRow(openSavedState(backupContext, snapshot), stored(path)).catch(ignoreCodes('ENOTDIR'));
    if (row !== undefined && isDirectory(row.mode)) continue;
    absent.push(shown(path));
    if (absent.length < paths.length) continue;
    const hint = 'Choose the present directories with "ostraka backup set --path".';
    if (row !== undefined) refuse('ENOTDIR', `"${shown(path)}" is not a directory any more`, hint);
    refuse('ENOENT', `the pool has no ${quotedPaths(absent)} any more`, hint);
  }
  return absent;
}
