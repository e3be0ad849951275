/**
 * Parses a policy and compiles it for `evaluate`. Whatever the evaluator would not understand is refused here, by name.
 */
import { Buffer } from 'node:buffer';
import { printable } from '../../../base/printable.js';
import { actionNamed, ACTIONS, FOREIGN_ACTIONS, MINIO_ACTIONS, OTHER_SERVICE, type PolicyAction } from './actions.js';
import { ACCOUNT, resourceArn, roleArn } from './arns.js';
import { parseConditions, type PolicyCondition } from './conditions.js';
import { PolicyError, quotePolicyText, type Refuse } from './errors.js';
import { asJsonList, readJsonMembers, parseJson, readJsonStrings } from './json.js';
import { REPLACING_ACTIONS, seesExistingTags, type ConditionKey } from './keys.js';
import { POLICY_BYTES_MAX } from './limits.js';
import { actionsInMinio, DIALECT } from './minio.js';
import { parseMinioPrincipals, parsePrincipals, type Principals } from './principals.js';
import {
  type StatementScope,
  type TextTest,
  combineTextTests,
  compileTemplate,
  parseTemplate,
  type Template,
} from './templates.js';
import { matchesShortText, parseWildcards, ANY_CHARACTER, STAR } from './wildcards.js';

/** The longest session policy, as on AWS. It travels in the session token of every request. */
export const SESSION_POLICY_CHARS_MAX = 2048;
/** The different action patterns with wildcards in one policy. The parser compares each with every known action. */
export const ACTION_PATTERNS_MAX = 128;
const ARN = /^arn:([^:]*):([^:]*):([^:]*):([^:]*):(.+)$/s;

export { PolicyError };

/** What a policy is attached to, which decides the elements that it may have. */
export type PolicyUse =
  { readonly kind: 'identity' } | { readonly kind: 'session' } | { readonly kind: 'bucket'; readonly bucket: string };

export interface PolicyStatement {
  readonly effect: 'Allow' | 'Deny';
  readonly sid: string | undefined;
  /** The statement's position in the policy, from 1. */
  readonly number: number;
  /** Only a bucket policy has principals. */
  readonly principals: Principals | undefined;
  readonly notPrincipal: boolean;
  /** The actions to which it applies, with wildcards and NotAction expanded. */
  readonly actions: ReadonlySet<PolicyAction>;
  readonly listsResource: TextTest;
  readonly notResource: boolean;
  readonly conditions: readonly PolicyCondition[];
  readonly usesClaims: boolean;
}

export interface Policy {
  readonly statements: readonly PolicyStatement[];
  /** See minio.ts. */
  readonly isMinio: boolean;
  /** Each names a part of the document that has no effect here. */
  readonly warnings: readonly string[];
}

/** The state of the parser for one policy. */
interface Parsing {
  readonly bucket: string | undefined;
  readonly hasVariables: boolean;
  readonly isMinio: boolean;
  readonly warnings: Set<string>;
  /** The actions of each pattern with wildcards that has occurred. */
  readonly expansions: Map<string, readonly PolicyAction[]>;
}

/** An element that has a Not form. */
interface Element {
  readonly value: unknown;
  readonly negated: boolean;
  readonly refuse: Refuse;
}

const ELEMENTS = [
  'Sid',
  'Effect',
  'Principal',
  'NotPrincipal',
  'Action',
  'NotAction',
  'Resource',
  'NotResource',
  'Condition',
];
const LOWER_CASE_ACTIONS = ACTIONS.map((action) => ({ action, name: action.toLowerCase() }));
const LOWER_CASE_FOREIGN = [...FOREIGN_ACTIONS, ...MINIO_ACTIONS].map((name) => name.toLowerCase());

function refuser(place: string): Refuse {
  return (problem) => {
    throw new PolicyError(`${place}: ${problem}`);
  };
}

