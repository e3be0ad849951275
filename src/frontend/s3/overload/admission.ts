/**
 * Decides whether a request may start, by the requests in flight and the rate of its address, of its key and of the
 * server.
 */
import type { Clock } from '../../../base/async/clock.js';
import type { Counts } from '../../../base/data/counts.js';
import { KiB } from '../../../base/limits.js';
import { DRAFTS_MAX } from '../../../engine/namespace/limits.js';
import type { S3Request } from '../api/exchange.js';
import type { LimitName, S3Limits, Refusals } from '../api/load.js';
import type { CountKind, LoadTables } from '../api/shared-load.js';
import { S3Error } from '../protocol/errors.js';
import { Failures } from './failures.js';
import { DOCUMENTS_KEY_SHARE, DOCUMENTS_MAX } from './limits.js';
import { RateLimiter } from './rate.js';
import { Scheduler } from './scheduler.js';
import { Slots } from './slots.js';

/** A client may make the requests of this much time at once. */
export const BURST_MS = 1000;
/** One address gets at most this share of the allowance of anonymous requests. */
const ANONYMOUS_ADDRESS_SHARE = 3 / 4;
/** An upload of this size needs a slot, since it may take one of the store's buffers of at least 1 MiB. */
const LARGE_UPLOAD_BYTES = 64 * KiB;
/** The share of the store's buffers for uploads that one key can take. They then take at most about 210 MiB. */
const UPLOADS_KEY_SHARE = 1 / 2;
/**
 * An XML request beyond this size counts as a large document. Smaller ones take 12 MiB if all requests in flight have
 * one.
 */
const LARGE_DOCUMENT_BYTES = 8 * KiB;
/** A worker gets its fraction of them, but at least this many, so that one key cannot take all. */
const WORKER_DOCUMENTS_MIN = 4;
/** All anonymous requests share this name in the place of an access key. */
export const ANONYMOUS = '';

/** With one of these parameters, a PUT of an object carries XML. */
const OBJECT_SETTINGS = ['tagging', 'acl', 'retention', 'legal-hold'];

type Limit = readonly [name: LimitName, value: number];

interface AllowanceLimits {
  readonly requests: Limit;
  readonly rate: Limit;
}

/** Returns a function that finds the limits of an allowance by the common start of their names. */
function limitsNamed(prefix: '' | 'address_' | 'key_' | 'anonymous_'): (limits: S3Limits) => AllowanceLimits {
  return (limits) => ({
    requests: [`${prefix}requests`, limits[`${prefix}requests`]],
    rate: [`${prefix}rate`, limits[`${prefix}rate`]],
  });
}

/** The anonymous requests of one address get a share of all anonymous ones, within the limits of any address. */
function anonymousAddressLimits(limits: S3Limits): AllowanceLimits {
  const lower = (kind: 'requests' | 'rate'): Limit => {
    const share = Math.ceil(limits[`anonymous_${kind}`] * ANONYMOUS_ADDRESS_SHARE);
    const ofAddress = limits[`address_${kind}`];
    return share < ofAddress ? [`anonymous_${kind}`, share] : [`address_${kind}`, ofAddress];
  };
  return { requests: lower('requests'), rate: lower('rate') };
}

/** The requests in flight and the rate that each name may have. */
class Allowance {
  readonly inFlight: Counts;
  readonly #rate: RateLimiter;
  #limits: AllowanceLimits;

  constructor(
    tables: LoadTables,
    kind: CountKind,
    limits: S3Limits,
    private readonly select: (limits: S3Limits) => AllowanceLimits,
  ) {
    this.#limits = select(limits);
    this.inFlight = tables.counts(kind);
    this.#rate = new RateLimiter(this.#limits.rate[1], BURST_MS, tables.dueTimes(kind));
  }

  setLimits(limits: S3Limits): void {
    this.#limits = this.select(limits);
    this.#rate.perSecond = this.#limits.rate[1];
  }

  /** Returns the limit that another request would exceed, if any. */
  exceeded(name: string, nowMs: number): LimitName | undefined {
    const { requests, rate } = this.#limits;
    if (this.inFlight.get(name) >= requests[1]) return requests[0];
    return this.#rate.waitMs(name, nowMs) > 0 ? rate[0] : undefined;
  }

