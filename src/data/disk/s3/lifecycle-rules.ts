/**
 * Reads a bucket's lifecycle rules, in Amazon's form and in that of Google Cloud Storage, and says what each does to
 * objects that have no tags. A part that this file does not know makes its rule unclear, and never harmless (I15).
 */
import type { AnswerElement } from './answers.js';
import { isArchive } from './listed.js';

export interface LifecycleRule {
  /** Names the rule in a message, by its quoted id or its number. */
  readonly label: string;
  /** The rule applies to the keys that begin with one of these. */
  readonly prefixes: readonly string[];
  /** The rule applies only to objects that are larger than this. */
  readonly leastBytes: number;
  readonly expires: boolean;
  readonly archives: boolean;
  readonly expiresNoncurrent: boolean;
  readonly archivesNoncurrent: boolean;
  /** The storage classes to which it moves objects. */
  readonly classes: readonly string[];
  /** The part whose effect is unknown, if there is one. */
  readonly unclear: string | undefined;
}

type Findings = Partial<Omit<LifecycleRule, 'label'>>;

const HARMLESS: Omit<LifecycleRule, 'label'> = {
  prefixes: [''],
  leastBytes: 0,
  expires: false,
  archives: false,
  expiresNoncurrent: false,
  archivesNoncurrent: false,
  classes: [],
  unclear: undefined,
};

/** The elements beside the rules that have no effect. The first is MinIO's. */
const REMARKS = ['ExpiryUpdatedAt', 'TransitionDefaultMinimumObjectSize'];
const FILTERS = ['Prefix', 'Tag', 'ObjectSizeGreaterThan', 'ObjectSizeLessThan'];
const AMAZON_PARTS = [
  'ID',
  'Status',
  'Prefix',
  'Filter',
  'Expiration',
  'Transition',
  'NoncurrentVersionExpiration',
  'NoncurrentVersionTransition',
  'AbortIncompleteMultipartUpload',
];
/** The last is MinIO's, and needs `Days`. */
const EXPIRATION_PARTS = ['Days', 'Date', 'ExpiredObjectDeleteMarker', 'ExpiredObjectAllVersions'];
/** Amazon's and Google's classes whose objects can be read at once. */
const READABLE_CLASSES = [
  'STANDARD',
  'STANDARD_IA',
  'ONEZONE_IA',
  'INTELLIGENT_TIERING',
  'GLACIER_IR',
  'NEARLINE',
  'COLDLINE',
  'ARCHIVE',
];
const GOOGLE_ACTIONS = ['Delete', 'SetStorageClass', 'AbortIncompleteMultipartUpload'];
const GOOGLE_NONCURRENT = ['DaysSinceNoncurrentTime', 'NoncurrentTimeBefore'];
/** The conditions of Google's rules that never match an object without a custom time. */
const GOOGLE_CUSTOM_TIME = ['DaysSinceCustomTime', 'CustomTimeBefore'];
const GOOGLE_CONDITIONS = [
  'Age',
  'CreatedBefore',
  'IsLive',
  'NumberOfNewerVersions',
  'MatchesPrefix',
  ...GOOGLE_NONCURRENT,
];
/** A name from a store is cut to this length. */
const NAME_CHARACTERS_MAX = 64;

const quoted = (name: string): string => JSON.stringify(name.slice(0, NAME_CHARACTERS_MAX));

/** Describes the first child that has none of these names. */
function unknownIn(element: AnswerElement | undefined, known: readonly string[]): string | undefined {
  const child = element?.children.find(({ name }) => !known.includes(name));
  return child && `it has ${quoted(child.name)}`;
}

/** Reads the filter of a rule in Amazon's form, or of an Intelligent-Tiering configuration. */
export function parseRuleScope(rule: AnswerElement): Pick<LifecycleRule, 'prefixes' | 'leastBytes' | 'unclear'> {
  const outer = rule.first('Filter');
  const inner = outer?.first('And');
  const unclear = unknownIn(outer, [...FILTERS, 'And']) ?? unknownIn(inner, FILTERS);
  const parts = [...(outer?.children ?? []), ...(inner?.children ?? [])];
  const named = (name: string): AnswerElement[] => parts.filter((part) => part.name === name);
  // Some stores write empty elements for the parts that are not set.
  if (named('Tag').some((tag) => tag.textOf('Key'))) return { prefixes: [], leastBytes: 0, unclear };
  // Older rules have the prefix outside the filter.
  const given = [...named('Prefix'), ...rule.all('Prefix')].map(({ text }) => text).filter(Boolean);
  const leastBytes = Number(named('ObjectSizeGreaterThan')[0]?.text) || 0;
  return { prefixes: given.length === 0 ? [''] : given, leastBytes, unclear };
}

