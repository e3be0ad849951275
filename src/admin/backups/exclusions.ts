/** The settings that say what a backup leaves out. */
import * as v from 'valibot';
import { about, flag, texts } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import type { BackupSettings } from '../../copies/backup/backup-service.js';
import { type Excluding, backupExclusions } from '../../copies/backup/common/definitions.js';
import { shown, stored } from '../../copies/backup/common/backup-context.js';
import { checkPatterns, isAnchored, PathMatcher } from '../../engine/namespace/api/exclusions.js';
import { chosenPaths } from '../../engine/namespace/api/included-paths.js';
import type { Parsed } from '../api/operation.js';
import type { PatternMatches } from './pattern-matches.js';

/** Only a pattern for all names matches it. */
const ANY_NAME = '\x01'.repeat(20);

export const exclusionFields = {
  exclude: about(
    'Lines of a .gitignore file at the root of the pool. They follow the earlier ones.',
    v.optional(texts),
  ),
  clearExcludes: about('Removes the earlier patterns.', v.optional(flag)),
  excludeCaches: about('Leaves out the contents of directories with a CACHEDIR.TAG.', v.optional(flag)),
};

/** Returns the exclusions that a backup has after a request. */
export function exclusionsAfter(old: Excluding, request: Parsed<typeof exclusionFields>): Excluding {
  const { exclude: added = [], clearExcludes, excludeCaches = old.excludesCaches } = request;
  checkPatterns(added);
  const earlier = clearExcludes === true ? [] : (old.exclude ?? []);
  const patterns = [...earlier.filter((pattern) => !added.includes(pattern)), ...added];
  return { exclude: patterns.length > 0 ? patterns : undefined, excludesCaches: excludeCaches || undefined };
}

/**
 * Refuses invalid patterns, those that exclude a whole chosen directory, and any exclusion in the backup of a whole
 * cluster.
 * @throws OperatingError EINVAL, E2BIG
 */
export function checkExclusions(settings: BackupSettings): void {
  const exclusions = backupExclusions(settings);
  if (exclusions === undefined) return;
  if (settings.whole !== undefined) {
    refuse(
      'EINVAL',
      'the backup of a whole cluster copies all files',
      'Exclude nothing, or name one partition, such as NAME.0.',
    );
  }
  checkPatterns(exclusions.patterns);
  const matcher = new PathMatcher(exclusions.patterns);
  const hidden = chosenPaths(settings).find((path) => matcher.excludes(stored(path), true));
  if (hidden !== undefined) {
    refuse(
      'EINVAL',
      `the patterns exclude all of ${shown(hidden)}`,
      'Change them, or give the other directories to --path.',
    );
  }
}

function noMatchText({ pattern, is_complete: isComplete }: PatternMatches): string {
  if (!isComplete) return `"${pattern}" matches nothing in the part of the files that was searched.`;
  const sentence = `"${pattern}" matches nothing now.`;
  if (!isAnchored(pattern) || /^!?\*\*\//.test(pattern)) return sentence;
  return `${sentence} A pattern with a slash begins at the root of the pool, unless it begins with **/.`;
}

/** Whether a negation names something below a directory that is excluded. */
function isOverruled(pattern: string, matcher: PathMatcher): boolean {
  if (!pattern.startsWith('!') || !isAnchored(pattern)) return false;
  const names = pattern.normalize().slice(1).split('/').filter(Boolean);
  const firstWild = names.findIndex((name) => /[*?[\\]/.test(name));
  const above = names.slice(0, firstWild < 0 ? names.length - 1 : firstWild);
  return matcher.excludes(stored(above), true);
}

/** Names those of the `added` patterns that probably do not mean what they say. */
export function patternWarnings(
  settings: BackupSettings,
  matches: readonly PatternMatches[],
  added: readonly string[] = [],
): string[] {
  const matcher = new PathMatcher(settings.exclude ?? []);
  const warnings = added
    .filter((pattern) => /^\s/.test(pattern))
    .map((pattern) => `"${pattern}" matches only names that begin with a space.`);
  const excludesAny = chosenPaths(settings).some((path) => matcher.excludes([...stored(path), ANY_NAME], true));
  if (added.length > 0 && excludesAny) {
    warnings.push('the patterns exclude every directory that no "!" names, with all its files. "!*/" names them all.');
  }
  for (const found of matches) {
    const { pattern, count } = found;
    if (!added.includes(pattern)) continue;
    if (count === 0) {
      warnings.push(noMatchText(found));
    } else if (isOverruled(pattern, matcher)) {
      warnings.push(`"${pattern}" has no effect, because a directory above it is excluded. Exclude DIR/* instead.`);
    }
  }
  return warnings;
}
