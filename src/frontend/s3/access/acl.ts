/** The ACL of a bucket or an object: its stored form, and the actions that its grants allow. */
import * as v from 'valibot';
import { bucketAclId } from '../../../engine/namespace/api/access-settings.js';
import { ACL_ENTRY, type Bucket, type Metadata } from '../../../engine/namespace/api/object-store.js';
import type { PolicyAction } from '../policy/actions.js';

export const PERMISSIONS = ['FULL_CONTROL', 'READ', 'WRITE', 'READ_ACP', 'WRITE_ACP'] as const;
export type Permission = (typeof PERMISSIONS)[number];

/**
 * The bucket's owner is not stored by name, so that a former owner keeps no grant. `log-delivery` is a group without
 * members.
 */
const GROUPS = ['bucket-owner', 'everyone', 'authenticated', 'log-delivery'] as const;
export type Grantee = (typeof GROUPS)[number] | { readonly user: string };

export interface Grant {
  readonly to: Grantee;
  readonly permission: Permission;
}

export interface S3Acl {
  /** The user who owns an object, unless that is the bucket's owner. */
  readonly owner?: string | undefined;
  readonly grants: readonly Grant[];
}

/** The default ACL, which gives only the bucket's owner any rights. */
export const PRIVATE_ACL: S3Acl = { grants: [{ to: 'bucket-owner', permission: 'FULL_CONTROL' }] };

export function isPrivateAcl({ owner, grants }: S3Acl): boolean {
  return (
    owner === undefined &&
    grants.length === 1 &&
    grants[0]?.to === 'bucket-owner' &&
    grants[0].permission === 'FULL_CONTROL'
  );
}

/** Whether a grant is to the public. AWS also counts all users with a key as the public. */
export const isPublicGrant = ({ to }: Grant): boolean => to === 'everyone' || to === 'authenticated';

const storedSchema = v.object({
  bucket: v.string(),
  owner: v.optional(v.string()),
  grants: v.array(
    v.object({
      to: v.union([v.picklist(GROUPS), v.object({ user: v.string() })]),
      permission: v.picklist(PERMISSIONS),
    }),
  ),
});

/**
 * Returns the stored form of an object's ACL, which names its bucket. Returns undefined for the private ACL, which is
 * not stored.
 */
export function encodeS3Acl(bucket: Bucket, acl: S3Acl): string | undefined {
  return isPrivateAcl(acl) ? undefined : JSON.stringify({ bucket: bucketAclId(bucket), ...acl });
}

/** Works like `encodeS3Acl` for a bucket's own ACL, which is in the bucket's row and so need not name it. */
export function encodeBucketAcl(acl: S3Acl): string | undefined {
  return isPrivateAcl(acl) ? undefined : JSON.stringify({ bucket: '', ...acl });
}

/** Root can store anything through the mount. What is not valid grants nothing. */
function decode(text: string | undefined, id: string): S3Acl {
  if (text === undefined) return PRIVATE_ACL;
  const { success, output } = v.safeParse(v.pipe(v.string(), v.parseJson(), storedSchema), text);
  return success && output.bucket === id ? { owner: output.owner, grants: output.grants } : PRIVATE_ACL;
}

export const decodeS3Acl = (bucket: Bucket, metadata: Metadata): S3Acl =>
  decode(metadata.get(ACL_ENTRY), bucketAclId(bucket));
export const decodeBucketAcl = (text: string | undefined): S3Acl => decode(text, '');

type Needs = Readonly<Partial<Record<PolicyAction, Permission>>>;

/** The permission in a bucket's ACL that allows each action. */
export const BUCKET_PERMISSIONS: Needs = {
  's3:ListBucket': 'READ',
  's3:ListBucketVersions': 'READ',
  's3:ListBucketMultipartUploads': 'READ',
  's3:PutObject': 'WRITE',
  's3:DeleteObject': 'WRITE',
  's3:GetBucketAcl': 'READ_ACP',
  's3:PutBucketAcl': 'WRITE_ACP',
};

/** The permission in an object's ACL that allows each action. */
export const OBJECT_PERMISSIONS: Needs = {
  's3:GetObject': 'READ',
  's3:GetObjectVersion': 'READ',
  's3:GetObjectAttributes': 'READ',
  's3:GetObjectVersionAttributes': 'READ',
  's3:GetObjectAcl': 'READ_ACP',
  's3:GetObjectVersionAcl': 'READ_ACP',
  's3:PutObjectAcl': 'WRITE_ACP',
  's3:PutObjectVersionAcl': 'WRITE_ACP',
};

/** What the owner of an object may do, whatever its ACL grants. */
export const OBJECT_OWNER_ACTIONS: ReadonlySet<PolicyAction> = new Set([
  's3:GetObjectAcl',
  's3:GetObjectVersionAcl',
  's3:PutObjectAcl',
  's3:PutObjectVersionAcl',
  's3:GetObjectTagging',
  's3:GetObjectVersionTagging',
  's3:PutObjectTagging',
  's3:PutObjectVersionTagging',
  's3:DeleteObjectTagging',
  's3:DeleteObjectVersionTagging',
] as const);