function expandAction(
  text: string,
  { bucket, expansions, isMinio, warnings }: Parsing,
  refuse: Refuse,
): readonly PolicyAction[] {
  if (text === '*') return ACTIONS;
  const lower = text.toLowerCase();
  const ignore = (): PolicyAction[] => {
    warnings.add(`the action ${quotePolicyText(text)} has no effect here`);
    return [];
  };
  if (bucket !== undefined && !lower.startsWith('s3:')) refuse(`${quotePolicyText(text)} is not an action of S3`);
  const known = actionNamed(lower);
  if (known !== undefined) return [known];
  if (OTHER_SERVICE.test(lower)) return ignore();
  // MinIO has checked the actions of its policies, and a later release of it may have more.
  if (!/[*?]/.test(lower)) {
    return isMinio || LOWER_CASE_FOREIGN.includes(lower)
      ? ignore()
      : refuse(`${quotePolicyText(text)} is not a known action`);
  }
  const earlier = expansions.get(lower);
  if (earlier !== undefined) return earlier;
  if (expansions.size === ACTION_PATTERNS_MAX) {
    refuse(`a policy may have at most ${ACTION_PATTERNS_MAX} different actions with wildcards`);
  }
  const pattern = parseWildcards(lower);
  const actions = LOWER_CASE_ACTIONS.filter(({ name }) => matchesShortText(pattern, name)).map(({ action }) => action);
  if (actions.length === 0 && !isMinio && !LOWER_CASE_FOREIGN.some((name) => matchesShortText(pattern, name))) {
    refuse(`${quotePolicyText(text)} matches no known action`);
  }
  expansions.set(lower, actions);
  return actions.length === 0 ? ignore() : actions;
}

function parseActions(
  { value, negated, refuse }: Element,
  effect: PolicyStatement['effect'],
  parsing: Parsing,
): Set<PolicyAction> {
  // Here s3:PutBucketCORS also deletes the rules, so a Deny of MinIO's action for that must stop it.
  const spelled = (text: string): string =>
    effect === 'Deny' && !negated && /^s3:DeleteBucketCors$/i.test(text) ? 's3:PutBucketCORS' : text;
  const listed = new Set(
    [...new Set(readJsonStrings(value, refuse))].flatMap((text) => expandAction(spelled(text), parsing, refuse)),
  );
  const named = negated ? new Set(ACTIONS.filter((action) => !listed.has(action))) : listed;
  return parsing.isMinio ? actionsInMinio(named, effect) : named;
}

/** A statement for another service has that service's resources and conditions, or none at all. */
function isForOtherService({ value, negated, refuse }: Element, { isMinio }: Parsing): boolean {
  return (
    !negated &&
    readJsonStrings(value, refuse).every((text) => OTHER_SERVICE.test(text) || (isMinio && text.startsWith('sts:')))
  );
}

/** A Deny on a tag that is never seen would only seem to protect the object. */
function checkExistingTags({ value, negated, refuse }: Element, actions: ReadonlySet<PolicyAction>): void {
  const named = negated ? [] : readJsonStrings(value, refuse).map(actionNamed);
  const blind = REPLACING_ACTIONS.find((action) => named.includes(action));
  if (blind !== undefined) refuse(`s3:ExistingObjectTag has no value for ${blind}`);
  if (![...actions].some(seesExistingTags)) refuse('s3:ExistingObjectTag has no value for any of these actions');
}

function parseSid(sid: unknown, refuse: Refuse): string | undefined {
  if (sid === undefined || sid === '') return undefined;
  return typeof sid === 'string' && printable(sid) === sid ? sid : refuse('expected a string of printable characters');
}

