/** Reads and sets the ACLs of buckets and objects. */
import { ACL_ENTRY, type Bucket, type Metadata } from '../../../engine/namespace/api/object-store.js';
import { decodeS3Acl, encodeS3Acl, encodeBucketAcl, isPublicGrant, PRIVATE_ACL, type S3Acl } from '../access/acl.js';
import type { WrittenContent } from '../access/request.js';
import { ACCESS_SETTINGS } from '../../../engine/namespace/api/access-settings.js';
import type { S3Response } from '../api/exchange.js';
import { accessDenied } from '../calls/access.js';
import { optionalDocument, type BucketCall } from '../calls/call.js';
import { describeEventCause } from '../events/cause.js';
import { S3Error } from '../protocol/errors.js';
import type { XmlElement } from '../protocol/xml.js';
import { headObject, notFound, parseObjectName, shownVersion, VERSION_ID } from '../versions/naming.js';
import { ACL_HEADERS, aclDocument, aclOfHeaders, aclOfXml, cannedAcl, cannedName, namesAcl } from './acl-formats.js';

/** Refuses a public ACL if Block Public Access forbids it. @throws S3Error AccessDenied */
export function checkNotBlocked(call: BucketCall, acl: S3Acl): void {
  if (acl.grants.some(isPublicGrant) && call.authoriser.rulesOf(call.bucket).blocks.has('BlockPublicAcls')) {
    throw accessDenied(call, 'Block Public Access forbids a public ACL');
  }
}

/** Makes the authoriser read the ACLs of the bucket's objects from now on. Returns the changed bucket. */
export async function useObjectAcls({ store, bucket }: BucketCall): Promise<Bucket> {
  if (bucket.settings.has(ACCESS_SETTINGS.objectAcls)) return bucket;
  await store.buckets.configure(bucket, ACCESS_SETTINGS.objectAcls, '');
  return { ...bucket, settings: new Map(bucket.settings).set(ACCESS_SETTINGS.objectAcls, '') };
}

/** Returns the document of a PutBucketAcl or PutObjectAcl, or undefined if its headers have the ACL. */
async function readRequest(call: BucketCall): Promise<XmlElement | undefined> {
  const { authoriser, bucket, request } = call;
  if (authoriser.rulesOf(bucket).ownership === 'BucketOwnerEnforced') {
    throw new S3Error('AccessControlListNotSupported');
  }
  const document = await optionalDocument(call, 'AccessControlPolicy');
  if ((document !== undefined) === namesAcl(request.headers)) {
    throw new S3Error('InvalidArgument', 'The request must have an ACL either in its headers or in its body.');
  }
  return document;
}

/** MinIO looks only at the canned ACL or at the permission of the first grant, and never grants anything. */
function minioAccepts({ request }: BucketCall, document: XmlElement | undefined): boolean {
  if (document === undefined) return cannedName(request.headers) === 'private';
  return document.optional('AccessControlList')?.children[0]?.optional('Permission')?.text.trim() === 'FULL_CONTROL';
}

function wantedAcl(call: BucketCall, document: XmlElement | undefined, owner: string | undefined): S3Acl {
  if (call.authoriser.rulesOf(call.bucket).ignoresAcls) {
    // The private ACL is stored, so that an earlier one does not return when ACLs are switched on.
    if (minioAccepts(call, document)) return cannedAcl('private', owner);
    throw new S3Error(
      'NotImplemented',
      'This bucket ignores ACLs. The operator can switch them on with "ostraka bucket set --acls".',
    );
  }
  const acl =
    document === undefined ? aclOfHeaders(call, call.request.headers, owner) : aclOfXml(call, document, owner);
  checkNotBlocked(call, acl);
  return acl;
}

/**
 * Describes the ACL of a PutObjectAcl to policies. A document that only gives the owner full control counts as the
 * canned ACL `private`.
 */
export async function aclContent(call: BucketCall): Promise<WrittenContent> {
  const { headers } = call.request;
  if (namesAcl(headers)) return { headers: new Map([...headers].filter(([name]) => ACL_HEADERS.includes(name))) };
  const document = await optionalDocument(call, 'AccessControlPolicy');
  // The operation refuses a document that names another owner.
  const owner = document?.optional('Owner')?.optional('ID')?.text.trim() ?? call.bucket.owner;
  const [grant, second] = document?.optional('AccessControlList')?.children ?? [];
  const isToOwner = grant?.optional('Grantee')?.optional('ID')?.text.trim() === owner;
  const isPrivate = isToOwner && second === undefined && grant.optional('Permission')?.text.trim() === 'FULL_CONTROL';
  return { headers: new Map(isPrivate ? [['x-amz-acl', 'private']] : []) };
}

export function getBucketAcl({ authoriser, bucket }: BucketCall): S3Response {
  return { xml: aclDocument(authoriser.rulesOf(bucket).acl, bucket.owner) };
}

export async function putBucketAcl(call: BucketCall): Promise<S3Response> {
  const acl = wantedAcl(call, await readRequest(call), undefined);
  await call.store.buckets.configure(call.bucket, ACCESS_SETTINGS.acl, encodeBucketAcl(acl));
  return {};
}

export async function getObjectAcl(call: BucketCall): Promise<S3Response> {
  const { authoriser, bucket } = call;
  const { metadata, version } = await headObject(call);
  const acl = authoriser.rulesOf(bucket).usesObjectAcls ? decodeS3Acl(bucket, metadata) : PRIVATE_ACL;
  return { headers: { [VERSION_ID]: shownVersion(bucket, version) }, xml: aclDocument(acl, bucket.owner) };
}

export async function putObjectAcl(call: BucketCall): Promise<S3Response> {
  const { store, bucket } = call;
  const document = await readRequest(call);
  const name = parseObjectName(call);
  const info = await headObject(call);
  const { owner } = decodeS3Acl(bucket, info.metadata);
  const stored = encodeS3Acl(bucket, wantedAcl(call, document, owner));
  if (stored !== undefined) await useObjectAcls(call);
  const check = (metadata: Metadata): void => {
    call.recheck?.({ metadata });
    if (decodeS3Acl(bucket, metadata).owner !== owner) throw new S3Error('OperationAborted');
  };
  const version = bucket.versioning && info.version;
  if (
    !(await store.updateMetadata(
      bucket,
      name.key,
      new Map([[ACL_ENTRY, stored]]),
      version,
      check,
      describeEventCause(call),
    ))
  ) {
    throw await notFound(call, name);
  }
  return { headers: { [VERSION_ID]: shownVersion(bucket, version) } };
}
