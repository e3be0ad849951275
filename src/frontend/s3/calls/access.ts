/** Connects the operations to the authoriser: reads what a decision depends on, and turns a denial into an error. */
import type { Awaitable } from '../../../base/async/awaitable.js';
import type { Bucket, FileOwner, VersionId } from '../../../engine/namespace/api/object-store.js';
import { ownerMayWeakenLocks } from '../access/question.js';
import { explain, type WrittenContent, type Decision, type Stored, type Wanted } from '../access/request.js';
import type { PolicyAction } from '../policy/actions.js';
import { S3Error } from '../protocol/errors.js';
import type { BucketCall, S3Call, ReadingCall, Recheck } from './call.js';
import { noSuchKey } from './condition.js';

export interface ObjectName {
  readonly bucket: Bucket;
  readonly key: string;
  /** Undefined for the current version. */
  readonly version: VersionId | undefined;
}

/** The uid of "nobody" and the gid of "nogroup". */
const UNPRIVILEGED: FileOwner = { uid: 65_534, gid: 65_534 };

/**
 * Returns the error for a denial, and notes its reason. Every denial looks the same to the client. Only the audit log
 * gets the reason.
 */
export function accessDenied({ request }: ReadingCall, reason: string): S3Error {
  request.notes.refusal = reason;
  return new S3Error('AccessDenied');
}

/**
 * Returns the bucket with this name, after checking its expected owner.
 * @param expectedOwner the value of an `x-amz-expected-bucket-owner` header
 * @throws S3Error NoSuchBucket, AccessDenied
 */
export function findBucket(call: S3Call, name: string, expectedOwner: string | undefined): Bucket {
  return checkBucket(call, name, call.store.buckets.get(name), expectedOwner);
}

/** Works like `findBucket` for a bucket that the caller has looked up. */
export function checkBucket(
  call: S3Call,
  name: string,
  bucket: Bucket | undefined,
  expectedOwner: string | undefined,
): Bucket {
  if (bucket === undefined) throw new S3Error('NoSuchBucket', undefined, { fields: { BucketName: name } });
  if (expectedOwner !== undefined && expectedOwner !== bucket.owner) {
    throw accessDenied(call, 'the bucket has another owner');
  }
  return bucket;
}

/** The headers that have an effect with the actions on buckets. */
const EFFECTIVE_HEADERS: Readonly<Partial<Record<PolicyAction, RegExp>>> = {
  's3:PutBucketAcl': /^x-amz-(acl$|grant-)/,
  's3:CreateBucket': /^x-amz-(acl$|grant-|object-ownership$)/,
};
const NO_CONTENT: WrittenContent = { headers: new Map() };

/**
 * Returns what the request's own headers write. A client can add any header, so one without an effect must not satisfy
 * a condition.
 */
export function ownContent({ request }: ReadingCall, action: PolicyAction): WrittenContent {
  if (action === 's3:PutObject') return request;
  const effective = EFFECTIVE_HEADERS[action];
  return effective === undefined
    ? NO_CONTENT
    : { headers: new Map([...request.headers].filter(([name]) => effective.test(name))) };
}

/**
 * Asks the authoriser whether the request may do something. Unless `wanted` has content, the request's own headers
 * describe what it writes.
 */
export function decideCall(call: ReadingCall, wanted: Wanted): Decision {
  // V8 gives a spread that gains a property a new shape each time, which slows all code that reads it.
  return call.authoriser.authorise(
    call.request,
    Object.assign({}, wanted, { content: wanted.content ?? ownContent(call, wanted.action) }),
  );
}

/** Requires that the request is allowed an action, and returns the decision. @throws S3Error AccessDenied */
export function demand(call: ReadingCall, wanted: Wanted): Decision {
  const decision = decideCall(call, wanted);
  if (!decision.allowed) throw accessDenied(call, explain(decision, wanted.action));
  return decision;
}

/** Returns true if the sender could find out from a listing whether the object exists. */
export function mayList(call: ReadingCall, { bucket, key, version }: ObjectName): boolean {
  const wanted = { action: version === undefined ? 's3:ListBucket' : 's3:ListBucketVersions', bucket, key } as const;
  // MinIO also tells a user who may read the object.
  return decideCall(call, wanted).allowed || decideCall(call, { ...wanted, partOf: 's3:GetObject' }).allowed;
}

/**
 * Demands an action on an object, and reads the object or the request's content only if the decision depends on it. The
 * object can be replaced afterwards, so in that case the result repeats the check.
 * @param readContent by default, the request's own headers describe what it writes
 * @throws S3Error AccessDenied; NoSuchKey if the sender may list the key
 */
export async function demandOnObject(
  call: ReadingCall,
  action: PolicyAction,
  name: ObjectName,
  readContent?: () => Promise<WrittenContent>,
): Promise<Recheck | undefined> {
  const { authoriser, request, store } = call;
  const { bucket, key, version } = name;
  let object: Stored | null | undefined;
  let content: WrittenContent | undefined = readContent === undefined ? ownContent(call, action) : undefined;
  for (;;) {
    const wanted = { action, bucket, key, version, object, content };
    const decision = authoriser.authorise(request, wanted);
    if (decision.allowed) {
      return object === undefined ? undefined : (current) => void demand(call, { ...wanted, object: current });
    }
    if (decision.needsObject === true) {
      object = (await store.head(bucket, key, version)) ?? null;
    } else if (decision.needsContent === true) {
      content = await readContent?.();
    } else {
      const mayLearnAbsence = decision.by === 'default' && action.startsWith('s3:Get') && mayList(call, name);
      if (mayLearnAbsence && (await store.head(bucket, key, version)) === undefined) throw noSuchKey(key);
      throw accessDenied(call, explain(decision, action));
    }
  }
}

/**
 * Works like `demandOnObject` for an operation that begins by opening the object. It spares a second lookup: if the
 * decision depends on the object, the result makes that decision.
 */
export function demandOnOpening(call: S3Call, action: PolicyAction, name: ObjectName): Awaitable<Recheck | undefined> {
  const { allowed, needsObject } = decideCall(call, { action, ...name });
  if (allowed) return undefined;
  return needsObject === true
    ? (object) => void demand(call, { action, ...name, object })
    : demandOnObject(call, action, name);
}

/**
 * Requires the permission to weaken the locks of a bucket. Lifting a legal hold and shortening the default retention
 * weaken a lock as much as a bypass does.
 * @throws S3Error AccessDenied
 */
export function checkMayWeakenLocks(call: S3Call, bucket: Bucket): void {
  if (!ownerMayWeakenLocks(bucket)) {
    demand(call, { action: 's3:BypassGovernanceRetention', bucket, key: call.request.key || '*' });
  }
}

/**
 * Returns true if the request asks to bypass governance mode, and its sender may. Otherwise the header has no effect.
 */
export function bypassesGovernance(call: S3Call, name: ObjectName, content?: WrittenContent): boolean {
  if (call.request.headers.get('x-amz-bypass-governance-retention')?.toLowerCase() !== 'true') return false;
  return decideCall(call, { action: 's3:BypassGovernanceRetention', ...name, content }).allowed;
}

/**
 * Returns the owner of the files that the request creates. The files of an anonymous request belong to the owner of the
 * bucket.
 */
export function fileOwner({ store, bucket, request }: BucketCall): FileOwner {
  return request.identity?.user ?? store.accounts.user(bucket.owner) ?? { ...UNPRIVILEGED, name: bucket.owner };
}
