/** Describes users, groups, roles, policies and access keys, as `--json` prints them. Times are seconds since 1970. */
import * as v from 'valibot';
import { text, about, flag, count, type Infer, texts } from '../../base/data/schemas.js';
import { lostUser } from '../../engine/objects/accounts/account-store.js';
import { hasPolicy, keysOfUser, referrers } from '../../engine/objects/accounts/references.js';
import type { AccessKey, AccountView, Group, Role, User } from '../../engine/namespace/api/accounts.js';
import type { Buckets } from '../../engine/namespace/api/object-store.js';

/** An access key without its secret. */
export const keyReportSchema = v.object({
  access_key: text,
  user: text,
  admin: about('The policy "admin" is attached to the user, or to one of the user\'s groups.', flag),
  uid: count,
  gid: count,
  created_at: count,
  expires_at: v.nullable(count),
  state: about(
    'Only an active key is accepted.',
    v.picklist(['active', 'disabled', 'expired', 'user-disabled', 'secret-lost']),
  ),
  restricted: about("The key has a policy of its own, which narrows its user's access.", v.optional(flag)),
});
export type KeyReport = Infer<typeof keyReportSchema>;

export const newKeyReportSchema = v.object({
  ...keyReportSchema.entries,
  secret_key: text,
  policies: about("The policies of the key's user.", texts),
  groups: texts,
});
export type NewKeyReport = Infer<typeof newKeyReportSchema>;

/** The answer to the rotation of an access key: the new key with its secret, and the old key. */
export const rotationReportSchema = v.object({
  ...newKeyReportSchema.entries,
  old_key: keyReportSchema,
  warnings: v.optional(texts),
});
export type RotationReport = Infer<typeof rotationReportSchema>;

/**
 * The groups and policies that a user, group or role refers to although they do not exist. Its requests are refused if
 * there are any.
 */
export const missingReportSchema = v.object({ missing_groups: texts, missing_policies: texts });
export type MissingReport = Infer<typeof missingReportSchema>;

export const userReportSchema = v.object({
  ...missingReportSchema.entries,
  user: text,
  arn: text,
  disabled: flag,
  uid: count,
  gid: count,
  policies: texts,
  groups: texts,
});
export type UserReport = Infer<typeof userReportSchema>;

export const userDetailsSchema = v.object({
  ...userReportSchema.entries,
  keys: v.array(keyReportSchema),
  roles: about("The roles that trust the user, or one of the user's groups.", texts),
  buckets: about('The buckets that the user owns.', texts),
});
export type UserDetails = Infer<typeof userDetailsSchema>;

export const groupReportSchema = v.object({
  ...missingReportSchema.entries,
  group: text,
  policies: texts,
  member_count: count,
});
export type GroupReport = Infer<typeof groupReportSchema>;

export const groupDetailsSchema = v.object({
  ...groupReportSchema.entries,
  members: texts,
  roles: about('The roles that trust the group.', texts),
});
export type GroupDetails = Infer<typeof groupDetailsSchema>;

export const roleReportSchema = v.object({
  ...missingReportSchema.entries,
  role: text,
  arn: text,
  policies: texts,
  trusted_users: texts,
  trusted_groups: texts,
  trust_policy: about(
    "The role's trust policy. Absent in a list and if the role has none, and empty if it was damaged.",
    v.optional(text),
  ),
  max_session_seconds: count,
  created_at: count,
});
export type RoleReport = Infer<typeof roleReportSchema>;

export const policyReportSchema = v.object({
  policy: text,
  built_in: flag,
  attachment_count: about('The number of users, groups and roles that it is attached to.', count),
});
export type PolicyReport = Infer<typeof policyReportSchema>;

/** The users, groups and roles to which a policy is attached. */
export const holdersSchema = v.object({ users: texts, groups: texts, roles: texts });
export type Holders = Infer<typeof holdersSchema>;

export const policyDetailsSchema = v.object({
  ...policyReportSchema.entries,
  ...holdersSchema.entries,
  document: about('The JSON text.', text),
  warnings: about('When a policy is stored, these name its parts that have no effect.', v.optional(texts)),
});
export type PolicyDetails = Infer<typeof policyDetailsSchema>;

/** The answer to attaching or detaching policies: the policies, and the users, groups and roles concerned. */
export const attachmentReportSchema = v.object({ ...holdersSchema.entries, policies: texts });
export type AttachmentReport = Infer<typeof attachmentReportSchema>;

