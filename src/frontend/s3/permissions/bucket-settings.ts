/** Reads and sets the policy, the Block Public Access configuration and the ownership controls of a bucket. */
import { Buffer, isUtf8 } from 'node:buffer';
import { asOperatingError } from '../../../base/errors.js';
import { KiB } from '../../../base/limits.js';
import { withoutByteOrderMark } from '../../../base/values/text.js';
import { encodeBucketAcl, isPublicGrant, PRIVATE_ACL, type S3Acl } from '../access/acl.js';
import { OWNERSHIPS, PUBLIC_BLOCKS, storedBlocks } from '../access/bucket-rules.js';
import { ACCESS_SETTINGS } from '../../../engine/namespace/api/access-settings.js';
import type { S3Response } from '../api/exchange.js';
import { accessDenied, demand } from '../calls/access.js';
import { readChoiceParameter, requiredDocument, type BucketCall } from '../calls/call.js';
import { parsePolicy, type Policy } from '../policy/document.js';
import { isPublic } from '../policy/public.js';
import { S3Error, type S3ErrorCode } from '../protocol/errors.js';
import { element, group, xmlDocument } from '../protocol/xml.js';
import { aclOfHeaders } from './acl-formats.js';
import { checkNotBlocked } from './acls.js';

/** The body of PutBucketPolicy. The parser has a lower limit, and names it in its error. */
const POLICY_BODY_BYTES_MAX = 64 * KiB;

const missing = (code: S3ErrorCode, { bucket }: BucketCall): S3Error =>
  new S3Error(code, undefined, { fields: { BucketName: bucket.name } });

/** Returns an operation that removes a setting. */
export function deleteSetting(name: keyof typeof ACCESS_SETTINGS): (call: BucketCall) => Promise<S3Response> {
  return async ({ store, bucket }) => {
    await store.buckets.configure(bucket, ACCESS_SETTINGS[name], undefined);
    return { status: 204 };
  };
}

export function getBucketPolicy(call: BucketCall): S3Response {
  const json = call.bucket.settings.get(ACCESS_SETTINGS.policy);
  if (json === undefined) throw missing('NoSuchBucketPolicy', call);
  const data = Buffer.from(json);
  async function* content(): AsyncGenerator<Uint8Array, void, undefined> {
    yield data;
  }
  return { headers: { 'content-type': 'application/json', 'content-length': data.length }, content: content() };
}

function policyOf(text: string, bucket: string): Policy {
  try {
    return parsePolicy(text, { kind: 'bucket', bucket });
  } catch (error) {
    throw new S3Error('MalformedPolicy', asOperatingError(error).message);
  }
}

export async function putBucketPolicy(call: BucketCall): Promise<S3Response> {
  const { authoriser, store, bucket, request } = call;
  const bytes = await request.body.buffer(POLICY_BODY_BYTES_MAX);
  if (!isUtf8(bytes)) throw new S3Error('MalformedPolicy', 'The policy is not in UTF-8.');
  const text = withoutByteOrderMark(bytes.toString());
  if (isPublic(policyOf(text, bucket.name)) && authoriser.rulesOf(bucket).blocks.has('BlockPublicPolicy')) {
    throw accessDenied(call, 'Block Public Access forbids a public policy');
  }
  await store.buckets.configure(bucket, ACCESS_SETTINGS.policy, text);
  return { status: 204 };
}

export function getBucketPolicyStatus({ authoriser, bucket }: BucketCall): S3Response {
  const { hasPublicPolicy, acl, ignoresPublicAcls } = authoriser.rulesOf(bucket);
  const hasPublicAcl = !ignoresPublicAcls && acl.grants.some(isPublicGrant);
  return { xml: xmlDocument('PolicyStatus', element('IsPublic', hasPublicPolicy || hasPublicAcl)) };
}

export function getPublicAccessBlock(call: BucketCall): S3Response {
  const blocks = storedBlocks(call.bucket);
  if (blocks === undefined) throw missing('NoSuchPublicAccessBlockConfiguration', call);
  return {
    xml: xmlDocument(
      'PublicAccessBlockConfiguration',
      ...PUBLIC_BLOCKS.map((name) => element(name, blocks.includes(name))),
    ),
  };
}

export async function putPublicAccessBlock(call: BucketCall): Promise<S3Response> {
  const document = (await requiredDocument(call, 'PublicAccessBlockConfiguration')).only(...PUBLIC_BLOCKS);
  const blocks = PUBLIC_BLOCKS.filter(
    (name) => document.optional(name)?.oneOf(['true', 'TRUE', 'false', 'FALSE']).toLowerCase() === 'true',
  );
  await call.store.buckets.configure(call.bucket, ACCESS_SETTINGS.publicBlocks, blocks.join(','));
  return {};
}

export function getOwnershipControls(call: BucketCall): S3Response {
  const { ownership } = call.authoriser.rulesOf(call.bucket);
  if (ownership === undefined) throw missing('OwnershipControlsNotFoundError', call);
  return { xml: xmlDocument('OwnershipControls', group('Rule', element('ObjectOwnership', ownership))) };
}

const grantsToOthers = ({ grants }: S3Acl): boolean => grants.some(({ to }) => to !== 'bucket-owner');

export async function putOwnershipControls(call: BucketCall): Promise<S3Response> {
  const { authoriser, store, bucket } = call;
  const rule = (await requiredDocument(call, 'OwnershipControls')).only('Rule').required('Rule');
  const ownership = rule.only('ObjectOwnership').required('ObjectOwnership').oneOf(OWNERSHIPS);
  if (ownership === 'BucketOwnerEnforced' && grantsToOthers(authoriser.rulesOf(bucket).acl)) {
    throw new S3Error('InvalidBucketAclWithObjectOwnership');
  }
  await store.buckets.configure(bucket, ACCESS_SETTINGS.ownership, ownership);
  return {};
}

/**
 * Returns the settings that the headers of a CreateBucket ask for.
 * @param call has the bucket as it would be
 */
export function accessSettingsOfNewBucket(call: BucketCall): Map<string, string> {
  const { bucket, request } = call;
  const header = 'x-amz-object-ownership';
  const ownership = request.headers.get(header) ? readChoiceParameter(request.headers, header, OWNERSHIPS) : undefined;
  const acl = call.authoriser.rulesOf(bucket).ignoresAcls
    ? PRIVATE_ACL
    : aclOfHeaders(call, request.headers, undefined);
  const stored = encodeBucketAcl(acl);
  const settings = new Map<string, string>();
  if (ownership === 'BucketOwnerEnforced' && grantsToOthers(acl)) {
    throw new S3Error('InvalidBucketAclWithObjectOwnership');
  }
  checkNotBlocked(call, acl);
  if (ownership !== undefined) {
    demand(call, { action: 's3:PutBucketOwnershipControls', bucket });
    settings.set(ACCESS_SETTINGS.ownership, ownership);
  }
  if (stored !== undefined) {
    demand(call, { action: 's3:PutBucketAcl', bucket });
    settings.set(ACCESS_SETTINGS.acl, stored);
  }
  return settings;
}
