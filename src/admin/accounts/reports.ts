/** Describes users, groups, roles and access keys for the commands. No report contains a secret. */
import { lostUser } from '../../namespace/accounts/account-store.js';
import { hasPolicy, keysOfUser, referrers } from '../../namespace/accounts/references.js';
import type { AccessKey, AccountView, Group, Role, User } from '../../namespace/api/accounts.js';
import type { Buckets } from '../../namespace/api/object-store.js';
import type {
  GroupDetails,
  GroupReport,
  KeyReport,
  MissingReport,
  RoleReport,
  UserDetails,
  UserReport,
} from './account-report.js';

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

/** A key whose user is missing is still listed, so that it can be deleted. */
export function keyReport({ view, nowSeconds }: AccountsAt, key: AccessKey): KeyReport {
  const { id, user, createdSeconds, expiresSeconds } = key;
  const { policies, groups, uid, gid, disabled } = view.user(user) ?? lostUser(user);
  const expired = expiresSeconds !== undefined && expiresSeconds <= nowSeconds;
  return {
    access_key: id,
    user,
    admin: allPolicies(view, policies, groups).includes('admin'),
    uid,
    gid,
    created_at: createdSeconds,
    expires_at: expiresSeconds ?? null,
    state: expired ? 'expired' : key.disabled ? 'disabled' : disabled ? 'user-disabled' : 'active',
  };
}

export function userReport(view: AccountView, { name, disabled, uid, gid, policies, groups }: User): UserReport {
  return { user: name, arn: `${ARN_PREFIX}user/${name}`, disabled, uid, gid, policies, groups, ...missing(view, policies, groups) };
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
  return { ...groupReport(view, group, members.length), members, roles: referrers(view.roles(), 'trustedGroups', group.name) };
}

export function roleReport(view: AccountView, role: Role): RoleReport {
  return {
    role: role.name,
    arn: `${ARN_PREFIX}role/${role.name}`,
    policies: role.policies,
    trusted_users: role.trustedUsers,
    trusted_groups: role.trustedGroups,
    max_session_seconds: role.sessionSecondsMax,
    created_at: role.createdSeconds,
    ...missing(view, role.policies),
  };
}
