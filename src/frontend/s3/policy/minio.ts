/**
 * The meaning of a policy that has the element `"Dialect": "MinIO"`. MinIO reads the same words differently from AWS,
 * so without this element one of its policies could allow more here than it did there, or less.
 */
import { ACTIONS, actionResourceKind, type PolicyAction } from './actions.js';
import { resourceArn } from './arns.js';
import { readJsonMembers, parseJson } from './json.js';
import { PolicyError } from './errors.js';
import type { KeyReference } from './keys.js';
import { POLICY_BYTES_MAX } from './limits.js';
import { conditionKeyValue, type Evaluation, type PolicyQuestion } from './question.js';

/**
 * A document of MinIO may have white space and empty elements, which are dropped before its size counts. A longer one
 * is not parsed.
 */
const MINIO_TEXT_CHARS_MAX = 4 * POLICY_BYTES_MAX;
/** The value of the element `Dialect` in a policy that has MinIO's meaning. */
export const DIALECT = 'MinIO';
/** A valid policy has six levels, and a much deeper document would exhaust the stack. */
const NESTING_MAX = 16;

const READS_POLICY: readonly PolicyAction[] = [
  ...([
    's3:GetBucketAcl',
    's3:GetObjectAcl',
    's3:GetObjectVersionAcl',
    's3:GetBucketWebsite',
    's3:GetAccelerateConfiguration',
  ] as const),
  ...([
    's3:GetBucketRequestPayment',
    's3:GetBucketLogging',
    's3:GetBucketPublicAccessBlock',
    's3:GetBucketOwnershipControls',
  ] as const),
];
/** MinIO has none of these ways to publish data, so only a user who could publish there gets them. */
const WRITES_POLICY: readonly PolicyAction[] = [
  ...([
    's3:PutBucketAcl',
    's3:PutObjectAcl',
    's3:PutObjectVersionAcl',
    's3:PutBucketWebsite',
    's3:DeleteBucketWebsite',
  ] as const),
  ...(['s3:PutBucketPublicAccessBlock', 's3:PutBucketOwnershipControls'] as const),
];

/** For an action of this server, the actions of which MinIO needs any one. The default is the action itself. */
const NEEDED = new Map<PolicyAction, readonly PolicyAction[]>([
  ['s3:GetObject', ['s3:GetObject', 's3:GetObjectVersion']],
  ['s3:GetObjectVersion', ['s3:GetObject', 's3:GetObjectVersion']],
  ['s3:ListBucketVersions', ['s3:ListBucket', 's3:ListBucketVersions']],
  ['s3:DeleteObjectVersion', ['s3:DeleteObject']],
  ['s3:GetObjectVersionTagging', ['s3:GetObjectTagging']],
  ['s3:PutObjectVersionTagging', ['s3:PutObjectTagging']],
  ['s3:DeleteObjectVersionTagging', ['s3:DeleteObjectTagging']],
  ['sts:AssumeRole', []],
  ['sts:GetSessionToken', []],
  ...READS_POLICY.map((action) => [action, ['s3:GetBucketPolicy']] as const),
  ...WRITES_POLICY.map((action) => [action, ['s3:PutBucketPolicy']] as const),
]);

/** Returns the actions of this server to which a statement applies, from those that it names. */
export function actionsInMinio(named: ReadonlySet<PolicyAction>, effect: 'Allow' | 'Deny'): Set<PolicyAction> {
  const actions = new Set(
    ACTIONS.filter((action) => (NEEDED.get(action) ?? [action]).some((needed) => named.has(needed))),
  );
  if (effect === 'Deny' && named.has('s3:DeleteObjectVersion')) actions.add('s3:DeleteObjectVersion');
  if (effect === 'Allow' && !named.has('s3:GetObjectVersion')) actions.delete('s3:GetObjectVersionAttributes');
  return actions;
}

/**
 * Returns the question that MinIO would ask in place of this one. In an identity policy the name of a bucket ends with
 * a slash, so `BUCKET/*` also covers the actions on the bucket.
 */
export function questionInMinio(
  question: PolicyQuestion,
  isBucketPolicy: boolean,
): Pick<PolicyQuestion, 'action' | 'resource'> {
  const { action, resource } = question.partOf ?? question;
  if (actionResourceKind(action) === 'service') return { action, resource: resourceArn('/') };
  if (actionResourceKind(action) === 'object' && !READS_POLICY.includes(action) && !WRITES_POLICY.includes(action)) {
    return { action, resource };
  }
  return { action, resource: resource.replace(/\/.*/s, '') + (isBucketPolicy ? '' : '/') };
}

/** Returns the value that MinIO gives a condition key. */
export function valueInMinio(evaluation: Evaluation, reference: KeyReference): ReturnType<typeof conditionKeyValue> {
  const { key, tag } = reference;
  const { action } = evaluation.question.partOf ?? evaluation.question;
  if (key === 's3:locationconstraint') return undefined;
  if (key === 's3:existingobjecttag' && action === 's3:PutObject') {
    return conditionKeyValue(evaluation, { key: 's3:requestobjecttag', tag });
  }
  const value = conditionKeyValue(evaluation, reference);
  // MinIO compares the header as the client has spelled it.
  if (key === 's3:x-amz-copy-source' && typeof value === 'string') return [value, `/${value}`];
  return value ?? (['aws:referer', 'aws:useragent', 'aws:username', 's3:versionid'].includes(key) ? '' : undefined);
}

/** MinIO writes its sets in random order, and an absent element as null or as an empty list. */
function canonical(value: unknown, depth: number, nesting = 0): unknown {
  if (nesting > NESTING_MAX) throw new PolicyError('the policy is nested too deeply');
  if (Array.isArray(value)) {
    return value.every((item) => typeof item === 'string')
      ? value.toSorted()
      : value.map((item) => canonical(item, depth, nesting + 1));
  }
  if (typeof value !== 'object' || value === null) return value;
  const isAbsent = (member: unknown): boolean =>
    member === null || member === '' || (Array.isArray(member) && member.length === 0);
  const members = Object.entries(value).filter(([, member]) => depth > 1 || !isAbsent(member));
  if (depth > 1) members.sort(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(members.map(([name, member]) => [name, canonical(member, depth + 1, nesting + 1)]));
}

/**
 * Adds the dialect to a document that MinIO wrote. Two exports of one policy give the same text.
 * @throws PolicyError
 */
export function asMinioPolicy(text: string): string {
  if (text.length > MINIO_TEXT_CHARS_MAX) throw new PolicyError(`a policy may have at most ${POLICY_BYTES_MAX} bytes`);
  const members = new Map(
    readJsonMembers(parseJson(text), (problem) => {
      throw new PolicyError(`the policy: ${problem}`);
    }),
  );
  if (members.has('ID')) members.set('Id', members.get('ID')).delete('ID');
  return JSON.stringify(canonical({ Dialect: DIALECT, ...Object.fromEntries(members) }, 0));
}