  enter(name: string, nowMs: number): void {
    this.inFlight.add(name, 1);
    this.#rate.spend(name, nowMs);
  }

  leave(name: string): void {
    this.inFlight.add(name, -1);
  }
}

interface Allowances {
  readonly address: Allowance;
  readonly key: Allowance;
}

export class RequestAdmission {
  readonly refusals: Refusals;
  readonly failures: Failures;
  readonly scheduler: Scheduler;
  readonly #total: Allowance;
  readonly #signed: Allowances;
  /**
   * The allowances of anonymous requests. They are separate, so that anonymous requests cannot use up the allowance of
   * a client at the same address.
   */
  readonly #anonymous: Allowances;
  readonly #uploads: Slots;
  readonly #documents: Slots;

  /** @param caughtUp see `SharedServing` */
  constructor(
    limits: S3Limits,
    tables: LoadTables,
    readonly clock: Clock,
    caughtUp?: () => Promise<void> | undefined,
  ) {
    this.refusals = tables.refusals;
    this.failures = new Failures(limits, tables, clock);
    this.scheduler = new Scheduler(caughtUp === undefined ? clock : { yield: () => clock.yield().then(caughtUp) });
    this.#uploads = new Slots(Math.floor(DRAFTS_MAX / tables.processes), UPLOADS_KEY_SHARE);
    this.#documents = new Slots(
      Math.max(Math.floor(DOCUMENTS_MAX / tables.processes), WORKER_DOCUMENTS_MIN),
      DOCUMENTS_KEY_SHARE,
    );
    this.#total = new Allowance(tables, 'requests', limits, limitsNamed(''));
    this.#signed = {
      address: new Allowance(tables, 'addressRequests', limits, limitsNamed('address_')),
      key: new Allowance(tables, 'keyRequests', limits, limitsNamed('key_')),
    };
    this.#anonymous = {
      address: new Allowance(tables, 'anonymousAddressRequests', limits, anonymousAddressLimits),
      key: new Allowance(tables, 'anonymousRequests', limits, limitsNamed('anonymous_')),
    };
  }

  /** The requests in flight continue, and count toward the new limits. */
  setLimits(limits: S3Limits): void {
    this.failures.setLimits(limits);
    this.#total.setLimits(limits);
    for (const { address, key } of [this.#signed, this.#anonymous]) {
      address.setLimits(limits);
      key.setLimits(limits);
    }
  }

  get inFlight(): number {
    return this.#total.inFlight.get('');
  }

  /**
   * Counts a request until `leave` is called. A refused request counts in no allowance.
   * @param key the access key whose signature was verified, or ANONYMOUS
   * @throws S3Error SlowDown
   */
  enter(group: string, key: string): void {
    const nowMs = this.clock.monotonicMs();
    const own = key === ANONYMOUS ? this.#anonymous : this.#signed;
    const exceeded =
      own.key.exceeded(key, nowMs) ?? own.address.exceeded(group, nowMs) ?? this.#total.exceeded('', nowMs);
    if (exceeded !== undefined) {
      this.refusals[exceeded]++;
      throw new S3Error('SlowDown');
    }
    own.key.enter(key, nowMs);
    own.address.enter(group, nowMs);
    this.#total.enter('', nowMs);
  }

  leave(group: string, key: string): void {
    const own = key === ANONYMOUS ? this.#anonymous : this.#signed;
    own.key.leave(key);
    own.address.leave(group);
    this.#total.leave('');
  }

  /**
   * Returns the slots of which a request needs one because it takes much memory.
   * @param bytes the length of its body, or Infinity
   */
  slotsFor({ method, key, query }: Pick<S3Request, 'method' | 'key' | 'query'>, bytes: number): Slots | undefined {
    if (method === 'GET') {
      return (key === '' && !query.has('events')) || query.has('uploadId') ? this.#documents : undefined;
    }
    if (method === 'PUT' && key !== '' && !OBJECT_SETTINGS.some((name) => query.has(name))) {
      return bytes >= LARGE_UPLOAD_BYTES ? this.#uploads : undefined;
    }
    return bytes > LARGE_DOCUMENT_BYTES || query.has('delete') ? this.#documents : undefined;
  }
}