function parseStatement(json: unknown, number: number, parsing: Parsing): PolicyStatement {
  const members = readJsonMembers(json, refuser(`statement ${number}`));
  const sid = parseSid(members.get('Sid'), refuser(`statement ${number}, Sid`));
  const place = sid === undefined ? `statement ${number}` : `statement ${number} (${quotePolicyText(sid)})`;
  const refuse: Refuse = refuser(place);
  readJsonMembers(json, refuse, ELEMENTS);
  const element = (name: string): Element => {
    const negated = members.has(`Not${name}`);
    if (members.has(name) === negated) {
      refuse(negated ? `${name} and Not${name} exclude each other` : `${name} is missing`);
    }
    const written = negated ? `Not${name}` : name;
    return { value: members.get(written), negated, refuse: refuser(`${place}, ${written}`) };
  };
  const usedKeys = new Set<ConditionKey>();
  const scope = (refuse: Refuse): StatementScope => ({ ...parsing, usedKeys, refuse });

  const effect = members.get('Effect');
  if (effect !== 'Allow' && effect !== 'Deny') refuse('Effect must be "Allow" or "Deny"');

  const principal = parsing.bucket === undefined ? undefined : element('Principal');
  const misplaced =
    principal === undefined ? ['Principal', 'NotPrincipal'].find((name) => members.has(name)) : undefined;
  if (misplaced !== undefined) refuse(`only a bucket policy may have ${misplaced}`);
  if (principal?.negated === true && effect === 'Allow') refuse('NotPrincipal needs the Effect "Deny"');
  const principals =
    principal && (parsing.isMinio ? parseMinioPrincipals : parsePrincipals)(principal.value, principal.refuse);
  if (parsing.isMinio && principals?.everyone === false) {
    parsing.warnings.add(`${place} has no effect, as in MinIO, because it names users`);
  }
  const head = { effect, sid, number, principals, notPrincipal: principal?.negated === true } as const;

  const action = element('Action');
  const actions = parseActions(action, effect, parsing);
  if (isForOtherService(action, parsing)) {
    return { ...head, actions, listsResource: () => false, notResource: false, conditions: [], usesClaims: false };
  }
  const resource = element('Resource');
  const listsResource = parseResources(resource.value, parsing.bucket, scope(resource.refuse));
  const conditions = members.has('Condition')
    ? parseConditions(members.get('Condition'), scope(refuser(`${place}, Condition`)))
    : [];
  if (usedKeys.has('s3:existingobjecttag') && !parsing.isMinio) checkExistingTags(action, actions);

  return {
    ...head,
    actions,
    listsResource,
    notResource: resource.negated,
    conditions,
    usesClaims: usedKeys.has('claim'),
  };
}

/** Parses and compiles the JSON of a policy. @throws PolicyError, whose message names the statement and the element */
export function parsePolicy(text: string, use: PolicyUse): Policy {
  if (use.kind === 'session' && text.length > SESSION_POLICY_CHARS_MAX) {
    throw new PolicyError(`a session policy may have at most ${SESSION_POLICY_CHARS_MAX} characters`);
  }
  if (text.length > POLICY_BYTES_MAX || Buffer.byteLength(text) > POLICY_BYTES_MAX) {
    throw new PolicyError(`a policy may have at most ${POLICY_BYTES_MAX} bytes`);
  }
  const refuse: Refuse = refuser('the policy');
  // MinIO exports Id as ID.
  const members = readJsonMembers(parseJson(text), refuse, ['Version', 'Id', 'ID', 'Dialect', 'Statement']);
  const isMinio = members.has('Dialect');
  if (isMinio && members.get('Dialect') !== DIALECT) refuse(`Dialect must be "${DIALECT}"`);
  const version = members.get('Version');
  if (version !== undefined && version !== '2012-10-17' && version !== '2008-10-17') {
    refuse('Version must be "2012-10-17" or "2008-10-17"');
  }
  if (members.has('Id') && typeof members.get('Id') !== 'string') refuse('Id must be a string');
  if (!members.has('Statement') && !isMinio) refuse('Statement is missing');
  const bucket = use.kind === 'bucket' ? use.bucket : undefined;
  const parsing: Parsing = {
    bucket,
    hasVariables: isMinio || version === '2012-10-17',
    isMinio,
    warnings: new Set(),
    expansions: new Map(),
  };
  const listed = members.has('Statement') ? asJsonList(members.get('Statement'), refuser('the policy, Statement')) : [];
  const statements = listed.map((statement, i) => parseStatement(statement, i + 1, parsing));
  return { statements, isMinio, warnings: [...parsing.warnings, ...spellingWarnings(text)] };
}

