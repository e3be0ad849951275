/** Words what a restore has replaced, and the way back. */
import { UNDO_DAYS } from '../../engine/namespace/api/undo.js';
import type { UndoReport } from '../../engine/namespace/api/undo-report.js';
import { plural } from './format.js';

/** The choices for the files that are in the way of a restore. */
export const OVERWRITE_OPTIONS = [
  { value: 'always', label: 'Replace them' },
  { value: 'if-newer', label: 'Replace only older ones' },
  { value: 'never', label: 'Leave them' },
] as const;

export const KEPT_TEXT = `A new snapshot keeps the replaced files for ${UNDO_DAYS} days.`;

export interface ReplacedFiles {
  readonly replaced?: number | undefined;
  readonly skipped?: number | undefined;
  readonly undo?: readonly UndoReport[] | undefined;
}

/** Returns the sentences that follow the outcome of a restore. */
export function undoSentences({ replaced = 0, skipped = 0, undo = [] }: ReplacedFiles): string[] {
  const sentences: string[] = [];
  if (skipped > 0) sentences.push(`It left ${plural(skipped, 'present file')} in place.`);
  if (replaced > 0) sentences.push(`It replaced ${plural(replaced, 'file')}.`);
  for (const { snapshot, path } of undo) {
    sentences.push(`For ${UNDO_DAYS} days, the snapshot "${snapshot}" keeps what ${path} had before.`);
  }
  return sentences;
}
