/** The settings of a bucket that concern access. Both the S3 API and `ostraka bucket` use them. */
import type { BucketRow } from '../../../metadata/index/schema/bucket-rows.js';

/** The names under which a bucket stores its access settings. */
export const ACCESS_SETTINGS = {
  /** The document as it was given. */
  policy: 'policy',
  acl: 'acl',
  /** The operator's choice, `on` or `off`. Without one, ACLs are off in a bucket from MinIO. */
  acls: 'acls',
  ownership: 'ownership',
  /** The names of the Block Public Access settings that are on, separated by commas. */
  publicBlocks: 'public-access-block',
  /**
   * Marks a bucket whose objects may have ACLs. It is set before the first object of the bucket gets an ACL. It is
   * empty, or holds what `bucketAclId` returns.
   */
  objectAcls: 'object-acls',
  /**
   * The id that ties ACLs to the bucket. It holds what `bucketAclId` returned before the bucket first moved, because
   * the bucket has another directory in each partition.
   */
  aclId: 'acl-id',
} as const;

export const WEBSITE_SETTING = 'website';
/**
 * The setting for a website's private files. If it is `refuse`, anonymous requests get no private file. It is `serve`
 * by the operator's choice, and absent in websites of release 0.3.0.
 */
export const PRIVATE_FILES_SETTING = 'private-files';

/**
 * Returns the id by which ACLs name their bucket. An ACL names its bucket, so that it grants nothing once its file was
 * moved to another, or its directory was published again.
 */
export function bucketAclId({ name, directory, createdSeconds, settings }: BucketRow): string {
  const stored = settings.get(ACCESS_SETTINGS.objectAcls) ?? '';
  return stored === '' ? (settings.get(ACCESS_SETTINGS.aclId) ?? `${name}/${directory}/${createdSeconds}`) : stored;
}

/** Returns a bucket whose settings keep the ACLs of its objects valid in a copy, which has another directory. */
export function withAclId(bucket: BucketRow): BucketRow {
  if (bucket.settings.get(ACCESS_SETTINGS.objectAcls) !== '') return bucket;
  return { ...bucket, settings: new Map(bucket.settings).set(ACCESS_SETTINGS.objectAcls, bucketAclId(bucket)) };
}

/** The settings that say who may use a bucket. */
const PERMISSIONS: readonly string[] = [
  ACCESS_SETTINGS.policy,
  ACCESS_SETTINGS.acl,
  ACCESS_SETTINGS.acls,
  ACCESS_SETTINGS.ownership,
  ACCESS_SETTINGS.publicBlocks,
  WEBSITE_SETTING,
  PRIVATE_FILES_SETTING,
];

export const hasSameAccess = (one: BucketRow, other: BucketRow): boolean =>
  one.owner === other.owner && PERMISSIONS.every((name) => one.settings.get(name) === other.settings.get(name));

/**
 * Returns an earlier state of a bucket with the owner and the permissions of a later one (I24).
 * @param later undefined if the bucket was deleted, which leaves it to the administrators
 */
export function withAccessOf(earlier: BucketRow, later: BucketRow | undefined): BucketRow {
  const given = later?.settings ?? new Map([[ACCESS_SETTINGS.acls, 'off']]);
  const others = [...earlier.settings].filter(([name]) => !PERMISSIONS.includes(name));
  const permissions = [...given].filter(([name]) => PERMISSIONS.includes(name));
  return { ...earlier, owner: later?.owner ?? '', settings: new Map([...others, ...permissions]) };
}
