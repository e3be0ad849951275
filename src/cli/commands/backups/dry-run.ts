/** The end of a dry run of `backup add` or `backup set`. */
import type { CommandSession } from '../../shared/command.js';
import { DRY_RUN_LINE } from '../../shared/undo.js';

interface Rehearsal {
  readonly expiring_points?: number | null | undefined;
  readonly warnings?: readonly string[] | undefined;
}

export function printDryRun({ output, pool }: CommandSession, answer: Rehearsal): void {
  const { expiring_points: expiring = 0, warnings = [] } = answer;
  output.warnings(warnings);
  if (expiring !== null) output.line(`The next run would delete ${expiring} of its points in time.`);
  output.line(DRY_RUN_LINE);
  output.result({ pool, dry_run: true, ...answer, expiring_points: expiring });
}
