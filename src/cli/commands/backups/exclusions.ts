/** The options with which `backup add` and `backup set` leave files out. */
import { posix } from 'node:path';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';
import { exists } from '../../../base/owned-files.js';
import type { PatternMatches } from '../../../admin/backups/pattern-matches.js';
import { refuse } from '../../../base/errors.js';
import { partitionName } from '../../../pool/config/partition-name.js';
import { readSavedText } from '../../input/saved-file.js';
import type { PathHome, LocatedPath } from '../../shared/cluster-paths.js';
import type { CommandSession } from '../../shared/command.js';
import type { Output } from '../../shared/output.js';
import { type Given, repeated } from '../../shared/parameters.js';
import { listMountViews, inPool, type MountView } from '../../shared/path-on-pool.js';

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
const WILDCARD = /[*?[\\]/;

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

/** The name of a directory is no pattern. */
const escaped = (name: string): string => name.replace(/[*?[\\]| $/g, '\\$&');

/** Converts a pattern that is a path. The names that were not typed are those of directories. */
async function fromPath(path: string, typed: readonly string[], mounts: readonly MountView[]): Promise<LocatedPath> {
  const { names, home } = await inPool(path, mounts);
  const firstTyped = names.findLastIndex((name, at) => name !== typed.at(at - names.length)) + 1;
  return { names: names.map((name, at) => (at < firstTyped ? escaped(name) : name)), home };
}

/** In a folder of the mount, `a/b` begins at the root for git, but looks like a path from that folder. */
async function refuseAmbiguous(typed: string, names: readonly string[], mounts: readonly MountView[]): Promise<void> {
  const [first = '*'] = names;
  if (WILDCARD.test(first)) return;
  const here = await inPool('.', mounts).catch(ignoreAsUnknown);
  if (here === undefined || here.names.length === 0 || !(await exists(first))) return;
  const rest = names.join('/');
  refuse(
    'EINVAL',
    `the pattern "${typed}" may begin in this directory or at the root of the pool`,
    `Write ./${rest} for the former, /${rest} for the latter, or **/${rest} for any depth.`,
  );
}

/**
 * Returns the form in which a typed pattern is stored. A pattern that begins like a path of this machine names the same
 * place as it does after `--path`.
 * @throws OperatingError EINVAL
 */
export async function storedPattern(
  typed: string,
  mounts: readonly MountView[],
): Promise<{ pattern: string; home?: PathHome | undefined }> {
  const negation = typed.startsWith('!') ? '!' : '';
  const path = typed.slice(negation.length);
  const parts = path.split('/').filter((name) => name !== '');
  const isDotted = /^\.\.?(\/|$)/.test(path);
  const isAbsolute = path.startsWith('/');
  if (parts.length === 0 || (parts.length === 1 && !isDotted && !isAbsolute)) {
    return { pattern: typed.replace(/(?<!\/)\/+$/, '/') };
  }

  const cleaned = posix.normalize(path);
  const cleanedNames = cleaned.split('/').filter((name) => name !== '' && name !== '.');
  let names = cleanedNames;
  let start = '/';
  let home: PathHome | undefined;
  if (isAbsolute || isDotted || cleanedNames[0] === '..') {
    // Outside the mount, `.` stands for the root of the pool.
    ({ names, home } = await fromPath(cleaned, cleanedNames, mounts));
  } else {
    await refuseAmbiguous(typed, names, mounts);
    if (names.length > 1) start = '';
  }
  if (names.length === 0) refuse('EINVAL', `the pattern "${typed}" stands for the whole pool`);
  const end = path.endsWith('/') ? '/' : '';
  return { pattern: `${negation}${start}${names.join('/')}${end}`, home };
}
