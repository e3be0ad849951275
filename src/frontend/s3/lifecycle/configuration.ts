/**
 * Validates a bucket's lifecycle configuration. It has the form of the AWS CLI's JSON, and is stored as such in the
 * bucket's settings.
 */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { describeIssue } from '../../../base/data/schemas.js';
import type { Infer } from '../../../base/data/schemas.js';
import { crashOnBug } from '../../../base/errors.js';
import { DAY_MS, KEY_BYTES_MAX } from '../../../base/limits.js';
import { withoutByteOrderMark } from '../../../base/values/text.js';
import type { Bucket } from '../../../engine/namespace/api/object-store.js';
import { storedLifecycleJson } from '../../../engine/namespace/api/lifecycle.js';
import { S3Error } from '../protocol/errors.js';
import { OBJECT_TAGS_MAX } from '../protocol/limits.js';
import { parseTimestamp } from '../protocol/timestamp.js';
import { KEPT_VERSIONS_MAX, RULE_ID_CHARS_MAX, RULES_MAX } from './limits.js';

/** The most days that a rule may name: a thousand years. An expiry date must fit into a header. */
const DAYS_MAX = 365_000;

const text = v.pipe(
  v.string(),
  v.check((each) => !/\p{Surrogate}/u.test(each), 'Expected valid Unicode'),
);
const number = v.optional(v.pipe(v.number(), v.safeInteger()));
const tag = v.strictObject({ Key: text, Value: text });
const conditions = { Prefix: v.optional(text), ObjectSizeGreaterThan: number, ObjectSizeLessThan: number };
const moment = { Days: number, Date: v.optional(text) };
const noncurrent = { NoncurrentDays: number, NewerNoncurrentVersions: number };
export const ruleSchema = v.strictObject({
  ID: v.optional(text, ''),
  Status: v.picklist(['Enabled', 'Disabled']),
  /** The obsolete form of a filter. */
  Prefix: v.optional(text),
  Filter: v.optional(
    v.strictObject({
      ...conditions,
      Tag: v.optional(tag),
      And: v.optional(v.strictObject({ ...conditions, Tags: v.optional(v.array(tag)) })),
    }),
  ),
  Expiration: v.optional(v.strictObject({ ...moment, ExpiredObjectDeleteMarker: v.optional(v.boolean()) })),
  Transitions: v.optional(v.array(v.strictObject({ ...moment, StorageClass: text }))),
  NoncurrentVersionExpiration: v.optional(v.strictObject(noncurrent)),
  NoncurrentVersionTransitions: v.optional(v.array(v.strictObject({ ...noncurrent, StorageClass: text }))),
  AbortIncompleteMultipartUpload: v.optional(v.strictObject({ DaysAfterInitiation: number })),
});
/** The values of the setting that says whether small objects change their storage class. */
export const MINIMUM_SIZES = ['varies_by_storage_class', 'all_storage_classes_128K'] as const;
const configuration = v.strictObject({
  TransitionDefaultMinimumObjectSize: v.optional(v.picklist(MINIMUM_SIZES)),
  Rules: v.array(ruleSchema),
});

/** A bucket's lifecycle configuration. */
export type Configuration = v.InferOutput<typeof configuration>;
export type Rule = Infer<typeof ruleSchema>;
/** When a rule acts: at an age in days, or on a date. */
export type Moment = Pick<NonNullable<Rule['Expiration']>, 'Days' | 'Date'>;
/** When a rule acts on versions that are no longer current. */
export type Noncurrent = NonNullable<Rule['NoncurrentVersionExpiration']>;

/** What a rule selects, however it was spelt. The bounds are exclusive. */
export interface Filter {
  readonly prefix: string;
  readonly tags: readonly { readonly Key: string; readonly Value: string }[];
  readonly above: number | undefined;
  readonly below: number | undefined;
}

export function ruleFilter({ Prefix, Filter = {} }: Rule): Filter {
  const {
    Prefix: prefix = Prefix ?? '',
    ObjectSizeGreaterThan: above,
    ObjectSizeLessThan: below,
  } = Filter.And ?? Filter;
  return { prefix, tags: Filter.And?.Tags ?? (Filter.Tag === undefined ? [] : [Filter.Tag]), above, below };
}

