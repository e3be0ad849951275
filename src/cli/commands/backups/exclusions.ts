/** The options with which `backup add` and `backup set` leave files out. */
import type { PatternMatches } from '../../../admin/backups/pattern-matches.js';
import { readSavedText } from '../../input/saved-file.js';
import type { CommandSession } from '../../shared/command.js';
import type { Output } from '../../shared/output.js';
import { type Given, repeated } from '../../shared/parameters.js';
import { lastMountpoint } from '../../shared/path-on-pool.js';
import { storedPattern } from './typed-patterns.js';

export const EXCLUSIONS = {
  '--exclude <PATTERN>': {
    ...repeated("leave out what this line of a .gitignore at the pool's root would match; ./DIR is a path"),
    inPool: true,
  },
  '--exclude-from <FILE>': repeated('read such patterns from this file now; they precede those of --exclude'),
  '--clear-excludes': 'remove the earlier patterns',
  '--exclude-caches': 'leave out the contents of directories that have a CACHEDIR.TAG',
  '--no-exclude-caches': 'undo --exclude-caches',
} as const;

export async function exclusionFields(session: CommandSession, given: Given<typeof EXCLUSIONS>) {
  const { exclude = [], excludeFrom = [], clearExcludes, excludeCaches } = given;
  let saved: string[] = [];
  for (const file of excludeFrom) {
    const text = await readSavedText(file, 'the file of patterns', session.output);
    const lines = text.split(/[\r\n]/).filter((line) => line.trim() !== '' && !line.startsWith('#'));
    if (lines.length === 0) session.output.warning(`${file} has no pattern.`);
    saved = saved.concat(lines);
  }
  const mountpoint = await lastMountpoint(session);
  const patterns: string[] = [];
  for (const typed of [...saved, ...exclude]) patterns.push(await storedPattern(typed, mountpoint));
  return { exclude: patterns.length > 0 ? patterns : undefined, clearExcludes, excludeCaches };
}

function matchesText({ count, examples, is_complete: isComplete }: PatternMatches): string {
  if (count === 0) return isComplete ? 'nothing' : 'nothing in the part that was searched';
  const named = examples.join(', ');
  const further = count - examples.length;
  if (further === 0) return isComplete ? named : `${named} and perhaps more`;
  return `${named} and ${isComplete ? '' : 'at least '}${further} more`;
}

/** Prints what each exclusion pattern matches. A daemon of an earlier release does not report that. */
export function printMatches(output: Output, matches: readonly PatternMatches[] = []): void {
  for (const found of matches) output.line(`  "${found.pattern}" matches ${matchesText(found)}`);
}