function expirationOf(expiration: AnswerElement | undefined): Pick<LifecycleRule, 'expires' | 'unclear'> {
  if (expiration === undefined) return { expires: false, unclear: undefined };
  const days = expiration.textOf('Days');
  const expires = Number(days) > 0 || Boolean(expiration.textOf('Date'));
  const isForMarkers = expiration.textOf('ExpiredObjectDeleteMarker') === 'true';
  const oddDays = days && !expires && !isForMarkers ? `it expires after ${quoted(days)} days` : undefined;
  return { expires, unclear: unknownIn(expiration, EXPIRATION_PARTS) ?? oddDays };
}

function amazonRule(rule: AnswerElement): Findings {
  const status = rule.textOf('Status')?.trim();
  if (status === 'Disabled') return { prefixes: [] };
  const scope = parseRuleScope(rule);
  const expiration = expirationOf(rule.first('Expiration'));
  const classesOf = (name: string): string[] => rule.all(name).map((each) => each.textOf('StorageClass') ?? '');
  const classes = classesOf('Transition');
  const noncurrentClasses = classesOf('NoncurrentVersionTransition');
  const oddClass = [...classes, ...noncurrentClasses].find(
    (name) => !isArchive(name) && !READABLE_CLASSES.includes(name),
  );
  const doubts = [
    unknownIn(rule, AMAZON_PARTS),
    status === 'Enabled' ? undefined : 'it has no valid status',
    scope.unclear,
    expiration.unclear,
    oddClass === undefined ? undefined : `it moves objects to the class ${quoted(oddClass)}`,
  ];
  return {
    ...scope,
    expires: expiration.expires,
    archives: classes.some(isArchive),
    expiresNoncurrent: rule.first('NoncurrentVersionExpiration') !== undefined,
    archivesNoncurrent: noncurrentClasses.some(isArchive),
    classes,
    unclear: doubts.find(Boolean),
  };
}

function googlePrefixes(condition: AnswerElement): string[] {
  const entries = condition.all('MatchesPrefix').flatMap((list) => (list.children.length === 0 ? list : list.children));
  return entries.length === 0 ? [''] : entries.map(({ text }) => text.trim());
}

/**
 * Interprets a lifecycle rule in Google's form. Such a rule has no status. All its conditions must hold, and every
 * class of Google's can be read at once.
 */
function googleRule(rule: AnswerElement, action: AnswerElement): Findings {
  const condition = rule.first('Condition');
  if (condition === undefined) return { unclear: 'it has no condition' };
  const has = (name: string): boolean => condition.first(name) !== undefined;
  if (GOOGLE_CUSTOM_TIME.some(has)) return { prefixes: [] };
  const prefixes = googlePrefixes(condition);
  if (action.children.length === 0) return { prefixes, unclear: 'it names no action' };
  const oddPart = unknownIn(rule, ['ID', 'Action', 'Condition']) ?? unknownIn(action, GOOGLE_ACTIONS);
  if (action.first('Delete') === undefined) return { prefixes, unclear: oddPart };
  const isNotLive = condition.textOf('IsLive')?.trim().toLowerCase() === 'false';
  const needsNewer = Number(condition.textOf('NumberOfNewerVersions')) > 0;
  if (isNotLive || needsNewer || GOOGLE_NONCURRENT.some(has)) {
    return { prefixes, expiresNoncurrent: true, unclear: oddPart };
  }
  // A condition on the suffix or the class may or may not spare the objects.
  const unclear = oddPart ?? unknownIn(condition, GOOGLE_CONDITIONS);
  return { prefixes, expires: unclear === undefined, unclear };
}

function findingsOf(element: AnswerElement): Findings {
  if (element.name !== 'Rule') return { unclear: `it is a ${quoted(element.name)}` };
  const action = element.first('Action');
  return action === undefined ? amazonRule(element) : googleRule(element, action);
}

export function parseLifecycleRules(configuration: AnswerElement): LifecycleRule[] {
  const elements = configuration.children.filter(({ name }) => !REMARKS.includes(name));
  return elements.map((element, index) => {
    const id = element.textOf('ID');
    const label = id ? JSON.stringify(id) : `number ${index + 1}`;
    return { ...HARMLESS, ...findingsOf(element), label };
  });
}
