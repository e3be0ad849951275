/**
 * The limits on load that the operator can change, and what a server reports about its load. The names are those of
 * `--json`.
 */

/**
 * The defaults lie above what real clients send: s5cmd has 256 workers, one client can make over 10,000 requests a
 * second, and many clients may share an address. The share of one address or key leaves room for the others. A rate is
 * in requests a second.
 */
const DEFAULTS = {
  // Holding an idle connection costs a few KiB. Closing it costs more, because a flood opens it again at once.
  connections: 8192,
  address_connections: 6144,
  key_connections: 2048,
  // A request in flight holds about 100 KiB.
  requests: 1536,
  address_requests: 1280,
  key_requests: 1024,
  anonymous_requests: 256,
  rate: 100_000,
  address_rate: 75_000,
  key_rate: 50_000,
  anonymous_rate: 5000,
  // A failure on a new connection takes up to a millisecond.
  failures: 100,
  address_failures: 25,
} as const;

export type LimitName = keyof typeof DEFAULTS;
export type S3Limits = Readonly<Record<LimitName, number>>;
/** The limits that the operator has set. The others have their defaults. */
export type GivenLimits = Readonly<Partial<Record<LimitName, number | undefined>>>;

export const LIMIT_NAMES = Object.keys(DEFAULTS) as readonly LimitName[];

/** More connections or requests than this would not fit in the daemon's heap. */
const TOTALS_MAX = { connections: 16_384, requests: 4096, rate: 10_000_000, failures: 10_000_000 } as const;

const totalOf = (name: LimitName): keyof typeof TOTALS_MAX => name.replace(/^.*_/, '') as keyof typeof TOTALS_MAX;

/** Returns the highest value to which a limit may be set. */
export function limitMax(name: LimitName): number {
  return TOTALS_MAX[totalOf(name)];
}

/** Fills in the defaults. A limit for an address or key that is not given keeps its proportion to its total. */
export function resolveLimits(given: GivenLimits = {}): S3Limits {
  const limits: Record<LimitName, number> = { ...DEFAULTS };
  for (const name of LIMIT_NAMES) {
    const total = totalOf(name);
    limits[name] = given[name] ?? Math.ceil((DEFAULTS[name] * (given[total] ?? DEFAULTS[total])) / DEFAULTS[total]);
  }
  return limits;
}

/** A limit, the memory of connections without a verified signature, or a timeout. */
export type RefusalCause = LimitName | 'memory' | 'timeout';

/** The requests that were refused or delayed and the connections that were closed, by cause. */
export type Refusals = Record<RefusalCause, number>;

/** Returns counters of refusals that are all zero. */
export function noRefusals(): Refusals {
  return Object.fromEntries([...LIMIT_NAMES, 'memory', 'timeout'].map((cause) => [cause, 0])) as Refusals;
}

/** The bytes of request bodies that were read, and of response bodies that were sent. */
export interface BodyBytes {
  readonly bytesIn: number;
  readonly bytesOut: number;
}

export interface ServerLoad {
  readonly connections: number;
  /** The requests in flight. */
  readonly requests: number;
  /** Since the server started. */
  readonly refusals: Readonly<Refusals>;
}
