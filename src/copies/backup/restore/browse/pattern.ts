/** Matches the paths of a point against one pattern in the syntax of .gitignore. */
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
    // A single pattern has no use for a comment or a negation.
    this.#rule = text.normalize().replace(/^[#!]/, '\\$&');

    this.#literal = this.#rule.replace(/(?<!\\)[[\]]/g, '\\$&');
    this.isAnchored = text.slice(0, -1).includes('/');
    const names = this.isAnchored && !ignoresCase ? text.split('/').filter((name) => name !== '') : [];
    const firstSpecial = names.findIndex((name) => SPECIAL.test(name) || name === '.' || name === '..');
    this.start = firstSpecial < 0 ? names : names.slice(0, firstSpecial);
  }

  /** @param path text that begins with a slash */
  matches(path: string, isDirectory: boolean): boolean {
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
