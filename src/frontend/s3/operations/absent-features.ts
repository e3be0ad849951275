/**
 * Handles the features of Amazon S3 that this server lacks. A request that asks for one is refused. A request that only reads the state of
 * one, or sets it to what the server does anyway, gets the answer of a bucket that does not use the feature.
 */
import type { S3Response } from '../api/exchange.js';
import { invalidArgument, notImplemented, optionalDocument, type BucketCall } from '../calls/call.js';
import { userXml } from '../calls/formats.js';
import { S3Error, type S3ErrorCode } from '../protocol/errors.js';
import { element, group, xmlDocument, type XmlElement } from '../protocol/xml.js';
import { headObject } from '../versions/naming.js';

/** The headers that ask for a missing feature unless they have one of these values. */
const ACCEPTED_VALUES: ReadonlyMap<string, readonly string[]> = new Map([
  ['x-amz-acl', ['private', 'bucket-owner-full-control']],
  ['x-amz-storage-class', ['standard']],
  ['x-amz-object-ownership', ['bucketownerenforced']],
  ['x-amz-bucket-namespace', ['global']],
]);

const CANNED_ACL = /^(private|public-read(-write)?|(authenticated|aws-exec)-read|bucket-owner-(read|full-control)|log-delivery-write)$/i;

/** The beginnings of the headers that always ask for one. */
const REFUSED = new RegExp(
  `^content-range$|^x-amz-(${[
    '(copy-source-)?server-side-encryption',
    'object-lock-(?!(mode|retain-until-date|legal-hold)$)',
    'grant-',
    'website-redirect-location',
    'write-offset-bytes',
    'rename-source',
    'mfa',
    'checksum-(md5|sha512|xxhash)',
  ].join('|')})`,
);

/**
 * @param headers those of a request, or the fields of a form
 * @throws S3Error NotImplemented
 */
export function refuseAbsentFeatures(headers: ReadonlyMap<string, string>): void {
  for (const [name, value] of headers) {
    const accepted = ACCEPTED_VALUES.get(name);
    if (name === 'x-amz-acl' && value !== '' && !CANNED_ACL.test(value)) throw invalidArgument(name, value, 'is not a canned ACL');
    // The value of another header may be a secret key, so the message does not repeat it.
    if (accepted === undefined && REFUSED.test(name)) throw notImplemented(`The feature that the header ${name} asks for`);
    if (accepted !== undefined && value !== '' && !accepted.includes(value.toLowerCase())) throw notImplemented(`"${name}: ${value}"`);
  }
}

/** Returns an operation that reports a missing configuration. */
export function lacking(code: S3ErrorCode): (call: BucketCall) => never {
  return ({ bucket }) => {
    throw new S3Error(code, undefined, { fields: { BucketName: bucket.name } });
  };
}

/** Returns an operation that reports a configuration which never changes. */
export function fixed(root: string, ...children: readonly string[]): () => S3Response {
  return () => ({ xml: xmlDocument(root, ...children) });
}

async function checkTargetExists(call: BucketCall): Promise<void> {
  if (call.request.key !== '') await headObject(call);
}

/** The owner of a bucket owns all its objects, and has the only grant. */
export async function getAcl(call: BucketCall): Promise<S3Response> {
  await checkTargetExists(call);
  const { owner } = call.bucket;
  const type = 'xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser"';
  const grantee = `<Grantee ${type}>${element('ID', owner)}${element('DisplayName', owner)}</Grantee>`;
  const grants = group('AccessControlList', group('Grant', grantee, element('Permission', 'FULL_CONTROL')));
  return { xml: xmlDocument('AccessControlPolicy', userXml('Owner', owner), grants) };
}

function grantsOnlyOwner(policy: XmlElement, owner: string): boolean {
  const grants = policy.optional('AccessControlList')?.all('Grant') ?? [];
  const isOwners = (grant: XmlElement): boolean =>
    grant.required('Grantee').optional('ID')?.text === owner && grant.required('Permission').text === 'FULL_CONTROL';
  return (policy.optional('Owner')?.optional('ID')?.text ?? owner) === owner && grants.length > 0 && grants.every(isOwners);
}

/** Accepts only the ACL that `getAcl` reports. `refuseAbsentFeatures` has checked the headers. */
export async function putAcl(call: BucketCall): Promise<S3Response> {
  const policy = await optionalDocument(call, 'AccessControlPolicy');
  await checkTargetExists(call);
  if (policy === undefined && !call.request.headers.has('x-amz-acl'))
    throw invalidArgument('x-amz-acl', undefined, 'or a body is required');
  if (policy !== undefined && !grantsOnlyOwner(policy, call.bucket.owner))
    throw notImplemented("An ACL other than full control for the bucket's owner");
  return {};
}
