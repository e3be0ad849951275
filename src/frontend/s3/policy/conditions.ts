/** Compiles the Condition element of a statement, with the rules for missing keys and for keys with several values. */
import { quotePolicyText } from './errors.js';
import { asJsonList, readJsonMembers } from './json.js';
import type { ConditionKey, KeyReference } from './keys.js';
import { valueInMinio } from './minio.js';
import { OPERATORS, parseBoolean } from './operators.js';
import { conditionKeyValue, type Evaluation } from './question.js';
import { LOOKUP_STEPS, parseKeyReference, type StatementScope } from './templates.js';

/** One operator applied to one key. */
export interface PolicyCondition {
  /** The operator as it is written, with its prefix and suffix. */
  readonly operator: string;
  readonly key: ConditionKey;
  readonly values: readonly string[];
  readonly holds: (evaluation: Evaluation) => boolean;
}

type Compile = (reference: KeyReference, values: readonly string[], scope: StatementScope) => PolicyCondition['holds'];

/** Returns undefined for a missing key. An empty list counts as missing. */
function lookUp(
  evaluation: Evaluation,
  reference: KeyReference,
  { isMinio = false }: StatementScope,
): string | readonly string[] | undefined {
  evaluation.stepsLeft -= LOOKUP_STEPS;
  const actual = (isMinio ? valueInMinio : conditionKeyValue)(evaluation, reference);
  return typeof actual === 'object' && actual.length === 0 ? undefined : actual;
}

const compileNull: Compile = (reference, values, scope) => {
  const wanted = new Set(values.map((value) => parseBoolean(value, scope)));
  return (evaluation) => wanted.has(lookUp(evaluation, reference, scope) === undefined);
};

function compilerOf(name: string, isMinio: boolean): Compile | undefined {
  if (name === 'Null') return compileNull;
  const [, prefix, base = '', ifExists] = /^(?:(ForAllValues|ForAnyValue):)?(\w+?)(IfExists)?$/.exec(name) ?? [];
  const operator = OPERATORS.get(base);
  if (operator === undefined) return undefined;
  const { compile, negated } = operator;
  // Without a prefix, an operator needs one value that matches, and its negation needs all values to differ.
  // MinIO negates the result of the prefix too, and compares no number or time that is missing.
  const needsAll = prefix === undefined ? negated : (prefix === 'ForAllValues') !== (isMinio && negated);
  const whenMissing = (needsAll && !(isMinio && /^(Numeric|Date)/.test(base))) || ifExists !== undefined;
  return (reference, values, scope) => {
    const matches = compile(values, scope);
    return (evaluation) => {
      const actual = lookUp(evaluation, reference, scope);
      if (actual === undefined) return whenMissing;
      if (typeof actual === 'string') return matches(actual, evaluation) !== negated;
      const holdsFor = (text: string): boolean => matches(text, evaluation) !== negated;
      return needsAll ? actual.every(holdsFor) : actual.some(holdsFor);
    };
  };
}

function textsOf(value: unknown, { refuse }: StatementScope): string[] {
  return asJsonList(value, refuse).map((item) =>
    typeof item === 'string' || typeof item === 'number' || typeof item === 'boolean'
      ? String(item)
      : refuse('expected a string, a number, a boolean or a list of them'),
  );
}

export function parseConditions(element: unknown, scope: StatementScope): PolicyCondition[] {
  const within = (place: string): StatementScope => ({
    ...scope,
    refuse: (problem) => scope.refuse(`${place}: ${problem}`),
  });
  return [...readJsonMembers(element, scope.refuse)].flatMap(([operator, block]) => {
    const compile =
      compilerOf(operator, scope.isMinio === true) ??
      scope.refuse(`the operator ${quotePolicyText(operator)} is not supported`);
    const keys = readJsonMembers(block, within(operator).refuse);
    if (keys.size === 0) scope.refuse(`${operator} has no condition key`);
    return [...keys].map(([name, value]) => {
      const reference = parseKeyReference(name, scope);
      const inner = within(`${operator} of ${quotePolicyText(name)}`);
      const values = textsOf(value, inner);
      return { operator, key: reference.key, values, holds: compile(reference, values, inner) };
    });
  });
}
