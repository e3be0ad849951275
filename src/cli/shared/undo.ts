/** The options and the lines that the commands which restore files share. */
import { plural } from '../../base/plural.js';
import type { UndoReport } from '../../engine/namespace/api/undo-report.js';
import { OVERWRITE_RULES, UNDO_DAYS } from '../../engine/namespace/api/undo.js';

/** Declares `--overwrite` and `--dry-run`. @param byDefault what happens without a rule */
export const restoreOptions = (byDefault: string) =>
  ({
    '--overwrite <WHEN>': { about: `when to replace a present file; ${byDefault}`, choices: OVERWRITE_RULES },
    '--dry-run': 'say what would be restored and replaced, and change nothing',
  }) as const;

export const DRY_RUN_LINE = 'This was a dry run, so nothing was changed.';

interface Replacing {
  readonly replaced?: number | undefined;
  readonly skipped?: number | undefined;
  readonly undo?: readonly UndoReport[] | undefined;
}

/** Returns the lines that say how many files a restore has replaced, and how to get them back. */
export function undoLines({ replaced = 0, skipped = 0, undo = [] }: Replacing, isDryRun: boolean): string[] {
  const lines: string[] = [];
  const files = plural(replaced, 'file');
  if (skipped > 0) lines.push(`${isDryRun ? 'Would leave' : 'Left'} ${plural(skipped, 'present file')} in place.`);
  if (isDryRun) {
    const kept = replaced > 0 ? `, which a new snapshot would keep for ${UNDO_DAYS} days` : '';
    return [...lines, `Would replace ${files}${kept}.`, DRY_RUN_LINE];
  }
  if (replaced > 0) lines.push(`Replaced ${files}, which a new snapshot keeps for ${UNDO_DAYS} days.`);
  return [...lines, ...undo.map(({ command }) => `To undo this, run: ${command}`)];
}
