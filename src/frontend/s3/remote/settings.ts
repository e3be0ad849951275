/**
 * Keeps a worker's copy of what requests read from memory: the accounts, the buckets and the storage classes.
 *
 * The owner counts each change in shared memory at its commit, and sends the changed rows ahead of any later answer. A
 * worker compares that generation with the one of its copy before each request, so no request that follows a change
 * sees the old state (I11).
 */
import { TableView, Tables } from '../../../engine/objects/accounts/account-tables.js';
import {
  STANDARD_CLASS,
  type Bucket,
  type ClassNames,
  type ObjectStore,
} from '../../../engine/namespace/api/object-store.js';
import type { ServedAccounts } from '../api/store.js';

/** The numbers that a storage class can have. */
const CLASS_NUMBERS = 256;

type TableName = Exclude<keyof Tables, 'deletedUsers'> | 'buckets';

/** A message with changed accounts, buckets and storage classes, for a worker's copy. */
export interface WorkerSettingsChange {
  /** The generation of the settings after this change. Undefined if more rows follow. */
  readonly generation: number | undefined;
  /** A row is undefined if it was deleted. */
  readonly rows: readonly (readonly [table: TableName, name: string, row: object | undefined])[];
  /** The names by number, and each name with its number unless no request may select it. */
  readonly classes: { readonly names: readonly string[]; readonly numbers: ReadonlyMap<string, number | undefined> };
  readonly hasMirrors: boolean;
}

type Source = Pick<ObjectStore, 'accounts' | 'buckets' | 'classes' | 'hasMirrors'>;

const byName = (rows: readonly { readonly name: string }[]): Map<string, object> =>
  new Map(rows.map((row) => [row.name, row]));

function tablesOf(accounts: Source['accounts']): [TableName, Map<string, object>][] {
  return [
    ['users', byName(accounts.users())],
    ['groups', byName(accounts.groups())],
    ['roles', byName(accounts.roles())],
    [
      'trustPolicies',
      byName(
        accounts
          .roles()
          .map(({ name }) => accounts.trustPolicy(name))
          .filter((policy) => policy !== undefined),
      ),
    ],
    ['providers', byName(accounts.providers())],
    ['policies', byName(accounts.policies())],
    ['keys', new Map(accounts.accessKeys().map((key) => [key.id, key]))],
  ];
}

/**
 * Finds, in the owner, the settings that one worker has yet to be sent. A change replaces a row's object, so rows are
 * compared by identity.
 */
export class SettingsFeed {
  readonly #sent = new Map<TableName, Map<string, object>>();
  /**
   * The revision of the accounts that was sent completely. Any user can change a bucket, which must not cost a pass
   * over all accounts.
   */
  #revision: number | undefined;

  constructor(private readonly store: Source) {}

  /** Returns what has changed since the last call. */
  next(generation: number, rowsMax = Infinity): WorkerSettingsChange {
    const { accounts, buckets, classes, hasMirrors } = this.store;
    const tables = accounts.revision === this.#revision ? [] : tablesOf(accounts);
    tables.push(['buckets', byName(buckets.all())]);
    const rows: WorkerSettingsChange['rows'][number][] = [];
    for (const [table, present] of tables) {
      const sent = this.#sent.getOrInsert(table, new Map());
      for (const name of sent.keys()) {
        if (present.has(name)) continue;
        sent.delete(name);
        rows.push([table, name, undefined]);
      }
      for (const [name, row] of present) {
        if (sent.get(name) === row || rows.length >= rowsMax) continue;
        rows.push([table, name, row]);
        sent.set(name, row);
      }
    }
    if (rows.length < rowsMax) this.#revision = accounts.revision;
    const names = Array.from({ length: CLASS_NUMBERS }, (_, number) => classes.nameOf(number));
    const numbers = new Map(classes.names().map((name) => [name, classes.numberOf(name)]));
    return {
      generation: rows.length < rowsMax ? generation : undefined,
      rows,
      classes: { names, numbers },
      hasMirrors,
    };
  }
}

class CopiedAccounts extends TableView<Tables> implements ServedAccounts {
  revision = 0;
}

/** A worker's copy of the accounts, the buckets and the storage classes. */
export class SettingsCopy implements ClassNames {
  readonly buckets = new Map<string, Bucket>();
  hasMirrors = false;
  readonly #tables = new Tables();
  readonly accounts = new CopiedAccounts(this.#tables);
  #classes: WorkerSettingsChange['classes'] = { names: [], numbers: new Map() };
  #generation = -1;
  /** The requests in flight bound these. */
  #waiting: (() => void)[] = [];

  /** @param generation returns the owner's present generation */
  constructor(private readonly generation: () => number) {}

  apply({ generation = this.#generation, rows, classes, hasMirrors }: WorkerSettingsChange): void {
    for (const [name, key, row] of rows) {
      const table: Map<string, object> = name === 'buckets' ? this.buckets : this.#tables[name];
      if (row === undefined) table.delete(key);
      else table.set(key, row);
      if (name !== 'buckets') this.accounts.revision++;
    }
    this.#generation = generation;
    this.#classes = classes;
    this.hasMirrors = hasMirrors;
    for (const wake of this.#waiting.splice(0)) wake();
  }

  /** Returns a promise if a change is on its way. */
  refresh(): Promise<void> | undefined {
    const wanted = this.generation();
    return this.#generation >= wanted ? undefined : this.#reach(wanted);
  }

  async #reach(generation: number): Promise<void> {
    while (this.#generation < generation) await new Promise<void>((wake) => this.#waiting.push(wake));
  }

  names(): string[] {
    return [...this.#classes.numbers.keys()];
  }

  numberOf(name: string): number | undefined {
    return this.#classes.numbers.get(name);
  }

  nameOf(number = 0): string {
    return this.#classes.names[number] ?? STANDARD_CLASS;
  }
}
