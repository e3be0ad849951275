/** Matches text against patterns with `*` and `?`, within a budget of steps. */
import type { EvaluationBudget } from './question.js';

/** Matches any text, including none. */
export const STAR = 0;
/** Matches one code point. */
export const ANY_CHARACTER = 1;

/**
 * One element of a parsed pattern: a wildcard or a string. A string in a pattern is literal text, even if it contains
 * `*` or `?`.
 */
export type PatternPiece = string | typeof STAR | typeof ANY_CHARACTER;

export function parseWildcards(text: string): PatternPiece[] {
  return (text.match(/\*+|\?|[^*?]+/g) ?? []).map((piece) => {
    if (piece.startsWith('*')) return STAR;
    return piece === '?' ? ANY_CHARACTER : piece;
  });
}

function nextCharacter(text: string, at: number): number {
  return at + ((text.codePointAt(at) ?? 0) > 0xffff ? 2 : 1);
}

/**
 * Whether a whole text matches a pattern. After a mismatch only the latest star takes one more character, since it can
 * also take whatever an earlier star could. The work is therefore at most the product of the two lengths.
 */
export function matchesWildcards(pattern: readonly PatternPiece[], text: string, budget: EvaluationBudget): boolean {
  let steps = budget.stepsLeft;
  let index = 0;
  let at = 0;
  let afterStar = -1;
  let starEnd = 0;
  let matched = false;
  while (!matched) {
    steps--;
    if (steps < 0) break;
    const piece = index < pattern.length ? pattern[index++] : undefined;
    if (typeof piece === 'string') {
      const limit = Math.min(piece.length, text.length - at);
      let same = 0;
      while (same < limit && piece.charCodeAt(same) === text.charCodeAt(at + same)) same++;
      steps -= same + 1;
      at += same;
      if (same === piece.length) continue;
    } else if (piece === STAR) {
      afterStar = index;
      starEnd = at;
      matched = index === pattern.length;
      continue;
    } else if (piece === undefined) {
      matched = at === text.length;
    } else if (at < text.length) {
      at = nextCharacter(text, at);
      continue;
    }
    if (afterStar < 0 || starEnd >= text.length) break;
    starEnd = nextCharacter(text, starEnd);
    at = starEnd;
    index = afterStar;
  }
  budget.stepsLeft = steps;
  return matched;
}

/** Matches without a budget, for text that is known to be short. */
export function matchesShortText(pattern: readonly PatternPiece[], text: string): boolean {
  return matchesWildcards(pattern, text, { stepsLeft: 2 ** 30 - 1 });
}