export const importReportSchema = v.object({
  dry_run: flag,
  counts: v.array(
    v.object({
      kind: v.picklist(['policy', 'group', 'user', 'key']),
      created: count,
      replaced: count,
      unchanged: count,
      skipped: count,
    }),
  ),
  missing: about(
    'The valid keys of imported users that the archive lacks. MinIO may have revoked them.',
    v.optional(texts),
  ),
  skipped: about('What was not imported, with the reason.', texts),
  warnings: about('What was imported with a difference.', texts),
  omitted: about('The number of further sentences, for which the lists have no room.', count),
});
export type ImportReport = Infer<typeof importReportSchema>;

const ARN_PREFIX = 'arn:aws:iam::000000000000:';

/** The accounts at one time, in seconds since 1970. */
export interface AccountsAt {
  readonly view: AccountView;
  readonly nowSeconds: number;
}

function allPolicies(view: AccountView, policies: readonly string[], groups: readonly string[]): string[] {
  return [...new Set([...policies, ...groups.flatMap((name) => view.group(name)?.policies ?? [])])];
}

function missing(view: AccountView, policies: readonly string[], groups: readonly string[] = []): MissingReport {
  return {
    missing_groups: groups.filter((name) => view.group(name) === undefined),
    missing_policies: allPolicies(view, policies, groups).filter((name) => !hasPolicy(view, name)),
  };
}

function keyState(key: AccessKey, isUserDisabled: boolean, nowSeconds: number): KeyReport['state'] {
  if (key.unopened !== undefined) return 'secret-lost';
  if (key.expiresSeconds !== undefined && key.expiresSeconds <= nowSeconds) return 'expired';
  if (key.disabled) return 'disabled';
  return isUserDisabled ? 'user-disabled' : 'active';
}

/** Describes an access key. A key whose user is missing is still listed, so that it can be deleted. */
export function keyReport({ view, nowSeconds }: AccountsAt, key: AccessKey): KeyReport {
  const { id, user, createdSeconds, expiresSeconds } = key;
  const { policies, groups, uid, gid, disabled } = view.user(user) ?? lostUser(user);
  const report = {
    access_key: id,
    user,
    admin: allPolicies(view, policies, groups).includes('admin'),
    uid,
    gid,
    created_at: createdSeconds,
    expires_at: expiresSeconds ?? null,
    state: keyState(key, disabled, nowSeconds),
  };
  return key.policy === undefined ? report : { ...report, restricted: true };
}

export function userReport(view: AccountView, { name, disabled, uid, gid, policies, groups }: User): UserReport {
  return {
    user: name,
    arn: `${ARN_PREFIX}user/${name}`,
    disabled,
    uid,
    gid,
    policies,
    groups,
    ...missing(view, policies, groups),
  };
}

export function userDetails(at: AccountsAt, buckets: Buckets, user: User): UserDetails {
  const { view } = at;
  const trusts = ({ trustedUsers, trustedGroups }: Role): boolean =>
    trustedUsers.includes(user.name) || trustedGroups.some((group) => user.groups.includes(group));
  const keys = keysOfUser(view, user.name).sort((a, b) => a.createdSeconds - b.createdSeconds);
  const roles = view.roles().filter(trusts);
  return {
    ...userReport(view, user),
    keys: keys.map((key) => keyReport(at, key)),
    roles: roles.map(({ name }) => name).sort(),
    buckets: buckets.all().flatMap(({ name, owner }) => (owner === user.name ? [name] : [])),
  };
}

export function groupReport(view: AccountView, { name, policies }: Group, members: number): GroupReport {
  return { group: name, policies, member_count: members, ...missing(view, policies) };
}

export function groupDetails(view: AccountView, group: Group): GroupDetails {
  const members = referrers(view.users(), 'groups', group.name);
  return {
    ...groupReport(view, group, members.length),
    members,
    roles: referrers(view.roles(), 'trustedGroups', group.name),
  };
}

export function roleReport(view: AccountView, role: Role, withTrustPolicy = true): RoleReport {
  const trust = withTrustPolicy ? view.trustPolicy(role.name) : undefined;
  return {
    role: role.name,
    arn: `${ARN_PREFIX}role/${role.name}`,
    policies: role.policies,
    trusted_users: role.trustedUsers,
    trusted_groups: role.trustedGroups,
    ...(trust && { trust_policy: trust.document }),
    max_session_seconds: role.sessionSecondsMax,
    created_at: role.createdSeconds,
    ...missing(view, role.policies),
  };
}
