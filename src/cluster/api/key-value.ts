/**
 * What a cluster needs of etcd. `../etcd/` implements it, and the simulation has a model of it. Keys are relative to
 * the cluster's prefix.
 */
import type { Awaitable } from '../../base/async/awaitable.js';

/** A key in etcd, with its value and its revisions. */
export interface StoredValue {
  readonly key: string;
  readonly value: Buffer;
  readonly createRevision: number;
  readonly modRevision: number;
}

/** Holds if the key has this revision. An absent key has revision 0. */
export type RevisionCondition =
  { readonly key: string; readonly createRevision: number } | { readonly key: string; readonly modRevision: number };

/** One operation of a transaction. With `end`, an operation applies to the keys from its own up to `end`, exclusive. */
export type KeyValueOperation =
  | { readonly put: string; readonly value: Uint8Array; readonly lease?: Lease }
  | { readonly delete: string; readonly end?: string }
  | { readonly get: string; readonly end?: string; readonly limit?: number };

/** The result of a transaction in etcd. */
export interface KeyValueOutcome {
  /** False if a condition did not hold, in which case nothing was done. */
  readonly succeeded: boolean;
  /** The revision of the store after the transaction. */
  readonly revision: number;
  /** For each operation, the values that it read, in the order of their keys. */
  readonly values: readonly (readonly StoredValue[])[];
}

/** A change of one key. A deleted key has an empty value. */
export interface WatchedChange extends StoredValue {
  readonly deleted: boolean;
}

export interface Lease {
  readonly id: string;
  /** The time to live that etcd granted, which may exceed the one that was asked for. */
  readonly ttlSeconds: number;
  /** Renews the lease once. Resolves with false if it has ended. */
  renew(): Promise<boolean>;
  /** Ends the lease, and deletes its keys. */
  revoke(): Promise<void>;
}

/** The lease of another process. */
export interface ForeignLease extends Pick<Lease, 'revoke'> {
  /** The result is rounded down, and is negative once the lease has ended. */
  secondsLeft(): Promise<number>;
}

export interface EndpointStatus {
  readonly url: string;
  /** Why the endpoint gave no answer. The other fields are then null. */
  readonly error: string | null;
  readonly version: string | null;
  readonly leader: boolean | null;
  readonly databaseBytes: number | null;
  /** The alarms that etcd has raised, such as NOSPACE. */
  readonly alarms: readonly string[];
}

/** The hint for an etcd that has used up its quota. */
export const FULL_HINT =
  'Run "etcdctl compact", "etcdctl defrag" and "etcdctl alarm disarm", or raise --quota-backend-bytes.';
export const COMPACTION_HINT =
  "Start etcd with --auto-compaction-retention=5m, or give the nodes' user etcd's root role.";

/**
 * A client of etcd. Every call has a time limit, moves to another endpoint if one fails or hangs, and rejects with an
 * OperatingError: EACCES for refused credentials or certificates, ENOSPC if etcd's quota is used up, and ENOTCONN if no
 * member answers or the members lack a majority. After ENOTCONN or ENOSPC a transaction may or may not have taken
 * effect. Reads work while the quota is used up.
 */
export interface KeyValueStore {
  /**
   * The client of a whole cluster has this. It sends each transaction to the etcd that holds its keys, which must all
   * be in one.
   */
  readonly logEtcds?: LogEtcds | undefined;
  /**
   * True if a watch is running, and nothing has failed lately. etcd has then not been restarted or restored, and the
   * watches have reported every change.
   */
  readonly isSteady?: boolean | undefined;
  /** Runs the operations atomically if all conditions hold. It is linearizable, also if it only reads. */
  transact(
    conditions: readonly RevisionCondition[],
    operations: readonly KeyValueOperation[],
  ): Promise<KeyValueOutcome>;
  /**
   * Yields the changes of a range, starting with `fromRevision`, and reconnects when necessary. It ends when `signal`
   * aborts.
   * @throws OperatingError ESTALE if that history was compacted or rolled back. The caller must read the range again.
   */
  watch(start: string, end: string, fromRevision: number, signal: AbortSignal): AsyncIterable<readonly WatchedChange[]>;
  grantLease(ttlSeconds: number): Promise<Lease>;
  leaseOf?(id: string): ForeignLease | undefined;
  /** Discards the history before a revision. It is no error if that was done already. */
  compact(revision: number): Promise<void>;
  /** Returns true if the state at a revision can no longer be read. */
  isCompacted(revision: number): Promise<boolean>;
  /** Asks each endpoint for its state. It never rejects. */
  endpoints(): Promise<EndpointStatus[]>;
  close(): void;
}

/** A further etcd, which holds the logs of some partitions. */
export interface LogEtcdRecord {
  readonly name: string;
  readonly endpoints: readonly string[];
  /**
   * The partitions whose logs this etcd holds. They may include one that is not published yet. The etcd of a published
   * partition never changes.
   */
  readonly partitions: readonly number[];
}

/** The clients of the further etcds, which hold the logs of some partitions. */
export interface LogEtcds {
  /** Returns the further etcd that holds a partition's log, or undefined if the first one does. */
  of(partition: number): Awaitable<KeyValueStore | undefined>;
  /** Reads the list from the first etcd. */
  all(): Promise<(LogEtcdRecord & { readonly kv: KeyValueStore })[]>;
  /** Returns a client with this machine's credentials, which the caller closes. */
  readonly connect: (endpoints: readonly string[]) => KeyValueStore;
}

/** Returns the end of the range of all keys that begin with `prefix`, which must end with a slash. */
export function textPrefixEnd(prefix: string): string {
  return `${prefix.slice(0, -1)}0`;
}
