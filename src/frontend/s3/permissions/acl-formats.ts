/** Reads an ACL from the headers or the XML of a request, and writes it as XML. */
import { PERMISSIONS, type S3Acl, type Grant, type Grantee, type Permission } from '../access/acl.js';
import { invalidArgument, type BucketCall } from '../calls/call.js';
import { userXml } from '../calls/formats.js';
import { S3Error } from '../protocol/errors.js';
import { element, group, xmlDocument, type XmlElement } from '../protocol/xml.js';

/** The grants of one ACL, as on AWS. */
const GRANTS_MAX = 100;

type Headers = ReadonlyMap<string, string>;
type Place = Pick<BucketCall, 'store' | 'bucket'>;

const CANNED = 'x-amz-acl';
const grantHeader = (permission: Permission): string => `x-amz-grant-${permission.toLowerCase().replace('_', '-')}`;
export const ACL_HEADERS = [CANNED, ...PERMISSIONS.map(grantHeader)];

const GROUP_URIS = {
  everyone: 'http://acs.amazonaws.com/groups/global/AllUsers',
  authenticated: 'http://acs.amazonaws.com/groups/global/AuthenticatedUsers',
  'log-delivery': 'http://acs.amazonaws.com/groups/s3/LogDelivery',
} as const;

const grantsTo = (to: Grantee, ...permissions: Permission[]): Grant[] =>
  permissions.map((permission) => ({ to, permission }));

/** The grants of each canned ACL, besides the owner's full control. */
const CANNED_GRANTS = new Map<string, readonly Grant[]>([
  ['private', []],
  ['aws-exec-read', []],
  ['public-read', grantsTo('everyone', 'READ')],
  ['public-read-write', grantsTo('everyone', 'READ', 'WRITE')],
  ['authenticated-read', grantsTo('authenticated', 'READ')],
  ['bucket-owner-read', grantsTo('bucket-owner', 'READ')],
  ['bucket-owner-full-control', grantsTo('bucket-owner', 'FULL_CONTROL')],
  ['log-delivery-write', grantsTo('log-delivery', 'WRITE', 'READ_ACP')],
]);

/** Returns the name of the canned ACL that the headers ask for, if any. */
export const cannedName = (headers: Headers): string | undefined => headers.get(CANNED)?.toLowerCase() || undefined;
/** Whether the headers give an ACL, either canned or as grants. */
export const namesAcl = (headers: Headers): boolean => ACL_HEADERS.some((name) => headers.get(name));

/**
 * Returns the ACL that a name such as `public-read` stands for.
 * @param owner undefined for the bucket's owner
 */
export function cannedAcl(name: string, owner: string | undefined): S3Acl {
  const grants = CANNED_GRANTS.get(name);
  if (grants === undefined) throw invalidArgument(CANNED, name, 'is not a canned ACL');
  if (owner !== undefined) return { owner, grants: [...grantsTo({ user: owner }, 'FULL_CONTROL'), ...grants] };
  return { grants: [...grantsTo('bucket-owner', 'FULL_CONTROL'), ...grants.filter(({ to }) => to !== 'bucket-owner')] };
}

function granteeOf({ store, bucket }: Place, type: string, value: string): Grantee {
  if (type === 'emailaddress') throw new S3Error('UnresolvableGrantByEmailAddress');
  if (type === 'id' && value === bucket.owner) return 'bucket-owner';
  if (type === 'id' && store.accounts.user(value) !== undefined) return { user: value };
  const name = (['everyone', 'authenticated', 'log-delivery'] as const).find((each) => GROUP_URIS[each] === value);
  if (type === 'uri' && name !== undefined) return name;
  throw invalidArgument(
    'Grantee',
    value,
    'must be the id of a user, which is its name, or the URI of a predefined group',
  );
}

function limited(owner: string | undefined, grants: readonly Grant[]): S3Acl {
  if (grants.length > GRANTS_MAX) throw new S3Error('MalformedACLError', `An ACL has at most ${GRANTS_MAX} grants.`);
  return { owner, grants };
}

function grantsOfHeader(place: Place, permission: Permission, header: string): Grant[] {
  // A user's name may contain a comma.
  return (header.match(/(?:[^,"]|"[^"]*")+/g) ?? []).map((item) => {
    const equals = item.indexOf('=');
    const value = item.slice(equals + 1).trim();
    return {
      to: granteeOf(place, item.slice(0, Math.max(equals, 0)).trim().toLowerCase(), value.replace(/^"(.*)"$/, '$1')),
      permission,
    };
  });
}

/**
 * Returns the ACL that the headers ask for, which by default is `private`.
 * @param owner undefined for the bucket's owner
 */
export function aclOfHeaders(place: Place, headers: Headers, owner: string | undefined): S3Acl {
  const canned = cannedName(headers);
  const grants = PERMISSIONS.flatMap((permission) =>
    grantsOfHeader(place, permission, headers.get(grantHeader(permission)) ?? ''),
  );
  if (grants.length === 0) return cannedAcl(canned ?? 'private', owner);
  if (canned !== undefined) throw new S3Error('InvalidRequest', 'A request cannot have both a canned ACL and grants.');
  return limited(owner, grants);
}

/**
 * Parses an AccessControlPolicy document.
 * @param owner undefined for the bucket's owner
 */
export function aclOfXml(place: Place, document: XmlElement, owner: string | undefined): S3Acl {
  const named = document.only('Owner', 'AccessControlList').optional('Owner')?.optional('ID')?.text.trim();
  if (named !== undefined && named !== (owner ?? place.bucket.owner)) {
    throw new S3Error('AccessDenied', 'An ACL cannot change the owner.');
  }
  const grants = (document.optional('AccessControlList')?.only('Grant').children ?? []).map((grant) => {
    const grantee = grant.only('Grantee', 'Permission').required('Grantee');
    const name = grantee.optional('ID') ?? grantee.optional('URI') ?? grantee.required('EmailAddress');
    return {
      to: granteeOf(place, name.name.toLowerCase(), name.text.trim()),
      permission: grant.required('Permission').oneOf(PERMISSIONS),
    };
  });
  return limited(owner, grants);
}

function granteeXml(to: Grantee, bucketOwner: string): string {
  const typed = (type: string, content: string): string =>
    `<Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="${type}">${content}</Grantee>`;
  if (typeof to === 'string' && to !== 'bucket-owner') return typed('Group', element('URI', GROUP_URIS[to]));
  const user = typeof to === 'string' ? bucketOwner : to.user;
  return typed('CanonicalUser', element('ID', user) + element('DisplayName', user));
}

const isGroup = ({ to }: Grant): number => Number(typeof to === 'string' && to !== 'bucket-owner');

/** Returns an ACL as an AccessControlPolicy document. The grants to groups come first. */
export function aclDocument({ owner, grants }: S3Acl, bucketOwner: string): string {
  const list = [...grants]
    .sort((a, b) => isGroup(b) - isGroup(a))
    .map(({ to, permission }) => group('Grant', granteeXml(to, bucketOwner), element('Permission', permission)));
  return xmlDocument(
    'AccessControlPolicy',
    userXml('Owner', owner ?? bucketOwner),
    group('AccessControlList', ...list),
  );
}
