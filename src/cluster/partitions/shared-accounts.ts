/**
 * Keeps the accounts the same in all partitions. Partition 0 writes a key in etcd before each change, and the other
 * partitions read that key before each request. Their copy is therefore current if the key's revision is the one that
 * they got with it.
 */
import type { Cancel, Clock } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { OperatingError } from '../../base/errors.js';
import type { AccountStore } from '../../engine/objects/accounts/account-store.js';
import type { Tables } from '../../engine/objects/accounts/account-tables.js';
import type { KeyValueStore } from '../api/key-value.js';
import { partitionPrefix } from '../api/keys.js';
import type { PartitionLeadership } from '../api/leadership.js';
import { RegularRead, watchKeys } from '../api/regular-read.js';
import type { AccountNotices } from '../registry/account-notices.js';
import { ignoreReportedElsewhere, ignoreUntilRetry } from '../../base/expected-errors.js';

/**
 * A partition fetches changed accounts from partition 0 within this time, so that its copy is current when that one
 * loses its leader.
 */
const ACCOUNTS_POLL_MS = 1000;
const ACCOUNTS_KEY = `${partitionPrefix(0)}accounts`;

/** The accounts at one revision, as partition 0 sends them to the others. */
export interface AccountsCopy {
  readonly revision: number;
  readonly tables: Tables;
}

async function readRevision(leadership: PartitionLeadership): Promise<number> {
  return (await leadership.transact([{ get: ACCOUNTS_KEY }])).values[0]?.[0]?.modRevision ?? 0;
}

/** The accounts of partition 0. */
export class OwnedAccounts {
  /** No copy is made between the announcement of a change and its commit. */
  readonly #changing = new Mutex();

  constructor(
    private readonly accounts: AccountStore,
    private readonly leadership: PartitionLeadership,
    notices: AccountNotices,
    private readonly durable: () => Promise<void>,
  ) {
    accounts.aroundEdit = (edit) =>
      this.#changing.enqueue(async () => {
        await leadership.transact([{ put: ACCOUNTS_KEY, value: new Uint8Array(0) }]);
        await notices.send();
        return edit();
      });
  }

  copy(): Promise<AccountsCopy> {
    return this.#changing.enqueue(async () => {
      await this.durable();
      return { revision: await readRevision(this.leadership), tables: this.accounts.copyTables() };
    });
  }
}

/** The accounts of any other partition. They are only in memory. */
export class CopiedAccounts {
  #revision = -1;
  #reading: Promise<unknown> | undefined;
  /** The read that begins after the one in progress. A request must not use one that began before it arrived. */
  #nextRead: Promise<number> | undefined;
  #fetching: Promise<void> | undefined;

  constructor(
    private readonly accounts: AccountStore,
    private readonly leadership: PartitionLeadership,
    private readonly notices: AccountNotices,
    private readonly fetch: () => Promise<AccountsCopy>,
  ) {
    accounts.aroundEdit = () =>
      Promise.reject(new OperatingError('EROFS', 'only partition 0 changes users, keys and policies'));
  }

  /**
   * Resolves when the copy has every change that was acknowledged before this call.
   * @throws OperatingError ENOTCONN, ESTALE
   */
  async refresh(): Promise<void> {
    const wanted = await this.readRevision();
    while (this.#revision < wanted) {
      this.#fetching ??= this.#fetch().finally(() => (this.#fetching = undefined));
      await this.#fetching;
    }
  }

  /** Concurrent callers share a read. Without a further etcd, that read also confirms the leadership. */
  readRevision(): Promise<number> {
    this.#nextRead ??= this.#read();
    return this.#nextRead;
  }

  /** Keeps the copy current between requests, until the returned function is called. */
  follow(kv: KeyValueStore, clock: Clock): Cancel {
    const regular = new RegularRead(kv, clock);
    const ending = new AbortController();
    const poll = (): Promise<void> => regular.ifDue(() => this.refresh()).catch(ignoreUntilRetry);
    const stopPolling = repeatEvery(clock, ACCOUNTS_POLL_MS, poll);
    const keys = { start: ACCOUNTS_KEY, end: `${ACCOUNTS_KEY}\0` };
    void watchKeys({ kv, clock, ...keys, signal: ending.signal }, () => regular.expire());
    void poll();
    return () => {
      ending.abort();
      stopPolling();
    };
  }

  async #read(): Promise<number> {
    await this.#reading;
    this.#nextRead = undefined;
    const read = this.notices.revision(() => readRevision(this.leadership));
    this.#reading = read.catch(ignoreReportedElsewhere);
    return read;
  }

  async #fetch(): Promise<void> {
    const { revision, tables } = await this.fetch();
    this.accounts.replaceTables(tables);
    this.#revision = revision;
  }
}
