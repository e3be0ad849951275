/**
 * The condition operators. Each compiles a policy's values into a test of whether one value of a request matches any of
 * them.
 */
import { Buffer } from 'node:buffer';
import { quotePolicyText } from './errors.js';
import type { Evaluation } from './question.js';
import { isWithin, parseNetwork, parseNumber, parseTime } from './scalars.js';
import {
  combineTextTests,
  lacksVariables,
  compileTemplate,
  parseTemplate,
  resolveTemplate,
  type StatementScope,
  type Template,
  type TextTest,
} from './templates.js';

type Compile = (values: readonly string[], scope: StatementScope) => TextTest;

interface Operator {
  readonly compile: Compile;
  /** A negated operator holds for a value that the compiled test rejects. */
  readonly negated: boolean;
}

/** Parsing a scalar costs about as much as this many comparisons of a character. */
const PARSE_STEPS = 256;
/** The same for comparing two scalars. */
const COMPARE_STEPS = 4;
const ARN_FIELDS = 6;

function strings(syntax: 'wildcards' | 'literal'): Compile {
  return (values, scope) =>
    combineTextTests(values.map((value) => compileTemplate(parseTemplate(value, syntax, scope))));
}

function lowerCase(pieces: readonly string[], evaluation: Evaluation): string | undefined {
  for (const piece of pieces) evaluation.stepsLeft -= COMPARE_STEPS * (piece.length + 1);
  return evaluation.stepsLeft < 0 ? undefined : pieces.join('').toLowerCase();
}

const stringsIgnoringCase: Compile = (values, scope) => {
  const templates = values.map((value) => parseTemplate(value, 'literal', scope));
  const fixed = new Set(templates.filter(lacksVariables).map((pieces) => pieces.join('').toLowerCase()));
  const varying = templates.filter((template) => !lacksVariables(template));
  return (text, evaluation) => {
    const wanted = lowerCase([text], evaluation);
    if (wanted === undefined) return false;
    const isWanted = (template: Template): boolean => {
      const pieces = resolveTemplate(template, evaluation);
      return pieces !== undefined && lowerCase(pieces.map(String), evaluation) === wanted;
    };
    return fixed.has(wanted) || varying.some(isWanted);
  };
};

export function parseBoolean(text: string, scope: StatementScope): boolean {
  if (!/^(true|false)$/i.test(text)) scope.refuse(`${quotePolicyText(text)} is neither true nor false`);
  return text.toLowerCase() === 'true';
}

const booleans: Compile = (values, scope) => {
  for (const value of values) {
    if (lacksVariables(parseTemplate(value, 'literal', scope))) parseBoolean(value, scope);
  }
  return stringsIgnoringCase(values, scope);
};

function scalars<T>(
  kind: string,
  parse: (text: string) => T | undefined,
  holds: (actual: T, given: T) => boolean,
): Compile {
  return (values, scope) => {
    const parsed = values.map((value) => parse(value) ?? scope.refuse(`${quotePolicyText(value)} is not ${kind}`));
    return (text, evaluation) => {
      evaluation.stepsLeft -= PARSE_STEPS + COMPARE_STEPS * parsed.length;
      const actual = evaluation.stepsLeft < 0 ? undefined : parse(text);
      return actual !== undefined && parsed.some((given) => holds(actual, given));
    };
  };
}

/** Both sides are in base64, which has one padded spelling for any bytes. */
const binaries: Compile = (values, scope) => {
  for (const value of values) {
    if (Buffer.from(value, 'base64').toString('base64') !== value) {
      scope.refuse(`${quotePolicyText(value)} is not base64`);
    }
  }
  return strings('literal')(values, scope);
};

/** Splits at the first five colons outside variables. */
function fieldsOfArn(template: Template): Template[] {
  const fields: Template[] = [];
  let field: Template[number][] = [];
  for (let piece of template) {
    while (typeof piece === 'string' && piece.includes(':') && fields.length < ARN_FIELDS - 1) {
      const colon = piece.indexOf(':');
      fields.push([...field, piece.slice(0, colon)]);
      field = [];
      piece = piece.slice(colon + 1);
    }
    field.push(piece);
  }
  return [...fields, field];
}

/** Each field of an ARN is matched by itself, so a star does not reach into the next one. */
function arnMatcher(value: string, scope: StatementScope): TextTest {
  const template = parseTemplate(value, 'wildcards', scope);
  if (value === '*' || (template.length === 1 && !lacksVariables(template))) return compileTemplate(template);
  const fields = fieldsOfArn(template).map(compileTemplate);
  if (fields.length < ARN_FIELDS || !value.startsWith('arn:')) {
    scope.refuse(`${quotePolicyText(value)} is not an ARN with six fields`);
  }
  return (text, evaluation) => {
    let start = 0;
    return fields.every((matches, i) => {
      const end = i === ARN_FIELDS - 1 ? text.length : text.indexOf(':', start);
      evaluation.stepsLeft -= COMPARE_STEPS + (end < 0 ? text.length : end) - start;
      const field = text.slice(start, end);
      start = end + 1;
      return end >= 0 && matches(field, evaluation);
    });
  };
}

const arns: Compile = (values, scope) => combineTextTests(values.map((value) => arnMatcher(value, scope)));

function pair(name: string, negation: string, compile: Compile): [string, Operator][] {
  return [
    [name, { compile, negated: false }],
    [negation, { compile, negated: true }],
  ];
}

function ordered(family: string, kind: string, parse: (text: string) => number | undefined): [string, Operator][] {
  const by = (holds: (actual: number, given: number) => boolean): Compile => scalars(kind, parse, holds);
  const equals = by((a, b) => a === b);
  return [
    ...pair(`${family}Equals`, `${family}NotEquals`, equals),
    [`${family}LessThan`, { compile: by((a, b) => a < b), negated: false }],
    [`${family}LessThanEquals`, { compile: by((a, b) => a <= b), negated: false }],
    [`${family}GreaterThan`, { compile: by((a, b) => a > b), negated: false }],
    [`${family}GreaterThanEquals`, { compile: by((a, b) => a >= b), negated: false }],
  ];
}

/** The condition operators by their names. Null is not among them, since it tests no value. */
export const OPERATORS: ReadonlyMap<string, Operator> = new Map([
  ...pair('StringEquals', 'StringNotEquals', strings('literal')),
  ...pair('StringEqualsIgnoreCase', 'StringNotEqualsIgnoreCase', stringsIgnoringCase),
  ...pair('StringLike', 'StringNotLike', strings('wildcards')),
  ...ordered('Numeric', 'a number', parseNumber),
  ...ordered('Date', 'a time in ISO 8601 or in epoch seconds', parseTime),
  ['Bool', { compile: booleans, negated: false }],
  ['BinaryEquals', { compile: binaries, negated: false }],
  ...pair('IpAddress', 'NotIpAddress', scalars('an IP address or a CIDR range', parseNetwork, isWithin)),
  // On AWS too, ArnEquals accepts wildcards.
  ...pair('ArnEquals', 'ArnNotEquals', arns),
  ...pair('ArnLike', 'ArnNotLike', arns),
]);
