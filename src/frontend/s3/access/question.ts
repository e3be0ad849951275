/**
 * Presents a request to the policy evaluator. It computes the value of a condition key only when a statement asks for
 * it.
 */
import { Buffer } from 'node:buffer';
import { DAY_MS } from '../../../base/limits.js';
import type { Clock } from '../../../base/async/clock.js';
import { isoTime } from '../../../base/values/moment.js';
import { toMs } from '../../../engine/namespace/api/locks.js';
import { versionIdText } from '../../../engine/namespace/api/version-ids.js';
import { readBypass } from '../api/object-lock.js';
import { actionResourceKind, type PolicyAction } from '../policy/actions.js';
import { ACCOUNT, resourceArn, roleArn, userArn } from '../policy/arns.js';
import type { PolicyQuestion } from '../policy/evaluate.js';
import { seesExistingTags, type ConditionKey } from '../policy/keys.js';
import { decodeTags, objectTags } from '../protocol/tags.js';
import { decodeCopySource } from '../protocol/request-uri.js';
import { parseTimestamp } from '../protocol/timestamp.js';
import { OWNERSHIPS } from './bucket-rules.js';
import type { RequestSender, Wanted } from './request.js';
import { effectiveOwner } from '../../../engine/namespace/api/held-access.js';

/** What condition keys need to know about the server: its region and its clock. */
export interface Environment {
  readonly region: string;
  readonly clock: Pick<Clock, 'now'>;
}

type Value = ReturnType<PolicyQuestion['value']>;
type Reader = (asked: AskedRequest, tag: string) => Value;

const LISTINGS = new Set<PolicyAction>(['s3:ListBucket', 's3:ListBucketVersions', 's3:ListBucketMultipartUploads']);
/** A client can add any header to any request, so a header counts only for the actions that give it an effect. */
const WRITES = new Set<PolicyAction>([
  ...([
    's3:PutObject',
    's3:PutObjectAcl',
    's3:PutObjectVersionAcl',
    's3:PutObjectTagging',
    's3:PutObjectVersionTagging',
  ] as const),
  ...([
    's3:PutObjectRetention',
    's3:PutObjectLegalHold',
    's3:BypassGovernanceRetention',
    's3:CreateBucket',
    's3:PutBucketAcl',
  ] as const),
]);

/** An empty header counts as absent, as it does for the operations. */
const asText = (bytes: string | undefined): string | undefined =>
  bytes ? Buffer.from(bytes, 'latin1').toString() : undefined;

const header =
  (name: string): Reader =>
  ({ sender }) =>
    asText(sender.headers.get(name));
const forPut =
  (read: Reader): Reader =>
  (asked, tag) =>
    asked.action === 's3:PutObject' ? read(asked, tag) : undefined;
const forListing =
  (read: Reader): Reader =>
  (asked, tag) =>
    LISTINGS.has(asked.action) ? read(asked, tag) : undefined;
const written =
  (name: string): Reader =>
  (asked) =>
    asked.written(name);
const retainUntilMs = (asked: AskedRequest): number | undefined =>
  parseTimestamp(asked.written('x-amz-object-lock-retain-until-date') ?? '');

/**
 * The operations accept several spellings of some values. Each reader returns the standard one, so that a Deny matches
 * all of them.
 */
