/**
 * Decides whether a request is allowed. `Authoriser.authorise` is the only function that does so. The order is that of
 * AWS within one account:
 *
 * 1. A Deny in an identity policy, a session policy or the bucket policy refuses the request.
 * 2. If the access key has a policy, that must allow it. If the session has policies, one of them must allow it.
 * 3. An identity policy, the bucket policy, an ACL or a role's trust must allow it.
 */
import { isWithheld } from '../../../engine/namespace/api/held-access.js';
import type { Bucket, FileRequester } from '../../../engine/namespace/api/object-store.js';
import { trusts } from '../api/role-trust.js';
import type { ServedAccounts } from '../api/store.js';
import { evaluate } from '../policy/evaluate.js';
import {
  BUCKET_PERMISSIONS,
  decodeS3Acl,
  isPublicGrant,
  OBJECT_OWNER_ACTIONS,
  OBJECT_PERMISSIONS,
  type S3Acl,
  type Permission,
} from './acl.js';
import { BucketRuleCache, findExposure, type BucketAccessRules, type ServerAccessSettings } from './bucket-rules.js';
import { IdentityPolicies } from './identity-policies.js';
import { AskedRequest, type Environment } from './question.js';
import type { Decision, RequestSender, Wanted } from './request.js';

const DENIED: Decision = { allowed: false, by: 'default' };

const unreadable = (name: string): Decision => ({ allowed: false, by: 'unreadable', name });

/** A grant to the bucket's owner allows nothing, because the owner's rights come from the owner's policies. */
function grants(
  { grants: all }: S3Acl,
  needed: Permission | undefined,
  { principal, user }: AskedRequest,
  rules: BucketAccessRules,
): boolean {
  if (needed === undefined) return false;
  return all.some((grant) => {
    const { to, permission } = grant;
    if (permission !== needed && permission !== 'FULL_CONTROL') return false;
    if (isPublicGrant(grant)) {
      return !rules.ignoresPublicAcls && (to === 'everyone' || principal !== undefined);
    }
    return typeof to === 'object' && to.user === user;
  });
}

/** Returns what allows an action in a bucket although no policy does. */
function grantIn(bucket: Bucket, rules: BucketAccessRules, asked: AskedRequest): Decision['by'] | undefined {
  const { action, user } = asked;
  if (isWithheld(bucket, user)) return undefined;
  const isPartOfWrite =
    asked.wanted.isNew === true && (action === 's3:PutObjectAcl' || action === 's3:PutObjectTagging');
  if (grants(rules.acl, isPartOfWrite ? 'WRITE' : BUCKET_PERMISSIONS[action], asked, rules)) return 'bucket ACL';
  if (action === 's3:AbortMultipartUpload' || action === 's3:ListMultipartUploadParts') {
    return user !== undefined && asked.content()?.initiator === user ? 'upload initiator' : undefined;
  }
  const needed = OBJECT_PERMISSIONS[action];
  const object =
    rules.usesObjectAcls && (needed !== undefined || OBJECT_OWNER_ACTIONS.has(action)) ? asked.object() : undefined;
  if (object === undefined) return undefined;
  const acl = decodeS3Acl(bucket, object.metadata);
  if (user !== undefined && acl.owner === user && OBJECT_OWNER_ACTIONS.has(action)) return 'object owner';
  return grants(acl, needed, asked, rules) ? 'object ACL' : undefined;
}

/** Returns what allows an action outside a bucket although no policy does. */
function grantOutside({ action, principal, sender, user, wanted: { role } }: AskedRequest): Decision['by'] | undefined {
  if (principal === undefined) return undefined;
  // With this permission alone, ListBuckets shows only the buckets that the user owns or may list.
  if (action === 's3:ListAllMyBuckets' || action === 'sts:GetSessionToken') return 'default';
  if (action !== 'sts:AssumeRole' || role === undefined || user === undefined) return undefined;
  return sender.identity !== undefined && trusts(role, sender.identity.user) ? 'role trust' : undefined;
}

type AuthoriserSettings = Environment & ServerAccessSettings;

export class Authoriser {
  readonly #identities: IdentityPolicies;
  #buckets: BucketRuleCache;

  constructor(
    private readonly accounts: ServedAccounts,
    private environment: AuthoriserSettings,
  ) {
    this.#identities = new IdentityPolicies(accounts);
    this.#buckets = new BucketRuleCache(environment);
  }

  /** Applies to all later decisions, also to those for a stream of events that is open already. */
  update(environment: AuthoriserSettings): void {
    this.environment = environment;
    this.#buckets = new BucketRuleCache(environment);
  }

  rulesOf(bucket: Bucket): BucketAccessRules {
    return this.#buckets.of(bucket);
  }

