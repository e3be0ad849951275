/** Authorises all that a request sets on a new object, and decides who owns the object. */
import { ACL_ENTRY, type Metadata } from '../../../engine/namespace/api/object-store.js';
import { encodeS3Acl, PRIVATE_ACL, type S3Acl } from '../access/acl.js';
import { demand } from '../calls/access.js';
import type { BucketCall } from '../calls/call.js';
import { CUSTOMER_ALGORITHM, SSE } from '../encryption/headers.js';
import { S3Error } from '../protocol/errors.js';
import { asksForLock, LEGAL_HOLD, LOCK_HEADERS } from '../versions/object-locks.js';
import { ACL_HEADERS, aclOfHeaders, cannedName, namesAcl } from './acl-formats.js';
import { checkNotBlocked, useObjectAcls } from './acls.js';

type Headers = ReadonlyMap<string, string>;

const CONTENT_HEADERS = [
  ...ACL_HEADERS,
  ...LOCK_HEADERS,
  'x-amz-tagging',
  'x-amz-storage-class',
  SSE,
  CUSTOMER_ALGORITHM,
];

/**
 * Returns the headers that a policy can test. A multipart upload keeps them, since its later requests do not repeat
 * them.
 */
export function policyHeaders(headers: Headers): Headers {
  return new Map([...headers].filter(([name]) => CONTENT_HEADERS.includes(name)));
}

function aclOfNewObject(call: BucketCall, headers: Headers): S3Acl {
  const { authoriser, bucket, request } = call;
  const { by } = demand(call, { action: 's3:PutObject', bucket, key: request.key, content: { headers } });
  const { ownership, ignoresAcls } = authoriser.rulesOf(bucket);
  if (ignoresAcls) return PRIVATE_ACL;
  const isForOwner = cannedName(headers) === 'bucket-owner-full-control';
  // A user whose own policies allow the write acts for the bucket's owner, like a user of the owner's account on AWS.
  const isGuest =
    by !== 'identity policy' &&
    request.identity?.session?.role === undefined &&
    request.identity?.user.name !== bucket.owner;
  const mayOwn = ownership !== 'BucketOwnerEnforced' && !(ownership === 'BucketOwnerPreferred' && isForOwner);
  const owner = isGuest && mayOwn ? request.identity?.user.name : undefined;
  if (owner === undefined && !namesAcl(headers)) return PRIVATE_ACL;
  const acl = aclOfHeaders(call, headers, owner);
  if (ownership === 'BucketOwnerEnforced' && !isForOwner) throw new S3Error('AccessControlListNotSupported');
  checkNotBlocked(call, acl);
  return acl;
}

/**
 * Returns the metadata of the new object, which is `described` with the object's ACL.
 * @param headers describe the object's ACL, tags and lock
 * @throws S3Error AccessDenied, AccessControlListNotSupported
 */
export async function permitNewObject(call: BucketCall, headers: Headers, described: Metadata): Promise<Metadata> {
  const acl = aclOfNewObject(call, headers);
  const { owner, grants } = acl;
  const stored = encodeS3Acl(call.bucket, acl);
  const bucket = stored === undefined ? call.bucket : await useObjectAcls(call);
  // The wanted grants are left out, or they could permit themselves.
  const object = {
    metadata: new Map(owner === undefined ? [] : [[ACL_ENTRY, encodeS3Acl(bucket, { owner, grants: [] }) ?? '']]),
  };
  const wanted = { bucket, key: call.request.key, object, isNew: true, content: { headers } };
  if (grants.some(({ to }) => (typeof to === 'string' ? to !== 'bucket-owner' : to.user !== owner))) {
    demand(call, { action: 's3:PutObjectAcl', ...wanted });
  }
  if (headers.get('x-amz-tagging')) demand(call, { action: 's3:PutObjectTagging', partOf: 's3:PutObject', ...wanted });
  for (const name of LOCK_HEADERS) {
    if (asksForLock(headers, name)) {
      demand(call, { action: name === LEGAL_HOLD ? 's3:PutObjectLegalHold' : 's3:PutObjectRetention', ...wanted });
    }
  }
  return stored === undefined ? described : new Map(described).set(ACL_ENTRY, stored);
}
