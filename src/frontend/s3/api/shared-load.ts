/**
 * Where a server keeps what its limits count. The worker processes of one server share these, so that a limit holds for
 * all together.
 */
import type { Buffer } from 'node:buffer';
import type { Cancel } from '../../../base/async/clock.js';
import type { Counts } from '../../../base/data/counts.js';
import type { Refusals } from './load.js';

/**
 * The things that the limits count, each by names such as addresses or access keys. In each kind, the empty name stands
 * for the total, or for anonymous requests.
 */
export const COUNT_KINDS = [
  'connections',
  'spareConnections',
  'keyConnections',
  'requests',
  'addressRequests',
  'keyRequests',
  'anonymousAddressRequests',
  'anonymousRequests',
  'uploads',
  'uploadBytes',
  'pieces',
  'directPieces',
] as const;
export type CountKind = (typeof COUNT_KINDS)[number];

/** A time on the monotonic clock for each name. The table is bounded, and forgets a name that was not used for long. */
export interface DueTimes {
  get(name: string): number | undefined;
  set(name: string, dueMs: number): unknown;
}

/** The counts and the rate limiters' state of a server, as one of its processes uses them. */
export interface LoadTables {
  /** The number of processes that use the tables. Each gets this fraction of a budget that only bounds memory. */
  readonly processes: number;
  /** The counters of this process. */
  readonly refusals: Refusals;
  /** A process asks once for each kind. */
  counts(kind: CountKind): Counts;
  dueTimes(kind: CountKind | 'failures' | 'addressFailures'): DueTimes;
}

export interface TlsKeyPair {
  readonly cert: Buffer;
  readonly key: Buffer;
}

/** The keys that an OpenID Connect provider has published. */
export interface ProviderKeys {
  readonly issuer: string;
  readonly keys: { kty: string }[];
  readonly fetchedMs: number;
}

/** The options of a server that is one of several processes that accept from one socket. */
export interface SharedServing {
  /** The descriptor of the listening socket. The server closes it. */
  readonly listener: number;
  readonly tables: LoadTables;
  /** Returns true if no other process has fewer connections. */
  readonly isLeastLoaded: () => boolean;
  /** Returns a promise while the store is too far behind for more requests to start. */
  readonly caughtUp: () => Promise<void> | undefined;
  /** With the same keys, any of the processes can resume a TLS session. */
  readonly ticketKeys: Buffer;
  /** Calls `use` with the daemon's certificate, at once and after each renewal. */
  readonly followKeyPair: (use: (pair: TlsKeyPair) => void) => Cancel;
  /** Asks the daemon's `ProviderClient.keys`. */
  readonly providerKeys: (provider: string, refetch: boolean) => Promise<ProviderKeys>;
}
