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
  /**
   * Marks a bucket whose public ACLs have no effect, unless the operator allows them. It is set together with the first
   * ACL, so only a bucket that had ACLs in release 0.6.0 lacks it.
   */
  ignoresPublicAcls: 'ignores-public-acls',
  /**
   * `on` if the permissions of the files bind the bucket's users. `off` is the operator's choice, and a directory that
   * release 0.6.0 has published has neither.
   */
  filePermissions: 'file-permissions',
  /** `serve` if the operator exempts the public from the permissions of the files. */
  privateFiles: 'private-files',
  /** See `held-access.ts`. */
  hold: 'access-hold',
  /** The `LocalAccess` that the operator last gave to the bucket's directory, as JSON. */
  localAccess: 'local-access',
  /** Marks a bucket whose directory has gone back to a state from before that. */
  reopened: 'reopened',
} as const;

/** The local users who may enter a directory that was made for its bucket. */
export interface LocalAccess {
  /** By default, the directory keeps its owner. */
  readonly uid?: number | undefined;
  readonly group?: number | undefined;
}

export const WEBSITE_SETTING = 'website';

/**
 * On whose behalf a call uses a bucket's files: a user, or the public. The uid and gid of a bucket take the place of a
 * user's.
 */
export type FileRequester = { readonly uid: number; readonly gid: number } | 'public';

type Settings = BucketRow['settings'];

export const checksUsers = ({ settings }: BucketRow): boolean => settings.get(ACCESS_SETTINGS.filePermissions) === 'on';

/** Returns true if the permissions of the bucket's files bind the requester. */
export function obeysFilePermissions(bucket: BucketRow, requester: FileRequester): boolean {
  return requester === 'public' ? bucket.settings.get(ACCESS_SETTINGS.privateFiles) !== 'serve' : checksUsers(bucket);
}

const hasAcls = (settings: Settings): boolean =>
  settings.has(ACCESS_SETTINGS.acl) || settings.has(ACCESS_SETTINGS.objectAcls);

/** Returns true for a bucket of an earlier release whose public ACLs are still in force, without anybody's choice. */
export function keepsOldPublicAcls(settings: Settings): boolean {
  return hasAcls(settings) && !settings.has(ACCESS_SETTINGS.ignoresPublicAcls);
}

/** Marks the settings of a bucket that gets its first ACL. */
export function markFirstAcl(before: Settings, after: Map<string, string>): void {
  if (hasAcls(after) && !hasAcls(before)) after.set(ACCESS_SETTINGS.ignoresPublicAcls, '');
}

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
  ACCESS_SETTINGS.ignoresPublicAcls,
  ACCESS_SETTINGS.filePermissions,
  ACCESS_SETTINGS.privateFiles,
  ACCESS_SETTINGS.hold,
  ACCESS_SETTINGS.localAccess,
  WEBSITE_SETTING,
];

export function hasSameAccess(one: BucketRow, other: BucketRow): boolean {
  const hasSameUsers =
    one.owner === other.owner && one.files?.uid === other.files?.uid && one.files?.gid === other.files?.gid;
  return hasSameUsers && PERMISSIONS.every((name) => one.settings.get(name) === other.settings.get(name));
}

/** Returns an earlier state of a bucket with the owner, the uid and the permissions of a later one (I24). */
export function withLaterAccess(earlier: BucketRow, later: BucketRow): BucketRow {
  const { localAccess, reopened } = ACCESS_SETTINGS;
  const others = [...earlier.settings].filter(([name]) => !PERMISSIONS.includes(name));
  const permissions = [...later.settings].filter(([name]) => PERMISSIONS.includes(name));
  const settings = new Map([...others, ...permissions]);
  markFirstAcl(later.settings, settings);
  if (settings.get(localAccess) !== earlier.settings.get(localAccess)) settings.set(reopened, '');
  return { ...earlier, owner: later.owner, files: later.files, settings };
}