/**
 * Whether a filter tests nothing but the prefix. Delete markers and uploads have neither tags nor a size, so only a
 * filter by prefix alone selects them.
 */
export const isPrefixOnly = ({ tags, above, below }: Filter): boolean =>
  tags.length === 0 && (above ?? below) === undefined;

/** Parses the date of a rule into milliseconds since 1970. A date without a time means midnight in UTC. */
export const dateMs = (date: string): number | undefined =>
  parseTimestamp(date.includes('T') ? date : `${date}T00:00:00Z`);

const countOf = (...values: unknown[]): number => values.filter((value) => value !== undefined).length;

function* rangeFaults(name: string, value: number | undefined, min: number, max: number): Generator<string> {
  if (value === undefined || value < min || value > max) yield `${name} must be a number from ${min} to ${max}`;
}

function* momentFaults(name: string, { Days, Date }: Moment, daysMin: number): Generator<string> {
  if (countOf(Days, Date) !== 1) yield `${name} needs either Days or Date`;
  if (Date === undefined) {
    yield* rangeFaults(`Days of ${name}`, Days, daysMin, DAYS_MAX);
  } else if ((dateMs(Date) ?? NaN) % DAY_MS !== 0) {
    yield `Date of ${name} must be a midnight in UTC, such as 2030-01-31T00:00:00Z`;
  }
}

function* noncurrentFaults(
  { NoncurrentDays, NewerNoncurrentVersions: kept }: Noncurrent,
  daysMin: number,
): Generator<string> {
  if (NoncurrentDays !== undefined || kept === undefined) {
    yield* rangeFaults('NoncurrentDays', NoncurrentDays, daysMin, DAYS_MAX);
  }
  if (kept !== undefined) yield* rangeFaults('NewerNoncurrentVersions', kept, 1, KEPT_VERSIONS_MAX);
}

function* filterFaults(each: Rule): Generator<string> {
  const { prefix, tags, above = -1, below = Infinity } = ruleFilter(each);
  const { Prefix, Tag, And, ObjectSizeGreaterThan, ObjectSizeLessThan } = each.Filter ?? {};
  if (countOf(each.Prefix, each.Filter) > 1) yield 'a rule has either Prefix or Filter';
  if (countOf(Prefix || undefined, Tag, And, ObjectSizeGreaterThan, ObjectSizeLessThan) > 1) {
    yield 'several conditions must be inside And';
  }
  if (Buffer.byteLength(prefix) > KEY_BYTES_MAX) yield `a prefix has at most ${KEY_BYTES_MAX} bytes`;
  if (tags.length > OBJECT_TAGS_MAX || new Set(tags.map(({ Key }) => Key)).size < tags.length) {
    yield `a filter has at most ${OBJECT_TAGS_MAX} tags, whose keys must differ`;
  }
  if (above < -1 || below <= above + 1) yield 'no size lies within the bounds of the filter';
}

function* ruleFaults(each: Rule): Generator<string> {
  const { Expiration: expiry, NoncurrentVersionExpiration: oldExpiry, AbortIncompleteMultipartUpload: abort } = each;
  const { Transitions: moves = [], NoncurrentVersionTransitions: oldMoves = [] } = each;
  if (each.ID.length > RULE_ID_CHARS_MAX) yield `an ID has at most ${RULE_ID_CHARS_MAX} characters`;
  yield* filterFaults(each);
  if (countOf(expiry, oldExpiry, abort) + moves.length + oldMoves.length === 0) yield 'a rule needs an action';
  const { Days, Date, ExpiredObjectDeleteMarker: markers } = expiry ?? {};
  if (markers === true && countOf(Days, Date) > 0) {
    yield 'ExpiredObjectDeleteMarker cannot be combined with Days or Date';
  }
  if (expiry !== undefined && (markers === undefined || countOf(Days, Date) > 0)) {
    yield* momentFaults('Expiration', expiry, 1);
  }
  if (oldExpiry !== undefined) yield* noncurrentFaults(oldExpiry, 1);
  if (abort !== undefined) yield* rangeFaults('DaysAfterInitiation', abort.DaysAfterInitiation, 1, DAYS_MAX);
  if ((abort !== undefined || markers === true) && !isPrefixOnly(ruleFilter(each))) {
    yield 'uploads and delete markers cannot be selected by tag or size';
  }
  for (const move of moves) yield* momentFaults('a transition', move, 0);
  for (const move of oldMoves) yield* noncurrentFaults(move, 0);
}

