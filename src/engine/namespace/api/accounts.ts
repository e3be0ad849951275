/**
 * The users, groups, roles, stored policies and access keys of the S3 API. Reads are synchronous, and return immutable
 * objects that a change replaces. The store keeps the references between them valid, but does not interpret policies.
 */
import type {
  AccessKeyRow,
  GroupRow,
  PolicyRow,
  RoleRow,
  UserRow,
} from '../../../metadata/index/schema/account-rows.js';
import type { ProviderRow, TrustPolicyRow } from '../../../metadata/index/schema/sso-rows.js';

export type User = UserRow;
export type Group = GroupRow;
export type Role = RoleRow;
export type StoredPolicy = PolicyRow;
export interface AccessKey extends AccessKeyRow {
  /**
   * The stored secrets of a key that cannot be used, because the pool cannot open them. Its other secrets are then
   * worthless.
   */
  readonly unopened?: Pick<AccessKeyRow, 'secret' | 'tokenSecret'> | undefined;
}
export type TrustPolicy = TrustPolicyRow;

/** An OpenID Connect provider. */
export interface Provider extends ProviderRow {
  /** The opened secrets, or undefined if the pool has lost their key. `tokenSecret` never leaves the server. */
  readonly secrets: ProviderRow['sealed'] | undefined;
}

/**
 * The names of the built-in policies, which can be attached although they have no row. The S3 front end has their
 * documents.
 */
export const BUILT_IN_POLICY_NAMES: readonly string[] = [
  'admin',
  'own-buckets',
  'read-only',
  'read-write',
  'write-only',
];

/**
 * Matches a valid access key id. An access key can be the name of a user, as in MinIO. Signatures have no room for a
 * comma, an equals sign, a colon or a slash.
 */
export const KEY_ID = /^[\w+.@-]{3,128}$/;

/**
 * Reads the accounts. Lists are in no particular order. After damage to the index, a name in a row may refer to
 * nothing.
 */
export interface AccountView {
  user(name: string): User | undefined;
  users(): User[];
  /** Returns the deleted users, whose names stay reserved. */
  deletedUsers(): { readonly name: string }[];
  group(name: string): Group | undefined;
  groups(): Group[];
  role(name: string): Role | undefined;
  roles(): Role[];
  /** Built-in policies are not stored. */
  policy(name: string): StoredPolicy | undefined;
  policies(): StoredPolicy[];
  accessKey(id: string): AccessKey | undefined;
  accessKeys(): AccessKey[];
  provider(name: string): Provider | undefined;
  providers(): Provider[];
  /** Says who may assume a role with a provider's token. */
  trustPolicy(role: string): TrustPolicy | undefined;
}

/**
 * One transaction, whose reads include its own changes. A `put` method creates or replaces. The methods throw an
 * `OperatingError`: EINVAL for a bad name or value, ENOENT for a name that refers to nothing, EBUSY for deleting what
 * is in use, and ENOSPC at a limit.
 */
export interface AccountEdit extends AccountView {
  readonly nowSeconds: number;
  /** @throws OperatingError EEXIST if the name is that of a deleted user, unless `reuseName` is true */
  putUser(user: User, reuseName?: boolean): User;
  /**
   * Deletes a user and the user's keys, and removes the user from the roles that trust it. The user must own no bucket.
   */
  deleteUser(name: string): void;
  putGroup(group: Group): Group;
  deleteGroup(name: string): void;
  /** A role that is replaced keeps its id and its creation time. */
  putRole(role: Omit<Role, 'id' | 'createdSeconds'>): Role;
  deleteRole(name: string): void;
  /** The caller has validated the document. Without one, the role loses its trust policy. */
  setTrustPolicy(role: string, document: string | undefined): void;
  putProvider(provider: Provider): Provider;
  /** Returns the deleted provider. */
  deleteProvider(name: string): Provider;
  /** The caller has validated the document. */
  putPolicy(policy: StoredPolicy): StoredPolicy;
  deletePolicy(name: string): void;
  /** @throws OperatingError EEXIST */
  addKey(
    key: Pick<AccessKey, 'id' | 'secret' | 'user'> & Partial<Pick<AccessKey, 'expiresSeconds' | 'policy'>>,
  ): AccessKey;
  changeKey(id: string, change: Partial<Pick<AccessKey, 'disabled' | 'expiresSeconds'>>): AccessKey;
  /** Returns the deleted key. */
  deleteKey(id: string): AccessKey;
}

export interface Accounts extends AccountView {
  /** Changes with every committed change, so that a cache can tell when it is outdated. */
  readonly revision: number;
  /**
   * Runs `body` as one transaction, and resolves when that is durable. Nothing changes if it throws. It may run more
   * than once, and must have no other effect.
   */
  edit<T>(body: (edit: AccountEdit) => T): Promise<T>;
  /** Returns a copy in memory, on which changes can be tried. Without buckets, any user can be deleted. */
  scratch(options?: { readonly hasBuckets: boolean }): AccountView & Pick<Accounts, 'edit'>;
  /** Adds an access key, and creates or replaces its user in the same transaction. */
  addKey(user: User, key: Pick<AccessKey, 'id' | 'secret'>): Promise<AccessKey>;
}
