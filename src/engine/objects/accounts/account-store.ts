/**
 * Loads the accounts and commits their changes. All rows stay in memory, because every request needs several.
 *
 * A damaged row never widens access. A damaged user is disabled. A damaged group or policy is missing, so the front end
 * refuses the users and roles that refer to it. A damaged role or key does not exist.
 */
import { must } from '../../../base/assert.js';
import type { Clock, Time } from '../../../base/async/clock.js';
import { UNSEALED, type StoredSecrets } from '../../../base/crypto/stored-secrets.js';
import { newUuid } from '../../../base/data/ids.js';
import { crashOnBug } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { OptionalFeature } from '../../../data/disk/identity/features.js';
import type { Row } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import * as rows from '../../../metadata/index/schema/account-rows.js';
import { decodeProvider, decodeTrustPolicy, type ProviderRow } from '../../../metadata/index/schema/sso-rows.js';
import { tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import type {
  AccessKey,
  AccountEdit,
  Accounts,
  AccountView,
  Provider,
  TrustPolicy,
  User,
} from '../../namespace/api/accounts.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { Tables, TableView } from './account-tables.js';
import { AccountTransaction, type AccountContext } from './account-transaction.js';

/** The uid of "nobody" and the gid of "nogroup". */
export const UNPRIVILEGED_ID = 65_534;

/**
 * Replaces a user whose row is damaged. It keeps the name, the keys and the buckets until the operator decides about
 * them.
 */
export function lostUser(name: string): User {
  return { name, uid: UNPRIVILEGED_ID, gid: UNPRIVILEGED_ID, policies: [], groups: [], disabled: true };
}

/** Replaces a damaged trust policy, which may have held a Deny. Nobody can parse it, so it refuses everyone. */
export const lostTrustPolicy = (name: string): TrustPolicy => ({ name, roleId: '', document: '' });

function openProvider(row: ProviderRow, secrets: StoredSecrets): Provider {
  try {
    return {
      ...row,
      secrets: {
        clientSecret: secrets.open(row.sealed.clientSecret),
        tokenSecret: secrets.open(row.sealed.tokenSecret),
      },
    };
  } catch (error) {
    crashOnBug(error);
    return { ...row, secrets: undefined };
  }
}

function openKey(row: rows.AccessKeyRow, { secrets = UNSEALED, random }: AccountStoreOptions): AccessKey {
  const { secret, tokenSecret } = row;
  try {
    return { ...row, secret: secrets.open(secret), tokenSecret: secrets.open(tokenSecret) };
  } catch (error) {
    crashOnBug(error);
    return { ...row, secret: newUuid(random), tokenSecret: '', unopened: { secret, tokenSecret } };
  }
}

export interface AccountStoreOptions extends Pick<AccountContext, 'random'> {
  readonly metadataStore: MetadataStore;
  readonly clock: Clock;
  readonly secrets?: StoredSecrets | undefined;
  /** @throws OperatingError EROFS */
  readonly checkWritable: () => void;
  /** Runs a transaction that needs a feature, and waits until it is durable. */
  readonly transact: <T>(
    feature: OptionalFeature,
    body: (change: MetadataTransaction, now: Time) => Promise<T>,
  ) => Promise<T>;
}

export class AccountStore extends TableView<Tables> implements Accounts {
  revision = 0;
  /** Is called whenever `revision` has changed. */
  onChange: (() => void) | undefined;
  /** In a cluster, this runs each change, and may refuse it. */
  aroundEdit: (<T>(edit: () => Promise<T>) => Promise<T>) | undefined;

  constructor(private readonly options: AccountStoreOptions) {
    super(new Tables());
  }

  async load(): Promise<void> {
    const { users, deletedUsers, groups, roles, policies, keys } = this.tables;
    await this.#load('user', users, rows.decodeUser, lostUser);
    await this.#load('deletedUser', deletedUsers, rows.decodeDeletedUser, (name) => ({ name }));
    await this.#load('group', groups, rows.decodeGroup);
    await this.#load('role', roles, rows.decodeRole);
    await this.#load('trustPolicy', this.tables.trustPolicies, decodeTrustPolicy, lostTrustPolicy);
    await this.#load('provider', this.tables.providers, (row) =>
      openProvider(decodeProvider(row), this.options.secrets ?? UNSEALED),
    );
    await this.#load('policy', policies, rows.decodePolicy);
    await this.#load('accessKey', keys, (row) => openKey(rows.decodeAccessKey(row), this.options));
  }

  async #load<T>(
    table: keyof typeof TABLES,
    into: Map<string, T>,
    decode: (row: Row) => T,
    lost?: (name: string) => T,
  ): Promise<void> {
    const { metadataStore, clock } = this.options;
    for await (const page of pages(metadataStore.index, tableRange(TABLES[table], CHANGE_STEP_ROWS), clock)) {
      for (const row of page) {
        const name = rows.parseAccountKey(row.key);
        try {
          into.set(name, decode(row));
        } catch (error) {
          metadataStore.skipDamaged('a user, group, role, policy or access key', error);
          if (lost !== undefined) into.set(name, lost(name));
        }
      }
    }
  }

  /** Opens the secrets of the keys and providers that were loaded while the pool lacked the key that protects them. */
  async reopenSecrets(): Promise<void> {
    if (this.#reopened().count === 0) return;
    const reopen = (): Promise<void> =>
      this.options.transact('s3', async () => {
        const { keys, providers } = this.#reopened();
        for (const key of keys) this.tables.keys.set(key.id, key);
        for (const provider of providers) this.tables.providers.set(provider.name, provider);
        this.revision++;
        this.onChange?.();
      });
    await (this.aroundEdit?.(reopen) ?? reopen());
  }

  /** Returns the keys and providers whose secrets are not open in memory, but can be opened now. */
  #reopened(): { keys: AccessKey[]; providers: Provider[]; count: number } {
    const keys = [...this.tables.keys.values()]
      .flatMap(({ unopened, ...row }) => (unopened === undefined ? [] : openKey({ ...row, ...unopened }, this.options)))
      .filter(({ unopened }) => unopened === undefined);
    const providers = [...this.tables.providers.values()]
      .filter(({ secrets }) => secrets === undefined)
      .map((provider) => openProvider(provider, this.options.secrets ?? UNSEALED))
      .filter(({ secrets }) => secrets !== undefined);
    return { keys, providers, count: keys.length + providers.length };
  }

  /** Returns the present rows, for another partition of a cluster. */
  copyTables(): Tables {
    const tables = Object.entries(this.tables) as [string, ReadonlyMap<string, unknown>][];
    return Object.fromEntries(tables.map(([name, table]) => [name, new Map(table)])) as unknown as Tables;
  }

  /** Replaces the rows in memory with those of the partition that stores them. */
  replaceTables(tables: Tables): void {
    Object.assign(this.tables, tables);
    this.revision++;
    this.onChange?.();
  }

  edit<T>(body: (edit: AccountEdit) => T): Promise<T> {
    return this.aroundEdit?.(() => this.#edit(body)) ?? this.#edit(body);
  }

  async #edit<T>(body: (edit: AccountEdit) => T, needsSealer = false): Promise<T> {
    const { metadataStore, clock, random, transact, secrets = UNSEALED } = this.options;
    const begin = (now: Time): AccountTransaction =>
      new AccountTransaction(this.tables, { random, buckets: metadataStore.buckets }, now.seconds);
    // A change that is refused must not give the pool a feature, which would lock out earlier releases.
    const trial = begin(clock.now());
    body(trial);
    for (const feature of trial.features) {
      if (!metadataStore.features.has(feature)) await transact(feature, () => Promise.resolve());
    }
    // Deleting a key needs no sealer, and so works even if the disks cannot take a share.
    const seals = needsSealer || trial.writesSecrets;
    if (seals) this.options.checkWritable();
    const sealer = seals ? await secrets.sealer() : undefined;
    const done = await transact('s3', async (change, now) => {
      const edit = begin(now);
      const result = body(edit);
      if (edit.writesSecrets && sealer === undefined) return undefined;
      edit.write(change, (secret) => must(sealer, 'the change has a sealer')(secret));
      change.onCommit(() => {
        edit.apply();
        this.revision++;
        this.onChange?.();
      });
      return { result };
    });
    // Another change came between the trial and the transaction.
    return done === undefined ? this.#edit(body, true) : done.result;
  }

  scratch({ hasBuckets } = { hasBuckets: true }): AccountView & Pick<Accounts, 'edit'> {
    const { metadataStore, clock, random } = this.options;
    const tables = this.copyTables();
    const buckets = hasBuckets ? metadataStore.buckets : new Map<number, never>();
    return Object.assign(new TableView(tables), {
      async edit<T>(body: (edit: AccountEdit) => T): Promise<T> {
        await clock.yield();
        const edit = new AccountTransaction(tables, { random, buckets }, clock.now().seconds);
        const result = body(edit);
        edit.apply();
        return result;
      },
    });
  }

  addKey(user: User, { id, secret }: Pick<AccessKey, 'id' | 'secret'>): Promise<AccessKey> {
    return this.edit((edit) => edit.addKey({ id, secret, user: edit.putUser(user).name }));
  }
}
