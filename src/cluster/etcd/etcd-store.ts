/** Implements `KeyValueStore` with etcd's v3 API. */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../base/async/clock.js';
import { asOperatingError, isErrno, OperatingError, orElse } from '../../base/errors.js';
import type {
  RevisionCondition,
  EndpointStatus,
  ForeignLease,
  WatchedChange,
  KeyValueStore,
  Lease,
  KeyValueOperation,
  KeyValueOutcome,
  StoredValue,
} from '../api/key-value.js';
import { CONFIG_KEY } from '../api/keys.js';
import { ETCD_PROBE_MS, ETCD_RETRY_PAUSE_MS } from '../limits.js';
import type { Endpoint } from './endpoint.js';
import type { Endpoints } from './endpoints.js';
import { etcdFailure } from './etcd-errors.js';
import type { EtcdKeyValue, Method, Responses } from './messages.js';
import { ETCD_CALL_MS } from '../../pool/config/limits.js';

/** The time limit of the first attempt at a request that may be repeated. Several attempts fit into a lease. */
const ETCD_ATTEMPT_MS = 1500;
/**
 * Once a full etcd has refused a transaction that only reads, none is sent for this long. Each refusal makes etcd write
 * to its log.
 */
const ETCD_FULL_MS = 10_000;

/**
 * etcd loses a request that it forwarded to a leader that then failed. Each further attempt waits longer, in case etcd
 * is merely slow.
 */
const attemptMs = (earlier: number): number => ETCD_ATTEMPT_MS * (earlier + 1);

export class EtcdStore implements KeyValueStore {
  readonly #endpoints: Endpoints;
  readonly #prefix: string;
  readonly #clock: Clock;
  /** When etcd last refused a transaction that only reads, for lack of space. */
  #fullMs = -Infinity;

  constructor(endpoints: Endpoints, prefix: string, clock: Clock) {
    this.#endpoints = endpoints;
    this.#prefix = prefix;
    this.#clock = clock;
  }

  get isSteady(): boolean {
    return this.#endpoints.isSteady;
  }

