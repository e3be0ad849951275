/**
 * The rules for changing accounts: valid names, valid references and the limits. Only references that a change adds are
 * checked, so that the operator can correct a row that refers to something which was lost.
 */
import { Buffer } from 'node:buffer';
import type { Random } from '../../../base/async/clock.js';
import { SEALED_MARK, type SecretSealer } from '../../../base/crypto/stored-secrets.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import type { OptionalFeature } from '../../../data/disk/identity/features.js';
import {
  BUILT_IN_POLICY_NAMES,
  KEY_ID,
  type AccessKey,
  type AccountEdit,
  type Group,
  type Provider,
  type Role,
  type StoredPolicy,
  type User,
} from '../../namespace/api/accounts.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import { ACCOUNT_LIMITS as MAX, ROLE_SESSION_SECONDS } from '../../namespace/limits.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { stage, TableView, type StagedTables, type Tables } from './account-tables.js';
import {
  groupNamed,
  hasPolicy,
  keyWithId,
  noSuch,
  providerNamed,
  referrers,
  roleNamed,
  userNamed,
  type AccountKind,
} from './references.js';
import { SUBCODES } from '../../../base/subcodes.js';

const TOKEN_SECRET_BYTES = 32;
const ROLE_ID_BYTES = 8;
/** An error message lists this many names of one kind. */
const NAMES_SHOWN = 5;

export interface AccountContext {
  readonly random: Random;
  readonly buckets: ReadonlyMap<number, Bucket>;
}

export function checkKeyId(id: string): void {
  if (!KEY_ID.test(id)) refuse('EINVAL', 'an access key has 3 to 128 letters, digits and characters of "+.@_-"');
}

export function checkAccountName(kind: AccountKind | 'provider', name: string): void {
  // The commands take lists of groups and policies with commas between them.
  const marks = kind === 'group' || kind === 'policy' ? '+=.@_-' : '+=,.@_-';
  if (!new RegExp(`^[\\w${marks}]{1,64}$`).test(name)) {
    refuse('EINVAL', `a ${kind} name has 1 to 64 letters, digits and characters of "${marks}"`);
  }
}

function checkLimit(count: number, limit: number, holder: string, items: string): void {
  if (count > limit) refuse('ENOSPC', `${holder} can have at most ${limit} ${items}`);
}

export function refuseBuiltInPolicy(name: string): void {
  if (BUILT_IN_POLICY_NAMES.includes(name)) {
    refuse('EINVAL', `the policy "${name}" is built in, and cannot be replaced or deleted`);
  }
}

/** @param users the names of what refers to the item, by their kind */
function checkUnused(problem: string, users: Record<string, readonly string[]>, hint: string): void {
  const parts = Object.entries(users).flatMap(([kind, names]) => {
    const shown = names.slice(0, NAMES_SHOWN).map((name) => `"${name}"`);
    const more = names.length > NAMES_SHOWN ? ` and ${names.length - NAMES_SHOWN} more` : '';
    return names.length === 0 ? [] : [`${kind}${names.length === 1 ? '' : 's'} ${shown.join(', ')}${more}`];
  });
  if (parts.length > 0) throw new OperatingError('EBUSY', `${problem} ${parts.join('; ')}`, { hint });
}

export class AccountTransaction extends TableView<StagedTables> implements AccountEdit {
  /** The optional features that the change needs, besides `s3`. */
  readonly features = new Set<OptionalFeature>();

  constructor(
    committed: Tables,
    private readonly context: AccountContext,
    readonly nowSeconds: number,
  ) {
    super(stage(committed));
  }

  get writesSecrets(): boolean {
    return this.tables.keys.written().some(({ unopened }) => unopened === undefined);
  }

  write(change: MetadataTransaction, seal: SecretSealer): void {
    for (const table of Object.values(this.tables)) table.write(change, seal);
  }

  /** Changes the rows in memory. */
  apply(): void {
    for (const table of Object.values(this.tables)) table.apply();
  }

