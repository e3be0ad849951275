/** The account tables in memory: the committed rows, and a transaction's changes on top of them. */
import { isDeepStrictEqual } from 'node:util';
import type { SecretSealer } from '../../../base/crypto/stored-secrets.js';
import * as rows from '../../../metadata/index/schema/account-rows.js';
import {
  encodeProvider,
  encodeTrustPolicy,
  providerKey,
  trustPolicyKey,
} from '../../../metadata/index/schema/sso-rows.js';
import type {
  AccessKey,
  AccountView,
  Group,
  Provider,
  Role,
  StoredPolicy,
  TrustPolicy,
  User,
} from '../../namespace/api/accounts.js';
import { markRevocation } from '../../../metadata/index/schema/revocation-rows.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';

export class Tables {
  readonly users = new Map<string, User>();
  readonly deletedUsers = new Map<string, rows.DeletedUserRow>();
  readonly groups = new Map<string, Group>();
  readonly roles = new Map<string, Role>();
  readonly trustPolicies = new Map<string, TrustPolicy>();
  readonly providers = new Map<string, Provider>();
  readonly policies = new Map<string, StoredPolicy>();
  readonly keys = new Map<string, AccessKey>();
}

class StagedTable<T> {
  /** The value is undefined for a deleted row. */
  readonly #changes = new Map<string, T | undefined>();

  constructor(
    private readonly committed: Map<string, T>,
    private readonly keyOf: (name: string) => Buffer,
    private readonly encode: (row: T, seal: SecretSealer) => Buffer,
  ) {}

  /** The rows that the transaction writes. */
  written(): T[] {
    return [...this.#changes.values()].filter((row) => row !== undefined);
  }

  get size(): number {
    let { size } = this.committed;
    for (const [name, row] of this.#changes) size += Number(row !== undefined) - Number(this.committed.has(name));
    return size;
  }

  get(name: string): T | undefined {
    return this.#changes.has(name) ? this.#changes.get(name) : this.committed.get(name);
  }

  *values(): Generator<T> {
    for (const [name, row] of this.committed) {
      if (!this.#changes.has(name)) yield row;
    }
    for (const row of this.#changes.values()) {
      if (row !== undefined) yield row;
    }
  }

  /**
   * Returns the rows that pass a test, with the staged changes applied. It is several times faster than filtering
   * `values`, which matters when an import adds thousands of keys.
   */
  filter(test: (row: T) => boolean): T[] {
    const found: T[] = [];
    this.committed.forEach((row, name) => test(row) && !this.#changes.has(name) && found.push(row));
    return [...found, ...this.written().filter(test)];
  }

  set(name: string, row: T): T {
    this.#changes.set(name, row);
    return row;
  }

  delete(name: string): void {
    this.#changes.set(name, undefined);
  }

  write(change: MetadataTransaction, seal: SecretSealer): void {
    for (const [name, row] of this.#changes) {
      const before = this.committed.get(name);
      if (before !== undefined && !isDeepStrictEqual(before, row)) markRevocation(change);
      if (row === undefined) change.delete(this.keyOf(name));
      else change.put(this.keyOf(name), this.encode(row, seal));
    }
  }

  apply(): void {
    for (const [name, row] of this.#changes) {
      if (row === undefined) this.committed.delete(name);
      else this.committed.set(name, row);
    }
  }
}

export type StagedTables = {
  readonly [Name in keyof Tables]: StagedTable<NonNullable<ReturnType<Tables[Name]['get']>>>;
};

function encodeSealedKey(key: AccessKey, seal: SecretSealer): Buffer {
  return rows.encodeAccessKey({
    ...key,
    ...(key.unopened ?? { secret: seal(key.secret), tokenSecret: seal(key.tokenSecret) }),
  });
}

/** Wraps the committed tables so that a transaction can stage changes on top of them. */
export function stage(tables: Tables): StagedTables {
  return {
    users: new StagedTable(tables.users, rows.userKey, rows.encodeUser),
    deletedUsers: new StagedTable(tables.deletedUsers, rows.deletedUserKey, rows.encodeDeletedUser),
    groups: new StagedTable(tables.groups, rows.groupKey, rows.encodeGroup),
    roles: new StagedTable(tables.roles, rows.roleKey, rows.encodeRole),
    trustPolicies: new StagedTable(tables.trustPolicies, trustPolicyKey, encodeTrustPolicy),
    providers: new StagedTable(tables.providers, providerKey, encodeProvider),
    policies: new StagedTable(tables.policies, rows.policyKey, rows.encodePolicy),
    keys: new StagedTable(tables.keys, rows.accessKeyKey, encodeSealedKey),
  };
}

export class TableView<T extends Tables | StagedTables> implements AccountView {
  constructor(protected readonly tables: T) {}

  user(name: string): User | undefined {
    return this.tables.users.get(name);
  }

  users(): User[] {
    return [...this.tables.users.values()];
  }

  deletedUsers(): rows.DeletedUserRow[] {
    return [...this.tables.deletedUsers.values()];
  }

  group(name: string): Group | undefined {
    return this.tables.groups.get(name);
  }

  groups(): Group[] {
    return [...this.tables.groups.values()];
  }

  role(name: string): Role | undefined {
    return this.tables.roles.get(name);
  }

  roles(): Role[] {
    return [...this.tables.roles.values()];
  }

  trustPolicy(role: string): TrustPolicy | undefined {
    const policy = this.tables.trustPolicies.get(role);
    return policy?.roleId === '' || policy?.roleId === this.role(role)?.id ? policy : undefined;
  }

  provider(name: string): Provider | undefined {
    return this.tables.providers.get(name);
  }

  providers(): Provider[] {
    return [...this.tables.providers.values()];
  }

  policy(name: string): StoredPolicy | undefined {
    return this.tables.policies.get(name);
  }

  policies(): StoredPolicy[] {
    return [...this.tables.policies.values()];
  }

  accessKey(id: string): AccessKey | undefined {
    return this.tables.keys.get(id);
  }

  accessKeys(): AccessKey[] {
    return [...this.tables.keys.values()];
  }
}
