/** The condition keys that a policy may use in conditions and variables. */
import { actionResourceKind, type PolicyAction } from './actions.js';

const KEYS = [
  'aws:currenttime',
  'aws:epochtime',
  'aws:sourceip',
  'aws:securetransport',
  'aws:useragent',
  'aws:referer',
  'aws:username',
  'aws:userid',
  'aws:principalarn',
  'aws:principaltype',
  'aws:principalaccount',
  'aws:tokenissuetime',
  'aws:requestedregion',
  's3:prefix',
  's3:delimiter',
  's3:max-keys',
  's3:versionid',
  's3:authtype',
  's3:signatureversion',
  's3:signatureage',
  's3:tlsversion',
  's3:x-amz-content-sha256',
  's3:x-amz-acl',
  's3:x-amz-grant-read',
  's3:x-amz-grant-write',
  's3:x-amz-grant-read-acp',
  's3:x-amz-grant-write-acp',
  's3:x-amz-grant-full-control',
  's3:x-amz-object-ownership',
  's3:x-amz-copy-source',
  's3:x-amz-metadata-directive',
  's3:x-amz-storage-class',
  's3:x-amz-website-redirect-location',
  's3:x-amz-server-side-encryption',
  's3:x-amz-server-side-encryption-customer-algorithm',
  's3:x-amz-server-side-encryption-aws-kms-key-id',
  's3:locationconstraint',
  's3:if-match',
  's3:if-none-match',
  's3:objectcreationoperation',
  's3:existingobjecttag',
  's3:requestobjecttag',
  's3:requestobjecttagkeys',
  's3:object-lock-mode',
  's3:object-lock-retain-until-date',
  's3:object-lock-remaining-retention-days',
  's3:object-lock-legal-hold',
  'sts:rolesessionname',
  'sts:externalid',
  'jwt:',
  'ostraka:bucketowner',
  'claim',
] as const;

export type ConditionKey = (typeof KEYS)[number];

/** A condition key as a policy names it, with the tag or claim that follows it. */
export interface KeyReference {
  readonly key: ConditionKey;
  /** The name of a tag or a claim for the keys that take one, and otherwise empty. */
  readonly tag: string;
}

const BY_NAME = new Map<string, ConditionKey>(KEYS.flatMap((key) => (key === 'claim' ? [] : [[key, key]])));
// MinIO finds both under one name.
BY_NAME.set('ldap:username', 'aws:username');

/** MinIO's keys for what a directory says about a user. All are the key `claim`, with their name as its tag. */
const CLAIM = /^(ldap:user|ldap:groups|aws:groups)$/i;

/** Parses KEY or KEY/TAG. The key may have any case, and the tag keeps its case. */
export function parseConditionKey(text: string): KeyReference | undefined {
  if (/^jwt:./i.test(text)) return { key: 'jwt:', tag: text.slice('jwt:'.length) };
  if (CLAIM.test(text)) return { key: 'claim', tag: text.toLowerCase() };
  const slash = text.indexOf('/');
  const key = BY_NAME.get((slash < 0 ? text : text.slice(0, slash)).toLowerCase());
  if (key === undefined) return undefined;
  const tag = slash < 0 ? '' : text.slice(slash + 1);
  const takesTag = key === 's3:existingobjecttag' || key === 's3:requestobjecttag';
  return (takesTag ? tag !== '' : slash < 0) ? { key, tag } : undefined;
}

/** The actions that replace or remove an object. As on AWS, the tags of that object cannot decide them. */
export const REPLACING_ACTIONS: readonly PolicyAction[] = ['s3:PutObject', 's3:DeleteObject', 's3:DeleteObjectVersion'];

const WITHOUT_EXISTING_TAGS = new Set<PolicyAction>([
  ...REPLACING_ACTIONS,
  's3:AbortMultipartUpload',
  's3:ListMultipartUploadParts',
]);

/** Returns true if s3:ExistingObjectTag can have a value for this action. */
export function seesExistingTags(action: PolicyAction): boolean {
  return actionResourceKind(action) === 'object' && !WITHOUT_EXISTING_TAGS.has(action);
}
