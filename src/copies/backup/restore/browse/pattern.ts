/**
 * The patterns of `snapshot find` and `backup find`. A word matches the names that contain it. Any other pattern is one
 * line in the syntax of .gitignore.
 */
import ignore, { type Ignore } from 'ignore';
import { refuse } from '../../../../base/errors.js';
import type { PoolPath } from '../../../../engine/namespace/api/path-store.js';

/** The library remembers the result for each path, so it is replaced after this many. */
const REMEMBERED_MAX = 10_000;
const SPECIAL = /[*?[\\]| $/;

export class PathPattern {
  /** All matches lie at or below this path. */
  readonly start: PoolPath;
  readonly isAnchored: boolean;
  /** The pattern has no wildcard and no slash, so only `matchesName` counts. */
  readonly isWord: boolean;
  readonly #text: string;
  readonly #rule: string;
  /** A name with brackets is found as it is typed. */
  readonly #literal: string;
  #matcher: Ignore | undefined;
  #tested = 0;

  /** @throws OperatingError EINVAL */
  constructor(
    typed: string,
    private readonly ignoresCase: boolean,
  ) {
    const text = typed.replace(/^\.\//, '/');
    if (/^[\s/]*$/.test(text)) refuse('EINVAL', 'the pattern is empty', "Write '*' for all files.");
    this.#text = this.#folded(text);
    this.isWord = !/[*?[\\/]/.test(text);
    // A single pattern has no use for a comment or a negation.
    this.#rule = text.normalize().replace(/^[#!]/, '\\$&');

    this.#literal = this.#rule.replace(/(?<!\\)[[\]]/g, '\\$&');
    this.isAnchored = text.slice(0, -1).includes('/');
    const names = this.isAnchored && !ignoresCase ? text.split('/').filter((name) => name !== '') : [];
    const firstSpecial = names.findIndex((name) => SPECIAL.test(name) || name === '.' || name === '..');
    this.start = firstSpecial < 0 ? names : names.slice(0, firstSpecial);
  }

  /** Returns the pattern of a search. It heeds case only in a path, of which it can then skip all other directories. */
  static forSearch(typed: string, ignoresCase = false): PathPattern {
    const isPath = typed.slice(0, -1).includes('/');
    return new PathPattern(typed, ignoresCase || !isPath);
  }

  #folded(text: string): string {
    return this.ignoresCase ? text.normalize().toLowerCase() : text.normalize();
  }

  /** Returns true if a name contains the pattern as it was typed. */
  matchesName(name: string): boolean {
    return this.#folded(name).includes(this.#text);
  }

  /** @param path text that begins with a slash */
  matches(path: string, isDirectory: boolean): boolean {
    if (this.matchesName(path.slice(path.lastIndexOf('/') + 1))) return true;
    if (this.isWord) return false;
    this.#tested++;
    if (this.#matcher === undefined || this.#tested % REMEMBERED_MAX === 0) {
      this.#matcher = ignore({ ignorecase: this.ignoresCase, allowRelativePaths: true }).add([
        this.#rule,
        this.#literal,
      ]);
    }
    return this.#matcher.ignores(path.slice(1).normalize() + (isDirectory ? '/' : ''));
  }
}
