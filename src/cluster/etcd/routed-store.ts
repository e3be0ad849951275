/** The client of all etcds of a cluster. It sends each request to the etcd that holds its keys. */
import * as v from 'valibot';
import { when, type Awaitable } from '../../base/async/awaitable.js';
import type { Clock } from '../../base/async/clock.js';
import { OperatingError, refuse } from '../../base/errors.js';
import type {
  RevisionCondition,
  EndpointStatus,
  ForeignLease,
  WatchedChange,
  KeyValueStore,
  Lease,
  LogEtcdRecord,
  LogEtcds,
  KeyValueOperation,
  KeyValueOutcome,
} from '../api/key-value.js';
import { CONFIG_KEY, LOG_ETCDS_KEY, partitionOfKey } from '../api/keys.js';
import { decodeLogEtcds, findLogEtcd } from '../api/log-etcds.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/** A process that uses a further etcd reads the list of its members this often. */
const LOG_ETCDS_REREAD_MS = 5000;

const countSchema = v.pipe(v.string(), v.parseJson(), v.object({ partitions: v.number() }));

export function listTouchedKeys(
  conditions: readonly RevisionCondition[],
  operations: readonly KeyValueOperation[],
): string[] {
  return [
    ...conditions.map(({ key }) => key),
    ...operations.map((each) => {
      if ('put' in each) return each.put;
      return 'get' in each ? each.get : each.delete;
    }),
  ];
}

/** Returns the error for a transaction whose keys are in different etcds. */
export const mixedKeys = (keys: readonly string[]): OperatingError =>
  new OperatingError('EINVAL', `these keys are not in the same etcd: ${keys.join(', ')}`);

/** Passes each call on to the client that is current. */
class ForwardingStore implements KeyValueStore {
  constructor(private readonly current: () => KeyValueStore) {}

  transact(
    conditions: readonly RevisionCondition[],
    operations: readonly KeyValueOperation[],
  ): Promise<KeyValueOutcome> {
    return this.current().transact(conditions, operations);
  }

  async *watch(
    start: string,
    end: string,
    fromRevision: number,
    signal: AbortSignal,
  ): AsyncGenerator<readonly WatchedChange[]> {
    const client = this.current();
    yield* client.watch(start, end, fromRevision, signal);
    if (client !== this.current()) refuse('ESTALE', 'the members of etcd have changed');
  }

  grantLease(ttlSeconds: number): Promise<Lease> {
    return this.current().grantLease(ttlSeconds);
  }

  leaseOf(id: string): ForeignLease | undefined {
    return this.current().leaseOf?.(id);
  }

  compact(revision: number): Promise<void> {
    return this.current().compact(revision);
  }

  isCompacted(revision: number): Promise<boolean> {
    return this.current().isCompacted(revision);
  }

  endpoints(): Promise<EndpointStatus[]> {
    return this.current().endpoints();
  }

  close(): void {
    this.current().close();
  }
}

interface Connection {
  endpoints: string;
  client: KeyValueStore;
  readonly store: KeyValueStore;
}

class LogEtcdClients implements LogEtcds {
  readonly #connections = new Map<string, Connection>();
  /** The etcds of the published partitions. */
  readonly #homes = new Map<number, KeyValueStore | undefined>([[0, undefined]]);
  #readMs = -Infinity;
  #closed = false;

  constructor(
    private readonly first: KeyValueStore,
    readonly connect: LogEtcds['connect'],
    private readonly clock: Clock,
  ) {}

  get areUnused(): boolean {
    return this.#connections.size === 0;
  }

  of(partition: number): Awaitable<KeyValueStore | undefined> {
    return this.#homes.has(partition)
      ? this.#homes.get(partition)
      : this.#read().then((records) => this.#homeIn(records, partition));
  }

  async all(): ReturnType<LogEtcds['all']> {
    return (await this.#read()).map((record) => ({ ...record, kv: this.#storeOf(record) }));
  }

  close(): void {
    this.#closed = true;
    for (const { client } of this.#connections.values()) client.close();
  }

  async #read(): Promise<LogEtcdRecord[]> {
    this.#readMs = this.clock.monotonicMs();
    const [[config] = [], [stored] = []] = (
      await this.first.transact([], [{ get: CONFIG_KEY }, { get: LOG_ETCDS_KEY }])
    ).values;
    const records = decodeLogEtcds(stored);
    const count = v.safeParse(countSchema, config?.value.toString());
    for (const record of records) this.#storeOf(record);
    for (let each = 1; count.success && each < count.output.partitions; each++) {
      this.#homes.set(each, this.#homeIn(records, each));
    }
    return records;
  }

  #homeIn(records: readonly LogEtcdRecord[], partition: number): KeyValueStore | undefined {
    const record = findLogEtcd(records, partition);
    return record && this.#storeOf(record);
  }

  /** The result stays the same object when the members change. */
  #storeOf({ name, endpoints }: LogEtcdRecord): KeyValueStore {
    const known = this.#connections.get(name);
    if (known?.endpoints === endpoints.join()) return known.store;
    if (this.#closed) refuse('ENOTCONN', 'the connection to etcd was closed');
    const fresh = { endpoints: endpoints.join(), client: this.connect(endpoints) };
    known?.client.close();
    if (known !== undefined) return Object.assign(known, fresh).store;
    const store = new ForwardingStore(() => {
      if (!this.#closed && this.clock.monotonicMs() - this.#readMs >= LOG_ETCDS_REREAD_MS) {
        this.#read().catch(ignoreUntilRetry);
      }
      return fresh.client;
    });
    this.#connections.set(name, Object.assign(fresh, { store }));
    return store;
  }
}

/** A client that sends each request to the etcd that holds its keys. The calls without a key concern the first etcd. */
export class RoutedStore extends ForwardingStore {
  readonly logEtcds: LogEtcdClients;

  constructor(
    private readonly first: KeyValueStore,
    connect: LogEtcds['connect'],
    clock: Clock,
  ) {
    super(() => first);
    this.logEtcds = new LogEtcdClients(first, connect, clock);
  }

  /** No watch may be running in a further etcd. */
  get isSteady(): boolean {
    return this.first.isSteady === true && this.logEtcds.areUnused;
  }

  override async transact(
    conditions: readonly RevisionCondition[],
    operations: readonly KeyValueOperation[],
  ): Promise<KeyValueOutcome> {
    const home = this.#homeOf(listTouchedKeys(conditions, operations));
    return when(home, (kv) => kv?.transact(conditions, operations) ?? super.transact(conditions, operations));
  }

  override async *watch(...request: Parameters<KeyValueStore['watch']>): AsyncGenerator<readonly WatchedChange[]> {
    yield* (await this.#homeOf([request[0]]))?.watch(...request) ?? super.watch(...request);
  }

  override close(): void {
    this.logEtcds.close();
    super.close();
  }

  #homeOf(keys: readonly string[]): Awaitable<KeyValueStore | undefined> {
    const partitions = [...new Set(keys.map(partitionOfKey))];
    const from = (at: number): Awaitable<KeyValueStore | undefined> =>
      when(this.logEtcds.of(partitions[at] ?? 0), (home) => {
        if (home !== undefined && partitions.length > 1) throw mixedKeys(keys);
        return at + 1 < partitions.length ? from(at + 1) : home;
      });
    return from(0);
  }
}