  async transact(
    conditions: readonly RevisionCondition[],
    operations: readonly KeyValueOperation[],
  ): Promise<KeyValueOutcome> {
    if (!operations.every((operation) => 'get' in operation)) return this.#transact(conditions, operations, false);
    try {
      if (this.#clock.monotonicMs() - this.#fullMs > ETCD_FULL_MS) {
        return await this.#transact(conditions, operations, true);
      }
    } catch (thrown) {
      if (!isErrno(thrown, 'ENOSPC')) throw thrown;
      this.#fullMs = this.#clock.monotonicMs();
    }
    const read = (): Promise<KeyValueOutcome> => readPlainly(this.#range, conditions, operations);
    // The operator compacts a full etcd, and may do so between two of the reads.
    return (await read().catch(ignoreStale)) ?? read();
  }

  readonly #range: RevisionReader = async (read, revision) => {
    const { header, kvs } = await this.#repeatable('KV/Range', { ...this.#rangeRequest(read), revision });
    return { revision: Number(header.revision), values: kvs.map((value) => this.#toStoredValue(value)) };
  };

  async #transact(
    conditions: readonly RevisionCondition[],
    operations: readonly KeyValueOperation[],
    reads: boolean,
  ): Promise<KeyValueOutcome> {
    const request = {
      compare: conditions.map((condition) => this.#compare(condition)),
      success: operations.map((operation) => this.#request(operation)),
    };
    // etcd answers a transaction without operations from the member's own state, which may be out of date.
    if (operations.length === 0) request.success = [this.#request({ get: conditions[0]?.key ?? '' })];
    const response = await this.#endpoints.run(reads, async (endpoint, earlier) => {
      if (!reads) await endpoint.connect();
      return endpoint.call('KV/Txn', request, reads ? attemptMs(earlier) : ETCD_CALL_MS);
    });
    const read = (index: number): EtcdKeyValue[] =>
      response.succeeded ? (response.responses[index]?.range?.kvs ?? []) : [];
    return {
      succeeded: response.succeeded,
      revision: Number(response.header.revision),
      values: operations.map((operation, index) =>
        'get' in operation ? read(index).map((value) => this.#toStoredValue(value)) : [],
      ),
    };
  }

  async *watch(
    start: string,
    end: string,
    fromRevision: number,
    signal: AbortSignal,
  ): AsyncGenerator<readonly WatchedChange[]> {
    const stopProbing = this.#endpoints.monitorWatch();
    const ended = (): boolean => signal.aborted || this.#endpoints.closed;
    let next = fromRevision;
    try {
      while (!ended()) {
        try {
          // The probe also renews an expired token, which etcd would report to a watch as a lack of permission.
          const probed = this.#endpoints.run(true, (endpoint) => endpoint.probe().then(() => endpoint));
          const endpoint = await unlessAborted(probed, signal);
          if (endpoint === undefined) return;
          for await (const changes of this.#watchOnce(endpoint, start, end, next, signal)) {
            next = (changes.at(-1)?.modRevision ?? 0) + 1;
            yield changes;
            if (ended()) return;
          }
        } catch (thrown) {
          if (!ended()) this.#endpoints.disturb();
          if (!isErrno(thrown, 'ENOTCONN')) throw thrown;
          if (!ended()) await this.#clock.sleep(ETCD_RETRY_PAUSE_MS);
        }
      }
    } finally {
      stopProbing();
    }
  }

  async grantLease(ttlSeconds: number): Promise<Lease> {
    const { id, ttl } = await this.#repeatable('Lease/LeaseGrant', { ttl: ttlSeconds });
    return {
      id,
      ttlSeconds: Number(ttl),
      renew: () => this.#endpoints.run(true, (endpoint, earlier) => this.#renew(endpoint, id, attemptMs(earlier))),
      revoke: () => this.leaseOf(id).revoke(),
    };
  }

  leaseOf(id: string): ForeignLease {
    return {
      secondsLeft: async () => Number((await this.#repeatable('Lease/LeaseTimeToLive', { id })).ttl),
      revoke: () => this.#repeatable('Lease/LeaseRevoke', { id }).then(() => undefined, ignoreStale),
    };
  }

  async compact(revision: number): Promise<void> {
    await this.#repeatable('KV/Compact', { revision }).catch(ignoreStale);
  }

  async isCompacted(revision: number): Promise<boolean> {
    return (await this.#range({ get: CONFIG_KEY }, revision).catch(ignoreStale)) === undefined;
  }

  endpoints(): Promise<EndpointStatus[]> {
    return Promise.all(this.#endpoints.all.map(statusOf));
  }

  close(): void {
    this.#endpoints.close();
  }

  #repeatable<M extends Method>(method: M, request: object): Promise<Responses[M]> {
    return this.#endpoints.run(true, (endpoint, earlier) => endpoint.call(method, request, attemptMs(earlier)));
  }

  async #renew(endpoint: Endpoint, id: string, limitMs: number): Promise<boolean> {
    try {
      return Number((await endpoint.renew(id, limitMs)).ttl) > 0;
    } catch (thrown) {
      if (!isErrno(thrown, 'EACCES')) throw thrown;
      // Recent releases of etcd check the token here. The probe fails unless a new token helps.
      endpoint.forgetToken();
      await endpoint.probe();
      throw etcdFailure(endpoint.url, 'the token has expired');
    }
  }

  async *#watchOnce(
    endpoint: Endpoint,
    start: string,
    end: string,
    from: number,
    signal: AbortSignal,
  ): AsyncGenerator<WatchedChange[]> {
    // Some releases of etcd omit a deletion at exactly the compacted revision. Starting one revision earlier turns that
    // into ESTALE.
    const create = { ...this.#keys(start, end), startRevision: Math.max(1, from - 1) };
    for await (const response of endpoint.stream('Watch/Watch', { create }, signal)) {
      if (Number(response.compactRevision) > 0) {
        throw new OperatingError('ESTALE', `etcd has discarded its history at revision ${from}`);
      }
      if (response.canceled) throw etcdFailure(endpoint.url, response.cancelReason || 'the watch was cancelled');
      // A restored etcd would stay silent until it has reached that revision again. A proxy may send none.
      const revision = Number(response.header?.revision ?? 0);
      if (response.created && revision > 0 && revision < from - 1) {
        throw new OperatingError('ESTALE', `etcd has gone back to revision ${revision}`);
      }
      const changes = response.events
        .map(({ type, kv }) => ({ ...this.#toStoredValue(kv), deleted: type === 'DELETE' }))
        .filter(({ modRevision }) => modRevision >= from);
      if (changes.length > 0) yield changes;
    }
  }

  #key(key: string): Buffer {
    return Buffer.from(this.#prefix + key);
  }

  #toStoredValue({ key, value, createRevision, modRevision }: EtcdKeyValue): StoredValue {
    return {
      key: key.toString().slice(this.#prefix.length),
      value,
      createRevision: Number(createRevision),
      modRevision: Number(modRevision),
    };
  }

  #compare(condition: RevisionCondition): object {
    const key = this.#key(condition.key);
    return 'createRevision' in condition
      ? { key, target: 'CREATE', createRevision: condition.createRevision }
      : { key, target: 'MOD', modRevision: condition.modRevision };
  }

  #request(operation: KeyValueOperation): object {
    if ('put' in operation) {
      return { put: { key: this.#key(operation.put), value: operation.value, lease: operation.lease?.id } };
    }
    if ('delete' in operation) return { delete: this.#keys(operation.delete, operation.end) };
    return { range: this.#rangeRequest(operation) };
  }

  #rangeRequest({ get, end, limit = 0 }: Read): object {
    return { ...this.#keys(get, end), limit };
  }

  #keys(start: string, end: string | undefined): object {
    return { key: this.#key(start), ...(end !== undefined && { end: this.#key(end) }) };
  }
}

function ignoreStale(thrown: unknown): undefined {
  if (!isErrno(thrown, 'ESTALE')) throw thrown;
}

function unlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      resolve(undefined);
    };
    signal.addEventListener('abort', abort);
    void work.then(resolve, reject).finally(() => {
      signal.removeEventListener('abort', abort);
    });
  });
}

/** Every member writes this request to its disk, so it is sent only if the status hints at an alarm. */
async function alarmsOf(endpoint: Endpoint): Promise<string[]> {
  const { alarms } = await endpoint.call('Maintenance/Alarm', {}, ETCD_PROBE_MS).catch(orElse({ alarms: [] }));
  return [...new Set(alarms.map(({ alarm }) => String(alarm)))];
}

async function statusOf(endpoint: Endpoint): Promise<EndpointStatus> {
  const unknown = { url: endpoint.url, version: null, leader: null, databaseBytes: null, alarms: [] };
  try {
    await endpoint.probe();
  } catch (thrown) {
    return { ...unknown, error: etcdFailure(endpoint.url, thrown).reason };
  }
  try {
    const { version, leader, header, dbSize, errors } = await endpoint.call('Maintenance/Status', {}, ETCD_PROBE_MS);
    return {
      url: endpoint.url,
      error: null,
      version,
      leader: leader === header.memberId,
      databaseBytes: Number(dbSize),
      alarms: errors.length === 0 ? [] : await alarmsOf(endpoint),
    };
  } catch (thrown) {
    // Some releases of etcd give these details only to the root user.
    const alarms = await alarmsOf(endpoint);
    return { ...unknown, alarms, error: isErrno(thrown, 'EACCES') ? null : asOperatingError(thrown).message };
  }
}

/** An operation of a transaction that only reads. */
type Read = Extract<KeyValueOperation, { readonly get: string }>;

/** Reads at a revision. With revision 0 the read is linearizable, and tells the present revision. */
type RevisionReader = (
  read: Read,
  revision: number,
) => Promise<{ readonly revision: number; readonly values: readonly StoredValue[] }>;

function holds(
  condition: RevisionCondition,
  { createRevision = 0, modRevision = 0 }: Partial<StoredValue> = {},
): boolean {
  return 'createRevision' in condition
    ? condition.createRevision === createRevision
    : condition.modRevision === modRevision;
}

/**
 * Evaluates the conditions and the reads of a transaction at one revision. The first read decides the revision of the
 * others. Older releases of etcd refuse every transaction while their database exceeds its quota, but never a range
 * request.
 * @throws OperatingError ESTALE if that revision was compacted meanwhile
 */
async function readPlainly(
  range: RevisionReader,
  conditions: readonly RevisionCondition[],
  reads: readonly Read[],
): Promise<KeyValueOutcome> {
  const allReads = [...conditions.map(({ key }): Read => ({ get: key })), ...reads];
  const [first = { get: '' }, ...rest] = allReads;
  const { revision, values } = await range(first, 0);
  const all = [values, ...(await Promise.all(rest.map(async (read) => (await range(read, revision)).values)))];
  const succeeded = conditions.every((condition, at) => holds(condition, all[at]?.[0]));
  return { succeeded, revision, values: reads.map((_, at) => (succeeded ? (all[conditions.length + at] ?? []) : [])) };
}