/** Gives each rule an ID, and each date and class its usual spelling. */
function normalise(rules: Configuration['Rules']): void {
  const ids = new Set(rules.map(({ ID }) => ID));
  let number = 0;
  for (const each of rules) {
    while (each.ID === '') {
      number++;
      if (!ids.has(`rule-${number}`)) each.ID = `rule-${number}`;
    }
    for (const dated of [each.Expiration, ...(each.Transitions ?? [])]) {
      if (dated?.Date !== undefined) dated.Date = new Date(dateMs(dated.Date) ?? 0).toISOString();
    }
    for (const move of [...(each.Transitions ?? []), ...(each.NoncurrentVersionTransitions ?? [])]) {
      move.StorageClass = move.StorageClass.toUpperCase();
    }
  }
}

/**
 * Validates a lifecycle configuration, and returns it.
 * @param classes the storage classes that a transition may name; any, if omitted
 * @throws S3Error MalformedXML for a wrong structure, InvalidArgument or InvalidStorageClass for a wrong value
 */
export function validConfiguration(given: unknown, classes?: readonly string[]): Configuration {
  const parsed = v.safeParse(configuration, given);
  if (!parsed.success) {
    const [issue] = parsed.issues;
    const reason = `${v.getDotPath(issue) ?? 'the document'}: ${describeIssue(issue)}`.slice(0, 300);
    throw new S3Error('MalformedXML', `The lifecycle configuration is not valid at ${reason}.`);
  }
  const { Rules: rules } = parsed.output;
  if (rules.length === 0 || rules.length > RULES_MAX) {
    throw new S3Error('InvalidArgument', `A bucket can have 1 to ${RULES_MAX} rules.`);
  }
  const ids = new Set<string>();
  for (const [at, each] of rules.entries()) {
    const [fault = ids.has(each.ID) ? 'another rule has the same ID' : undefined] = ruleFaults(each);
    if (fault !== undefined) throw new S3Error('InvalidArgument', `Lifecycle rule ${at + 1} is not valid: ${fault}.`);
    if (each.ID !== '') ids.add(each.ID);
  }
  normalise(rules);
  for (const each of rules) {
    for (const { StorageClass: name } of [...(each.Transitions ?? []), ...(each.NoncurrentVersionTransitions ?? [])]) {
      if (classes !== undefined && !classes.includes(name)) {
        throw new S3Error(
          'InvalidStorageClass',
          `The pool has no storage class "${name.slice(0, 64)}". It has ${classes.join(', ')}.`,
        );
      }
    }
  }
  return parsed.output;
}

/** Works like `validConfiguration` on JSON. */
export function parseConfiguration(json: string, classes?: readonly string[]): Configuration {
  let given: unknown;
  try {
    given = JSON.parse(withoutByteOrderMark(json));
  } catch (error) {
    crashOnBug(error);
    throw new S3Error('MalformedXML', 'The lifecycle configuration is not valid JSON.');
  }
  return validConfiguration(given, classes);
}

/** A change of a bucket's settings replaces their map. */
const parsedOf = new WeakMap<Bucket['settings'], Configuration>();

/**
 * Returns a bucket's parsed lifecycle configuration, if it has one.
 * @throws S3Error if the stored configuration is damaged
 */
export function readLifecycleConfiguration({ settings }: Bucket): Configuration | undefined {
  const json = storedLifecycleJson(settings);
  if (json !== undefined && !parsedOf.has(settings)) parsedOf.set(settings, parseConfiguration(json));
  return parsedOf.get(settings);
}