/** Keys are compared byte for byte, and macOS writes the accents of a name as characters of their own. */
function spellingWarnings(text: string): string[] {
  if (!/[\u00c0-\uffff]|\\u/.test(text) || !/"(Deny|NotResource)"/.test(text)) return [];
  const plain = JSON.stringify(JSON.parse(text));
  const resources = new Set(plain.match(/arn:aws:s3:::[^"]*/g));
  const lone = [...resources].find(
    (each) => !resources.has(each.normalize('NFC')) || !resources.has(each.normalize('NFD')),
  );
  if (lone === undefined) return [];
  const other = lone === lone.normalize('NFD') ? lone.normalize('NFC') : lone.normalize('NFD');
  const escaped = other.replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
  return [`${lone} matches only one Unicode spelling of its accents. To deny the other too, add "${escaped}"`];
}

/** Returns true if the template could match `name` itself, or `name`, a slash and more. */
function canBeUnder(template: Template, name: string): boolean {
  let rest = `${name}/`;
  for (const piece of template) {
    if (piece === STAR || typeof piece === 'object') return true;
    const text = piece === ANY_CHARACTER ? rest.charAt(0) : piece;
    if (text.startsWith(rest)) return true;
    if (!rest.startsWith(text)) return false;
    rest = rest.slice(text.length);
  }
  return rest === '/';
}

/** The first five fields are compared here, once, so that a star in one of them cannot match a part of a key. */
function templatesOf(text: string, bucket: string | undefined, scope: StatementScope): Template[] {
  if (text === '*') return [[STAR]];
  const [, partition = '', service = '', region = '', account = '', path = ''] = ARN.exec(text) ?? [];
  const fits = (field: string, value: string): boolean => matchesShortText(parseWildcards(field), value);
  const templates: Template[] = [];
  if (fits(partition, 'aws') && fits(region, '')) {
    const template = parseTemplate(path, 'wildcards', scope);
    if (fits(service, 's3') && fits(account, '') && (bucket === undefined || canBeUnder(template, bucket))) {
      templates.push([resourceArn(''), ...template]);
    }
    if (
      fits(service, 'iam') &&
      (account === '' || fits(account, ACCOUNT)) &&
      bucket === undefined &&
      canBeUnder(template, 'role')
    ) {
      templates.push([`arn:aws:iam::${ACCOUNT}:`, ...template]);
    }
  }
  if (templates.length > 0) return templates;
  return scope.refuse(
    bucket === undefined
      ? `${quotePolicyText(text)} is not a resource of a pool; write "*", ${resourceArn('BUCKET')}, ${resourceArn('BUCKET', 'KEY')} or ${roleArn('NAME')}`
      : `${quotePolicyText(text)} is not in this bucket; write ${resourceArn(bucket)} or ${resourceArn(bucket, 'KEY')}`,
  );
}

/**
 * Returns a test of whether an ARN matches any resource that the element lists.
 * @param bucket the bucket to which a bucket policy belongs
 */
function parseResources(element: unknown, bucket: string | undefined, scope: StatementScope): TextTest {
  const templates = readJsonStrings(element, scope.refuse).flatMap((text) => templatesOf(text, bucket, scope));
  const matches = combineTextTests(templates.map(compileTemplate));
  if (scope.isMinio !== true) return matches;
  // In MinIO, a resource without wildcards also matches its name with a slash at the end.
  const equals = combineTextTests(
    templates.filter((template) => !template.includes(STAR) && !template.includes(ANY_CHARACTER)).map(compileTemplate),
  );
  return (text, evaluation) =>
    matches(text, evaluation) || (text.endsWith('/') && equals(text.slice(0, -1), evaluation));
}
