/** The options with which `backup add` and `backup set` leave files out. */
import type { PatternMatches } from '../../../admin/backups/pattern-matches.js';
import { refuse } from '../../../base/errors.js';
import { partitionName } from '../../../pool/config/partition-name.js';
import { readSavedText } from '../../input/saved-file.js';
import type { PathHome } from '../../shared/cluster-paths.js';
import type { CommandSession } from '../../shared/command.js';
import type { Output } from '../../shared/output.js';
import { type Given, repeated } from '../../shared/parameters.js';
import { listMountViews } from '../../shared/path-on-pool.js';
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

/** A stored pattern names no partition. @throws OperatingError EXDEV if the backup does not cover that of the path */
function checkPartition({ whole, pool, output }: CommandSession, typed: string, pattern: string, home: PathHome): void {
  const holders = home.partitions.map((partition) => partitionName(home.cluster, partition));
  if (whole === undefined && !holders.includes(pool)) {
    const holder = `${home.cluster}.${home.partitions[0]}`;
    refuse('EXDEV', `${typed} is in partition ${holder}, which this backup does not cover`, 'Leave the pattern out.');
  }
  if (whole !== undefined && holders.length < whole.partitions) {
    output.note(`${typed} becomes the pattern "${pattern}", which applies to every partition.`);
  }
}

export async function exclusionFields(session: CommandSession, given: Given<typeof EXCLUSIONS>) {
  const { exclude = [], excludeFrom = [], clearExcludes, excludeCaches } = given;
  let saved: string[] = [];
  for (const file of excludeFrom) {
    const text = await readSavedText(file, 'the file of patterns');
    const lines = text.split(/[\r\n]/).filter((line) => line.trim() !== '' && !line.startsWith('#'));
    if (lines.length === 0) session.output.warning(`${file} has no pattern.`);
    saved = saved.concat(lines);
  }
  const mounts = await listMountViews(session);
  const patterns: string[] = [];
  for (const typed of [...saved, ...exclude]) {
    const { pattern, home } = await storedPattern(typed, mounts);
    if (home !== undefined && home.isAbsent !== true) checkPartition(session, typed, pattern, home);
    patterns.push(pattern);
  }
  return { exclude: patterns.length > 0 ? patterns : undefined, clearExcludes, excludeCaches };
}

function matchesText({ count, examples, is_complete: isComplete }: PatternMatches): string {
  if (count === 0) return isComplete ? 'nothing' : 'nothing in the part that was searched';
  const named = examples.join(', ');
  const further = count - examples.length;
  if (further === 0) return isComplete ? named : `${named} and perhaps more`;
  return `${named} and ${isComplete ? '' : 'at least '}${further} more`;
}

/** Prints what each exclusion pattern matches. */
export function printMatches(output: Output, matches: readonly PatternMatches[] = []): void {
  for (const found of matches) output.line(`  "${found.pattern}" matches ${matchesText(found)}`);
}