  /** Returns true if one of the sender's identity policies has MinIO's dialect. */
  cameFromMinio({ identity }: RequestSender): boolean {
    const policies = identity === undefined ? [] : this.#identities.of(identity);
    return !('unreadable' in policies) && policies.some(({ policy }) => policy.isMinio);
  }

  /**
   * Returns as whom a request uses the bucket's files. A signature alone gives no more than the public has, so in a
   * public bucket a request acts as its user only if that user's own policies allow it.
   */
  requesterOf(sender: RequestSender, wanted: Wanted & { readonly bucket: Bucket }): FileRequester {
    if (sender.identity === undefined) return 'public';
    const { uid, gid } = sender.identity.user;
    if (findExposure(this.#buckets.of(wanted.bucket)) === 'no') return { uid, gid };
    const own = this.#byIdentity(new AskedRequest(this.environment, sender, wanted));
    return own?.allowed === true ? { uid, gid } : 'public';
  }

  authorise(sender: RequestSender, wanted: Wanted): Decision {
    const asked = new AskedRequest(this.environment, sender, wanted);
    const decision = this.#decide(asked);
    const { needsObject, needsContent } = asked;
    return needsObject || needsContent ? { allowed: false, by: 'default', needsObject, needsContent } : decision;
  }

  #decide(asked: AskedRequest): Decision {
    const { bucket } = asked.wanted;
    const rules = bucket && this.#buckets.of(bucket);
    const identity = this.#byIdentity(asked);
    if (identity?.allowed === false) return identity;
    const resource = rules && this.#byBucket(bucket, rules, asked);
    if (resource?.allowed === false) return resource;
    const session = this.#byKey(asked) ?? this.#bySession(asked);
    if (session !== undefined) return session;
    const byPolicy = identity ?? resource;
    if (byPolicy !== undefined) return byPolicy;
    const by = bucket === undefined || rules === undefined ? grantOutside(asked) : grantIn(bucket, rules, asked);
    return by === undefined ? DENIED : { allowed: true, by };
  }

  /** Returns undefined if no statement matches. */
  #byIdentity(asked: AskedRequest): Decision | undefined {
    const { identity } = asked.sender;
    const policies = identity === undefined ? [] : this.#identities.of(identity);
    if ('unreadable' in policies) return unreadable(policies.unreadable);
    let allowing: Decision | undefined;
    for (const { name, policy } of policies) {
      const statement = evaluate(policy, asked);
      if (statement?.effect === 'Deny') return { allowed: false, by: 'identity policy', name, statement };
      if (statement !== undefined) allowing ??= { allowed: true, by: 'identity policy', name, statement };
    }
    return allowing;
  }

  /** Returns undefined if no statement matches, or if the one that allows the request does not count. */
  #byBucket(bucket: Bucket, rules: BucketAccessRules, asked: AskedRequest): Decision | undefined {
    const { policy, hasPublicPolicy, ignoresPublicPolicy } = rules;
    if (policy === 'unreadable') return unreadable('the bucket policy');
    const statement = policy && evaluate(policy, asked);
    if (statement === undefined) return undefined;
    const allowed = statement.effect === 'Allow';
    const isIgnored = (hasPublicPolicy && ignoresPublicPolicy) || isWithheld(bucket, asked.user);
    if (allowed && (isIgnored || !asked.isOwnersToGrant)) return undefined;
    return { allowed, by: 'bucket policy', statement };
  }

  /** Returns only a denial. The policy of a key narrows the access of its user in the way of a session policy. */
  #byKey(asked: AskedRequest): Decision | undefined {
    const { identity } = asked.sender;
    const text = identity && (identity.keyPolicy ?? this.accounts.accessKey(identity.keyId)?.policy);
    if (text === undefined) return undefined;
    const policy = this.#identities.ofSession(text);
    if (policy === undefined) return unreadable('the policy of the access key');
    const statement = evaluate(policy, asked);
    return statement?.effect === 'Allow'
      ? undefined
      : { allowed: false, by: 'key policy', ...(statement && { statement }) };
  }

  /** Returns only a denial, because a session policy grants nothing. */
  #bySession(asked: AskedRequest): Decision | undefined {
    const texts = asked.sender.identity?.session?.policies;
    if (texts === undefined || texts.length === 0) return undefined;
    let allowed = false;
    for (const text of texts) {
      const policy = this.#identities.ofSession(text);
      if (policy === undefined) return unreadable('a session policy');
      const statement = evaluate(policy, asked);
      if (statement?.effect === 'Deny') return { allowed: false, by: 'session policy', statement };
      allowed ||= statement !== undefined;
    }
    return allowed ? undefined : { allowed: false, by: 'session policy' };
  }
}