const READERS: Readonly<Record<ConditionKey, Reader>> = {
  'aws:currenttime': ({ environment }) => isoTime(environment.clock.now().seconds),
  'aws:epochtime': ({ environment }) => String(environment.clock.now().seconds),
  'aws:sourceip': ({ sender }) => sender.client.address,
  'aws:securetransport': ({ sender }) => String(sender.client.secure),
  'aws:useragent': header('user-agent'),
  'aws:referer': header('referer'),
  'aws:username': ({ user }) => user,
  'aws:userid': ({ principal: who }) => {
    if (who === undefined) return 'anonymous';
    return 'user' in who ? who.user : `${who.role}:${who.session}`;
  },
  'aws:principalarn': ({ principal: who }) => who && ('user' in who ? userArn(who.user) : roleArn(who.role)),
  'aws:principaltype': ({ principal: who }) => {
    if (who === undefined) return 'Anonymous';
    return 'user' in who ? 'User' : 'AssumedRole';
  },
  'aws:principalaccount': ({ principal }) => (principal === undefined ? 'anonymous' : ACCOUNT),
  'aws:tokenissuetime': ({ sender: { identity } }) => identity?.session && isoTime(identity.session.issuedSeconds),
  'aws:requestedregion': ({ environment }) => environment.region,
  's3:prefix': forListing(({ sender, wanted }) => wanted.key ?? sender.query.get('prefix') ?? ''),
  's3:delimiter': forListing(
    ({ sender, wanted }) => (wanted.key === undefined && sender.query.get('delimiter')) || undefined,
  ),
  's3:max-keys': forListing(
    ({ sender, wanted }) =>
      (wanted.key === undefined && sender.query.get('max-keys')?.replace(/^0+(?=\d)/, '')) || undefined,
  ),
  's3:versionid': ({ wanted: { version } }) => (version === undefined ? undefined : versionIdText(version)),
  's3:authtype': ({ sender }) => sender.signature?.type,
  's3:signatureversion': ({ sender }) => sender.signature?.version,
  's3:signatureage': ({ sender: { signature }, environment: { clock } }) => {
    if (signature?.seconds === undefined) return undefined;
    const ageMs = toMs(clock.now()) - signature.seconds * 1000;
    return String(Math.max(ageMs, 0));
  },
  's3:tlsversion': ({ sender }) => sender.client.tlsVersion,
  's3:x-amz-content-sha256': ({ sender }) => sender.headers.get('x-amz-content-sha256') ?? 'UNSIGNED-PAYLOAD',
  's3:x-amz-acl': (asked) => asked.written('x-amz-acl')?.toLowerCase(),
  's3:x-amz-grant-read': written('x-amz-grant-read'),
  's3:x-amz-grant-write': written('x-amz-grant-write'),
  's3:x-amz-grant-read-acp': written('x-amz-grant-read-acp'),
  's3:x-amz-grant-write-acp': written('x-amz-grant-write-acp'),
  's3:x-amz-grant-full-control': written('x-amz-grant-full-control'),
  's3:x-amz-object-ownership': (asked) => {
    const text = asked.written('x-amz-object-ownership');
    return OWNERSHIPS.find((each) => each.toLowerCase() === text?.toLowerCase()) ?? text;
  },
  's3:x-amz-copy-source': forPut(({ sender }) => {
    const source = decodeCopySource(sender.headers.get('x-amz-copy-source') ?? '');
    return source && `${source.bucket}/${source.key}`;
  }),
  's3:x-amz-metadata-directive': forPut(({ sender }) => sender.headers.get('x-amz-metadata-directive')?.toUpperCase()),
  's3:x-amz-website-redirect-location': written('x-amz-website-redirect-location'),
  's3:x-amz-storage-class': (asked) => asked.written('x-amz-storage-class')?.toUpperCase(),
  's3:x-amz-server-side-encryption': written('x-amz-server-side-encryption'),
  's3:x-amz-server-side-encryption-customer-algorithm': written('x-amz-server-side-encryption-customer-algorithm'),
  's3:x-amz-server-side-encryption-aws-kms-key-id': written('x-amz-server-side-encryption-aws-kms-key-id'),
  's3:locationconstraint': ({ action, environment }) => (action === 's3:CreateBucket' ? environment.region : undefined),
  's3:if-match': header('if-match'),
  // Policies demand this key to prevent replacements, which only a star does. AWS accepts no other value in a write.
  's3:if-none-match': ({ sender }) => (sender.headers.get('if-none-match') === '*' ? '*' : undefined),
  's3:objectcreationoperation': forPut(({ sender: { method, query } }) => {
    const hasUpload = query.has('uploadId');
    const onlyPrepares = method === 'PUT' ? hasUpload : query.has('uploads') && !hasUpload;
    return String(!onlyPrepares);
  }),
  's3:existingobjecttag': (asked, tag) => asked.existingTags().get(tag),
  's3:requestobjecttag': (asked, tag) => asked.requestTags().get(tag),
  's3:requestobjecttagkeys': (asked) => {
    const keys = [...asked.requestTags().keys()];
    return keys.length === 0 ? undefined : keys;
  },
  's3:object-lock-mode': (asked) => asked.written('x-amz-object-lock-mode')?.toUpperCase(),
  's3:object-lock-retain-until-date': (asked) => {
    const ms = retainUntilMs(asked);
    return ms === undefined ? undefined : new Date(ms).toISOString();
  },
  's3:object-lock-remaining-retention-days': (asked) => {
    const ms = retainUntilMs(asked);
    if (ms === undefined) return undefined;
    const remainingMs = ms - toMs(asked.environment.clock.now());
    return String(Math.ceil(remainingMs / DAY_MS));
  },
  's3:object-lock-legal-hold': (asked) => asked.written('x-amz-object-lock-legal-hold')?.toUpperCase(),
  // The STS operations give these.
  'sts:rolesessionname': () => undefined,
  'sts:externalid': () => undefined,
  'jwt:': ({ sender }, claim) => sender.identity?.person?.claims.get(claim),
  claim: () => undefined,
  'ostraka:bucketowner': ({ wanted: { bucket }, isOwnersToGrant }) =>
    (isOwnersToGrant && bucket && effectiveOwner(bucket)) || undefined,
};

