/** Checks a POST form against its signed policy. */
import { Buffer } from 'node:buffer';
import { crashOnBug } from '../../../base/errors.js';
import { withoutByteOrderMark } from '../../../base/values/text.js';
import { S3Error } from '../protocol/errors.js';

/** The sizes that the file may have. */
export interface SizeRange {
  readonly min: number;
  readonly max: number;
}

interface Condition {
  readonly operator: 'eq' | 'starts-with';
  /** In lower case. */
  readonly field: string;
  readonly value: string;
}

/** The fields that need no condition. A checksum can only make an upload fail. */
const FREE_FIELDS = /^(policy|signature|awsaccesskeyid|x-amz-signature|x-ignore-.*|x-amz-checksum-(crc|sha).*)$/s;

const invalid = (reason: string): S3Error =>
  new S3Error('InvalidPolicyDocument', `The policy is not valid: ${reason}.`);
const denied = (reason: string): S3Error => new S3Error('AccessDenied', `Invalid according to Policy: ${reason}`);

function decode(encoded: string): { expiration?: unknown; conditions?: unknown } {
  // A policy may use two escapes that JSON lacks.
  const escapes: Readonly<Record<string, string>> = { '\\$': '$', '\\v': '\\u000b' };
  const text = Buffer.from(encoded, 'base64')
    .toString()
    .replace(/\\./g, (escape) => escapes[escape] ?? escape);
  try {
    return (JSON.parse(withoutByteOrderMark(text)) as object | null) ?? {};
  } catch (error) {
    crashOnBug(error);
    throw invalid('it is not JSON in base64');
  }
}

function sizeOf(value: unknown): number {
  const size = typeof value === 'string' && /^\d+$/.test(value) ? Number(value) : value;
  if (typeof size !== 'number' || !Number.isInteger(size) || size < 0) {
    throw invalid('content-length-range needs two sizes');
  }
  return size;
}

function conditionOn(operator: Condition['operator'], field: string, value: unknown): Condition {
  if (typeof value !== 'string' && typeof value !== 'number') throw invalid(`the value for ${field} is not a string`);
  return { operator, field: field.toLowerCase(), value: String(value) };
}

function parseCondition(entry: unknown): (Condition | SizeRange)[] {
  if (!Array.isArray(entry)) {
    const pairs = typeof entry === 'object' && entry !== null ? Object.entries(entry) : [];
    if (pairs.length === 0) throw invalid('a condition is empty');
    return pairs.map(([field, value]) => conditionOn('eq', field, value));
  }
  const [name, first, second] = entry as unknown[];
  if (entry.length !== 3 || typeof name !== 'string') throw invalid('a condition needs an operator and two arguments');
  const operator = name.toLowerCase();
  if (operator === 'content-length-range') return [{ min: sizeOf(first), max: sizeOf(second) }];
  if (operator !== 'eq' && operator !== 'starts-with') throw invalid(`the operator "${name}" is unknown`);
  if (typeof first !== 'string' || !first.startsWith('$')) throw invalid('the name of a field must begin with "$"');
  return [conditionOn(operator, first.slice(1), second)];
}

function holds({ operator, field, value }: Condition, actual: string): boolean {
  if (operator === 'eq') return actual === value;
  // A browser uses the last type of a list, so each one must match.
  return (field === 'content-type' ? actual.split(',').map((type) => type.trim()) : [actual]).every((each) =>
    each.startsWith(value),
  );
}

/**
 * Checks the fields of a form against its policy, and returns the sizes that the policy allows the file.
 * @param fields with names in lower case; they include `policy` and `bucket`
 * @throws S3Error InvalidPolicyDocument, AccessDenied
 */
export function checkPolicy(fields: ReadonlyMap<string, string>, nowSeconds: number): SizeRange {
  const { expiration, conditions } = decode(fields.get('policy') ?? '');
  const endMs =
    typeof expiration === 'string' && /^\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)$/.test(expiration)
      ? Date.parse(expiration)
      : NaN;
  if (Number.isNaN(endMs)) throw invalid('it needs an "expiration" such as 2030-01-01T00:00:00Z');
  if (!Array.isArray(conditions)) throw invalid('it needs a list of "conditions"');
  const parsed = conditions.flatMap(parseCondition);
  if (endMs <= nowSeconds * 1000) throw denied('Policy expired.');
  let min = 0;
  let max = Infinity;
  const covered = new Set<string>();
  for (const condition of parsed) {
    if ('min' in condition) {
      min = Math.max(min, condition.min);
      max = Math.min(max, condition.max);
      continue;
    }
    const { operator, field, value } = condition;
    if (!holds(condition, fields.get(field) ?? '')) {
      throw denied(`Policy Condition failed: ${JSON.stringify([operator, `$${field}`, value])}`);
    }
    covered.add(field);
  }
  const extra = [...fields.keys()].filter((field) => !covered.has(field) && !FREE_FIELDS.test(field));
  if (extra.length > 0) throw denied(`Extra input fields: ${extra.join(', ')}`);
  return { min, max };
}