  /** Returns the names sorted and without duplicates, after checking those that are not in `before`. */
  #references(kind: 'user' | 'group' | 'policy', names: readonly string[], before: readonly string[] = []): string[] {
    for (const name of names) {
      if (!before.includes(name) && !(kind === 'policy' ? hasPolicy(this, name) : this[kind](name) !== undefined)) {
        noSuch(kind, name);
      }
    }
    return [...new Set(names)].sort();
  }

  #policies(holder: string, names: readonly string[], before: readonly string[] | undefined): string[] {
    const policies = this.#references('policy', names, before);
    checkLimit(policies.length, MAX.attachedPolicies, holder, 'policies attached');
    return policies;
  }

  putUser(user: User, reuseName = false): User {
    const { name } = user;
    const before = this.user(name);
    if (before === undefined) this.#claimUserName(name, reuseName);
    const groups = this.#references('group', user.groups, before?.groups);
    checkLimit(groups.length, MAX.groupsOfUser, `the user "${name}"`, 'groups');
    return this.tables.users.set(name, {
      ...user,
      groups,
      policies: this.#policies(`the user "${name}"`, user.policies, before?.policies),
    });
  }

  #claimUserName(name: string, reuseName: boolean): void {
    const { users, deletedUsers } = this.tables;
    checkAccountName('user', name);
    if (deletedUsers.get(name) !== undefined) {
      if (!reuseName) {
        throw new OperatingError(
          'EEXIST',
          `"${name}" is the name of a deleted user, and ACLs and policies may still grant access to it`,
          {
            hint: 'Choose another name, or add --reuse-name to give the new user that access.',
            subcode: SUBCODES.nameOfDeletedUser,
          },
        );
      }
      deletedUsers.delete(name);
    }
    checkLimit(users.size + 1, MAX.users, 'a pool', 'users');
    // The limit applies here, so that deleting a user never fails for lack of room.
    checkLimit(users.size + deletedUsers.size + 1, MAX.userNames, 'a pool', 'names of present and deleted users');
    // If the row of an earlier user was lost, its keys must not become valid again.
    this.#dropReferencesTo(name);
  }

  #keysOf(name: string): AccessKey[] {
    return this.tables.keys.filter(({ user }) => user === name);
  }

  #dropReferencesTo(user: string): void {
    for (const { id } of this.#keysOf(user)) this.tables.keys.delete(id);
    for (const role of this.roles()) {
      if (role.trustedUsers.includes(user)) {
        this.tables.roles.set(role.name, { ...role, trustedUsers: role.trustedUsers.filter((name) => name !== user) });
      }
    }
  }

  deleteUser(name: string): void {
    userNamed(this, name);
    const owned = [...this.context.buckets.values()].filter(({ owner }) => owner === name).map((bucket) => bucket.name);
    const hint =
      'Delete the buckets, or give them to another user with "ostraka bucket set --owner". "ostraka user disable" works at once.';
    checkUnused(`the user "${name}" owns the`, { bucket: owned.sort() }, hint);
    this.#dropReferencesTo(name);
    this.tables.users.delete(name);
    this.tables.deletedUsers.set(name, { name });
  }

  putGroup({ name, policies }: Group): Group {
    const before = this.group(name);
    if (before === undefined) {
      checkAccountName('group', name);
      checkLimit(this.tables.groups.size + 1, MAX.groups, 'a pool', 'groups');
    }
    return this.tables.groups.set(name, {
      name,
      policies: this.#policies(`the group "${name}"`, policies, before?.policies),
    });
  }

  deleteGroup(name: string): void {
    groupNamed(this, name);
    checkUnused(
      `the group "${name}" is in use by`,
      { user: referrers(this.users(), 'groups', name), role: referrers(this.roles(), 'trustedGroups', name) },
      'First remove its members with "ostraka group remove", and the trust of roles with "ostraka role set --untrust-group".',
    );
    const mapping = this.providers().filter(({ settings }) => settings.groupMap.some(({ group }) => group === name));
    checkUnused(
      `the group "${name}" is mapped by`,
      { provider: mapping.map((provider) => provider.name) },
      'First change the mapping with "ostraka sso set --map-group".',
    );
    this.tables.groups.delete(name);
  }

  putRole(role: Omit<Role, 'id' | 'createdSeconds'>): Role {
    const { name, sessionSecondsMax } = role;
    const holder = `the role "${name}"`;
    const before = this.role(name);
    if (before === undefined) {
      checkAccountName('role', name);
      checkLimit(this.tables.roles.size + 1, MAX.roles, 'a pool', 'roles');
    }
    if (
      !Number.isInteger(sessionSecondsMax) ||
      sessionSecondsMax < ROLE_SESSION_SECONDS.min ||
      sessionSecondsMax > ROLE_SESSION_SECONDS.max
    ) {
      refuse('EINVAL', 'the longest session of a role must be between 15 minutes and 12 hours');
    }
    const trustedUsers = this.#references('user', role.trustedUsers, before?.trustedUsers);
    const trustedGroups = this.#references('group', role.trustedGroups, before?.trustedGroups);
    checkLimit(trustedUsers.length + trustedGroups.length, MAX.trustedByRole, holder, 'trusted users and groups');
    const others = this.roles().filter((other) => other.name !== name);
    for (const user of trustedUsers.filter((each) => before?.trustedUsers.includes(each) !== true)) {
      checkLimit(
        referrers(others, 'trustedUsers', user).length + 1,
        MAX.rolesOfUser,
        `the user "${user}"`,
        'roles that trust it by name',
      );
    }
    return this.tables.roles.set(name, {
      name,
      id: before?.id ?? `AROA${this.#randomHex(ROLE_ID_BYTES).toUpperCase()}`,
      policies: this.#policies(holder, role.policies, before?.policies),
      trustedUsers,
      trustedGroups,
      sessionSecondsMax,
      createdSeconds: before?.createdSeconds ?? this.nowSeconds,
    });
  }

  deleteRole(name: string): void {
    roleNamed(this, name);
    this.setTrustPolicy(name, undefined);
    this.tables.roles.delete(name);
  }

  setTrustPolicy(name: string, document: string | undefined): void {
    const { trustPolicies } = this.tables;
    checkLimit(Buffer.byteLength(document ?? ''), MAX.trustPolicyBytes, 'a trust policy', 'bytes');
    if (document !== undefined) this.features.add('single-sign-on');
    if (document !== undefined) trustPolicies.set(name, { name, roleId: roleNamed(this, name).id, document });
    else if (trustPolicies.get(name) !== undefined) trustPolicies.delete(name);
  }

  putProvider(provider: Provider): Provider {
    const { name, settings } = provider;
    const before = this.provider(name);
    if (before === undefined) {
      checkAccountName('provider', name);
      checkLimit(this.tables.providers.size + 1, MAX.providers, 'a pool', 'providers');
    }
    const mapped = (each: Provider | undefined): string[] => each?.settings.groupMap.map(({ group }) => group) ?? [];
    this.#references('group', mapped(provider), mapped(before));
    checkLimit(Buffer.byteLength(JSON.stringify(settings)), MAX.providerBytes, 'a provider', 'bytes of settings');
    this.features.add('single-sign-on');
    return this.tables.providers.set(name, provider);
  }

  deleteProvider(name: string): Provider {
    const provider = providerNamed(this, name);
    this.tables.providers.delete(name);
    return provider;
  }

  putPolicy({ name, document }: StoredPolicy): StoredPolicy {
    checkAccountName('policy', name);
    refuseBuiltInPolicy(name);
    checkLimit(Buffer.byteLength(document), MAX.policyBytes, 'a policy', 'bytes');
    const policy = this.tables.policies.set(name, { name, document });
    const all = this.policies();
    checkLimit(all.length, MAX.policies, 'a pool', 'policies');
    const bytes = all.reduce((sum, each) => sum + Buffer.byteLength(each.document), 0);
    checkLimit(bytes, MAX.allPolicyBytes, 'a pool', 'bytes of policies');
    return policy;
  }

  deletePolicy(name: string): void {
    refuseBuiltInPolicy(name);
    if (this.policy(name) === undefined) noSuch('policy', name);
    const holders = (all: readonly Group[]): string[] => referrers(all, 'policies', name);
    checkUnused(
      `the policy "${name}" is attached to`,
      { user: holders(this.users()), group: holders(this.groups()), role: holders(this.roles()) },
      'First detach it with "ostraka policy detach".',
    );
    this.tables.policies.delete(name);
  }

  addKey({ id, secret, user, expiresSeconds, policy }: Parameters<AccountEdit['addKey']>[0]): AccessKey {
    checkKeyId(id);
    if (secret.startsWith(SEALED_MARK)) refuse('EINVAL', 'a secret key cannot begin with a control character');
    if (this.accessKey(id) !== undefined) refuse('EEXIST', `the access key ${id} exists`);
    userNamed(this, user);
    // Regular rotation must not fill the user's allowance of keys.
    if (this.#keysOf(user).length >= MAX.keysOfUser) {
      this.#dropExpiredKeys(user);
      checkLimit(this.#keysOf(user).length + 1, MAX.keysOfUser, `the user "${user}"`, 'access keys');
    }
    checkLimit(this.tables.keys.size + 1, MAX.keys, 'a pool', 'access keys, including expired ones');
    const tokenSecret = this.#randomHex(TOKEN_SECRET_BYTES);
    const key = { id, secret, user, createdSeconds: this.nowSeconds, disabled: false, expiresSeconds, tokenSecret };
    if (policy === undefined) return this.tables.keys.set(id, key);
    checkLimit(Buffer.byteLength(policy), MAX.policyBytes, 'a policy', 'bytes');
    const bytes = this.accessKeys().reduce((sum, each) => sum + (each.policy?.length ?? 0), policy.length);
    checkLimit(bytes, MAX.allKeyPolicyBytes, 'a pool', 'bytes of policies of access keys');
    this.features.add('key-policies');
    return this.tables.keys.set(id, { ...key, policy });
  }

  #dropExpiredKeys(user: string): void {
    for (const { id, expiresSeconds = Infinity } of this.#keysOf(user)) {
      if (expiresSeconds <= this.nowSeconds) this.tables.keys.delete(id);
    }
  }

  changeKey(id: string, change: Parameters<AccountEdit['changeKey']>[1]): AccessKey {
    return this.tables.keys.set(id, { ...keyWithId(this, id), ...change });
  }

  deleteKey(id: string): AccessKey {
    const key = keyWithId(this, id);
    this.tables.keys.delete(id);
    return key;
  }

  #randomHex(bytes: number): string {
    return Buffer.from(this.context.random.bytes(bytes)).toString('hex');
  }
}