/**
 * Returns true if the operator lets the bucket's owner weaken its locks. A lock in a bucket without Object Lock was set
 * through the mount, and is not the owner's to weaken.
 */
export function ownerMayWeakenLocks(bucket: NonNullable<Wanted['bucket']>): boolean {
  return bucket.objectLock === true && readBypass(bucket) === 'owner';
}

export class AskedRequest implements PolicyQuestion {
  readonly action: PolicyAction;
  readonly resource: string;
  readonly principal: PolicyQuestion['principal'];
  readonly partOf: PolicyQuestion['partOf'];
  readonly hidesClaims: boolean;
  /** The name of the user, unless the sender is anonymous or has assumed a role. */
  readonly user: string | undefined;
  /** False if neither owning the bucket nor the bucket's policy can allow the action. */
  readonly isOwnersToGrant: boolean;
  /**
   * Whether the decision needs the object. This flag and the next, for the content, become true when a value that is
   * not known yet is asked for.
   */
  needsObject = false;
  needsContent = false;
  /** A policy can name a key a thousand times, and decoding a long header takes milliseconds. */
  #values: Map<ConditionKey, Value> | undefined;
  #requestTags: ReadonlyMap<string, string> | undefined;
  #existingTags: ReadonlyMap<string, string> | undefined;

  constructor(
    readonly environment: Environment,
    readonly sender: RequestSender,
    readonly wanted: Wanted,
  ) {
    const { action, bucket, key, role } = wanted;
    const assumed = sender.identity?.session?.role;
    this.action = action;
    if (bucket !== undefined) {
      this.resource = resourceArn(bucket.name, actionResourceKind(action) === 'object' ? key : '');
    } else {
      this.resource = role === undefined ? resourceArn('*') : roleArn(role.name);
    }
    const { partOf } = wanted;
    this.partOf = partOf && bucket && { action: partOf, resource: resourceArn(bucket.name, key) };
    this.hidesClaims = sender.identity?.person !== undefined;
    this.user = assumed === undefined ? sender.identity?.user.name : undefined;
    if (assumed !== undefined) this.principal = { role: assumed.name, session: assumed.session };
    else this.principal = this.user === undefined ? undefined : { user: this.user };
    this.isOwnersToGrant =
      action !== 's3:BypassGovernanceRetention' || (bucket !== undefined && ownerMayWeakenLocks(bucket));
  }

  value(key: ConditionKey, tag: string): Value {
    return this.wanted.given?.(key, tag) ?? (tag === '' ? this.#keptValue(key) : READERS[key](this, tag));
  }

  #keptValue(key: ConditionKey): Value {
    this.#values ??= new Map<ConditionKey, Value>();
    const values = this.#values;
    if (!values.has(key)) values.set(key, READERS[key](this, ''));
    return values.get(key);
  }

  requestTags(): ReadonlyMap<string, string> {
    this.#requestTags ??= new Map(decodeTags(this.writtenBytes('x-amz-tagging') ?? ''));
    return this.#requestTags;
  }

  existingTags(): ReadonlyMap<string, string> {
    const object = seesExistingTags(this.action) ? this.object() : undefined;
    this.#existingTags ??= new Map(object && objectTags(object.metadata));
    return this.#existingTags;
  }

  object(): NonNullable<Wanted['object']> | undefined {
    this.needsObject ||= this.wanted.object === undefined;
    return this.wanted.object ?? undefined;
  }

  content(): Wanted['content'] {
    this.needsContent ||= this.wanted.content === undefined;
    return this.wanted.content;
  }

  /** Returns a header of what the request writes, with one character for each byte. */
  writtenBytes(name: string): string | undefined {
    return WRITES.has(this.action) ? this.content()?.headers.get(name) : undefined;
  }

  written(name: string): string | undefined {
    return asText(this.writtenBytes(name));
  }
}
