/** Text in a policy that may contain variables, such as `home/${aws:username}/*`. */
import { quotePolicyText, type Refuse } from './errors.js';
import { parseConditionKey, type ConditionKey, type KeyReference } from './keys.js';
import { conditionKeyValue, type Evaluation } from './question.js';
import { matchesWildcards, parseWildcards, type PatternPiece } from './wildcards.js';

interface Variable extends KeyReference {
  readonly fallback: string | undefined;
}

/** A parsed text: literal pieces, wildcards and variables. */
export type Template = readonly (PatternPiece | Variable)[];

/** What the parser of one element needs to know about its statement. */
export interface StatementScope {
  readonly hasVariables: boolean;
  readonly isMinio?: boolean;
  readonly warnings?: Set<string>;
  /** The parser adds each key that the statement uses. */
  readonly usedKeys: Set<ConditionKey>;
  readonly refuse: Refuse;
  /** Resolves the name of a condition key. It replaces the usual condition keys, as in a trust policy. */
  readonly keyOf?: (text: string) => KeyReference;
}

/** Looking a key up costs about as much as this many comparisons of a character. */
export const LOOKUP_STEPS = 32;

export function parseKeyReference(text: string, scope: StatementScope): KeyReference {
  const reference =
    scope.keyOf?.(text) ??
    parseConditionKey(text) ??
    scope.refuse(`the condition key ${quotePolicyText(text)} is not supported`);
  if (scope.isMinio === true && reference.key === 'aws:principaltype') {
    scope.refuse(`${quotePolicyText(text)} has other values here than in MinIO`);
  }
  if (reference.key === 'claim') scope.warnings?.add(`the key ${quotePolicyText(text)} has no value here`);
  scope.usedKeys.add(reference.key);
  return reference;
}

function parseVariable(name: string, fallback: string | undefined, scope: StatementScope): string | Variable {
  if (fallback === undefined && /^[*?$]$/.test(name)) return name;
  const { key, tag } = parseKeyReference(name, scope);
  if (key === 's3:requestobjecttagkeys') {
    scope.refuse(`${quotePolicyText(name)} has several values, so it cannot be a variable`);
  }
  if (scope.isMinio === true && (fallback !== undefined || key.startsWith('s3:'))) {
    scope.refuse(`MinIO does not replace the variable ${quotePolicyText(name)}`);
  }
  return { key, tag, fallback };
}

export function parseTemplate(text: string, syntax: 'wildcards' | 'literal', scope: StatementScope): Template {
  const template: (PatternPiece | Variable)[] = [];
  const variable = /\$\{([^,}]*)(?:, *'([^']*)' *)?\}/y;
  for (let at = 0; ; at = variable.lastIndex) {
    const start = scope.hasVariables ? text.indexOf('${', at) : -1;
    const plain = text.slice(at, start < 0 ? undefined : start);
    if (plain !== '') template.push(...(syntax === 'wildcards' ? parseWildcards(plain) : [plain]));
    if (start < 0) return template;
    variable.lastIndex = start;
    const [, name = '', fallback] =
      variable.exec(text) ??
      scope.refuse(`${quotePolicyText(text)} has a malformed variable; write \${KEY} or \${KEY, 'default'}`);
    template.push(parseVariable(name.trim(), fallback, scope));
  }
}

export function lacksVariables(template: Template): template is readonly PatternPiece[] {
  return template.every((piece) => typeof piece !== 'object');
}

/**
 * Replaces each variable by its value as literal text. Returns undefined if a variable has neither a value nor a
 * default.
 */
export function resolveTemplate(template: Template, evaluation: Evaluation): PatternPiece[] | undefined {
  const pieces: PatternPiece[] = [];
  for (const piece of template) {
    evaluation.stepsLeft -= typeof piece === 'object' ? LOOKUP_STEPS : 2;
    if (evaluation.stepsLeft < 0) return undefined;
    if (typeof piece !== 'object') {
      pieces.push(piece);
      continue;
    }
    const value = conditionKeyValue(evaluation, piece);
    const text = typeof value === 'string' ? value : piece.fallback;
    if (text === undefined) return undefined;
    pieces.push(text);
  }
  return pieces;
}

/** Tests a text of a request against compiled patterns, within the evaluation's budget. */
export type TextTest = (text: string, evaluation: Evaluation) => boolean;

/**
 * Returns a test of whether a text matches a template. A template with a variable that has no value matches nothing.
 */
export function compileTemplate(template: Template): TextTest {
  if (lacksVariables(template)) return (text, evaluation) => matchesWildcards(template, text, evaluation);
  return (text, evaluation) => {
    const pieces = resolveTemplate(template, evaluation);
    return pieces !== undefined && matchesWildcards(pieces, text, evaluation);
  };
}

/** Returns a test that passes if any of the given ones does. */
export function combineTextTests(tests: readonly TextTest[]): TextTest {
  return (text, evaluation) => {
    for (const test of tests) {
      if (evaluation.stepsLeft < 0) break;
      if (test(text, evaluation)) return true;
    }
    return false;
  };
}
