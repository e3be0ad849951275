/** What a transfer leaves out of a tree: the paths that match patterns, and the contents of tagged caches. */
import ignore, { type Ignore } from 'ignore';
import * as v from 'valibot';
import { flag, type Infer, texts } from '../../../base/data/schemas.js';
import { refuse } from '../../../base/errors.js';
import { nameFromStored } from '../../../base/printable.js';
import type { PoolPath } from './path-store.js';

/**
 * What a transfer leaves out. The patterns are the lines of a .gitignore file at the root of the pool, from which `top`
 * leads to the tree.
 */
export const exclusionsSchema = v.object({ top: texts, patterns: texts, caches: flag });
export type BackupExclusions = Infer<typeof exclusionsSchema>;

/**
 * The name of the file that marks a cache directory. It and the signature below come from the Cache Directory Tagging
 * Specification.
 */
export const CACHE_TAG = 'CACHEDIR.TAG';
/** The text with which the tag file of a cache directory begins. */
export const CACHE_SIGNATURE = 'Signature: 8a477f597d28d172789f06886806bc55';

/** A backup's row holds its patterns, and those of its snapshots. */
const PATTERN_CHARACTERS_MAX = 8192;
/** The time of a match grows with the depth of the path to this power. */
const ANY_DEPTHS_MAX = 2;
/** The library remembers each path that it is asked about, so it is replaced after this many characters. */
const REMEMBERED_CHARACTERS_MAX = 2_000_000;

/** Whether a pattern depends on the directories above a name. */
export const isAnchored = (pattern: string): boolean => pattern.trimEnd().slice(0, -1).includes('/');

/**
 * Checks the syntax and the total length of exclusion patterns.
 * @throws OperatingError EINVAL, E2BIG
 */
export function checkPatterns(patterns: readonly string[]): void {
  if (patterns.join('\n').length > PATTERN_CHARACTERS_MAX) {
    refuse('E2BIG', `the patterns have more than ${PATTERN_CHARACTERS_MAX} characters`);
  }
  for (const pattern of patterns) {
    const invalid = (why: string, hint?: string): never => refuse('EINVAL', `the pattern "${pattern}" ${why}`, hint);
    if (/^!?[\s/]*$/.test(pattern)) invalid('is empty');
    if (/[\0\r\n]/.test(pattern)) invalid('has a line break or a NUL');
    if (pattern.startsWith('#')) invalid('is a comment', 'Write \\# for a name that begins with #.');
    if (/(?<!\\)\\$/.test(pattern)) invalid('ends with a backslash', 'Separate directories with /.');
    if (pattern.split('**/').length > ANY_DEPTHS_MAX + 1) invalid(`has **/ more than ${ANY_DEPTHS_MAX} times`);
  }
}

/** Matches paths against patterns. Both Unicode forms of a name match alike. Upper and lower case differ. */
export class PathMatcher {
  readonly #rules: Ignore;
  #matcher: Ignore | undefined;
  #characters = 0;

  constructor(patterns: readonly string[]) {
    this.#rules = ignore({ ignorecase: false }).add(patterns.map((pattern) => pattern.normalize('NFC')));
  }

  /**
   * Whether a path, or a directory above it, is excluded.
   * @param path from the root, with one character for each byte
   */
  excludes(path: PoolPath, isDirectory: boolean): boolean {
    if (path.length === 0) return false;
    const text = nameFromStored(path.join('/')).normalize('NFC');
    if (this.#matcher === undefined || this.#characters > REMEMBERED_CHARACTERS_MAX) {
      this.#matcher = ignore({ ignorecase: false, allowRelativePaths: true }).add(this.#rules);
      this.#characters = 0;
    }
    this.#characters += text.length;
    return this.#matcher.ignores(isDirectory ? `${text}/` : text);
  }
}
