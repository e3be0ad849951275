/**
 * Chooses the member of etcd that receives the requests. A slow answer is no reason to leave a member, since all
 * members may be slow. A member is left when it fails, or when another one answers a probe and it does not.
 */
import { assert, must } from '../../base/assert.js';
import { limitWait, type Cancel, type Clock } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { orElse, type OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { ClusterError } from '../../frontend/s3/api/partition.js';
import { ETCD_RETRY_PAUSE_MS } from '../limits.js';
import type { Endpoint } from './endpoint.js';
import { etcdFailure, HandshakeFailure, NO_MAJORITY, type EtcdFailure } from './etcd-errors.js';
import { ETCD_CALL_MS } from '../../pool/config/limits.js';

/**
 * A request to etcd that has waited this long makes the client probe the members. Healthy members answer within
 * milliseconds.
 */
const ETCD_SUSPECT_MS = 400;
/**
 * How long the current member may take for a probe before the others are asked, and again after one of them has
 * answered.
 */
const ETCD_GRACE_MS = 300;
/**
 * A watch cannot tell a hung member from a quiet one, so the client probes a member that has not answered for this
 * long. At the usual lease, a node's renewals make that unnecessary.
 */
const ETCD_WATCH_PROBE_MS = 1200;
/**
 * The longest interval between probes of a member of etcd. The client probes this often in any case, because a member
 * whose disk hangs still passes renewals on.
 */
const ETCD_PROBE_INTERVAL_MS_MAX = 10_000;
/** How often the client looks whether such a probe is due. */
const ETCD_WATCH_CHECK_MS = 500;
/** The connection is steady once nothing has failed for this long. Every regular read has been repeated by then. */
export const ETCD_STEADY_MS = 10_000;
/** A request fails after this time if every member has failed it. The time covers an election. */
const ETCD_UNREACHABLE_MS = 3000;

export class Endpoints {
  all: readonly Endpoint[];
  /** Runs when the client is closed. */
  onClose: (() => void) | undefined;
  readonly #clock: Clock;
  readonly #log: Log | undefined;
  #current: Endpoint;
  #checking: Promise<void> | undefined;
  #watches = 0;
  #stopMonitoring: Cancel | undefined;
  #closed = false;
  #answeredMs = -Infinity;
  #probedMs = -Infinity;
  #disturbedMs: number;

  constructor(
    all: readonly Endpoint[],
    clock: Clock,
    log: Log | undefined,
    private readonly watchProbeMs = ETCD_WATCH_PROBE_MS,
  ) {
    const [first] = all;
    assert(first !== undefined, 'etcd has an endpoint');
    this.all = all;
    this.#current = first;
    this.#clock = clock;
    this.#log = log;
    this.#disturbedMs = clock.monotonicMs();
  }

  get closed(): boolean {
    return this.#closed;
  }

  /** See `KeyValueStore.isSteady`. */
  get isSteady(): boolean {
    return this.#watches > 0 && this.#clock.monotonicMs() - this.#disturbedMs >= ETCD_STEADY_MS;
  }

  /** Notes that a request or a watch has failed. */
  disturb(): void {
    this.#disturbedMs = this.#clock.monotonicMs();
  }

  /** Takes a new list of members, and keeps the connections to those that stay. */
  replace(urls: readonly string[], create: (url: string) => Endpoint): void {
    if (this.#closed) return;
    const before = this.all;
    this.all = urls.map((url) => before.find((each) => each.url === url) ?? create(url));
    if (!this.all.includes(this.#current)) this.#current = must(this.all[0], 'etcd has an endpoint');
    // A write in progress gets the time to end, because its outcome would otherwise be unknown.
    for (const gone of before) {
      if (!this.all.includes(gone)) this.#clock.after(ETCD_CALL_MS, () => gone.close());
    }
  }

  /**
   * Runs a request, on other members if necessary.
   * @param repeatable whether the request may be sent again although it may have taken effect
   * @param attempt gets the number of earlier attempts that timed out or failed ambiguously
   */
  async run<T>(repeatable: boolean, attempt: (endpoint: Endpoint, earlier: number) => Promise<T>): Promise<T> {
    const failures = new Map<Endpoint, EtcdFailure>();
    const startMs = this.#clock.monotonicMs();
    const stopChecking = repeatEvery(this.#clock, ETCD_SUSPECT_MS, () => this.#checkOnce());
    try {
      for (let earlier = 0, round = 1; ; round++) {
        const endpoint = this.#current;
        try {
          const result = await attempt(endpoint, earlier);
          this.#answeredMs = this.#clock.monotonicMs();
          return result;
        } catch (thrown) {
          this.disturb();
          const failure = etcdFailure(endpoint.url, thrown);
          const concernsOneMember = failure.code === 'ENOTCONN' || failure instanceof HandshakeFailure;
          if (!concernsOneMember) throw failure;
          failures.set(endpoint, failure);
          if (endpoint === this.#current) {
            this.#current = this.all[(this.all.indexOf(endpoint) + 1) % this.all.length] ?? endpoint;
          }
          if (!failure.unsent) earlier++;
          const elapsedMs = this.#clock.monotonicMs() - startMs;
          const triedAll = this.all.every((each) => failures.has(each));
          const refused = triedAll && [...failures.values()].every(({ code }) => code === 'EACCES');
          const late = round > 1 && elapsedMs > (triedAll ? ETCD_UNREACHABLE_MS : ETCD_CALL_MS);
          if (this.#closed || refused || late || !(repeatable || failure.unsent)) {
            throw unreachable([...failures.values()]);
          }
        }
        if (round % this.all.length === 0) await this.#clock.sleep(ETCD_RETRY_PAUSE_MS);
      }
    } finally {
      stopChecking();
    }
  }

  /** Probes a quiet member until the returned function is called. All watches share these probes. */
  monitorWatch(): Cancel {
    this.#watches++;
    if (this.#watches === 1) {
      this.#stopMonitoring = repeatEvery(this.#clock, ETCD_WATCH_CHECK_MS, () => this.#guardWatches());
    }
    return () => {
      this.#watches--;
      if (this.#watches === 0) this.#stopMonitoring?.();
    };
  }

  #guardWatches(): Promise<void> | undefined {
    // Only the current member is probed, so a watch must not stay on another.
    for (const endpoint of this.all) {
      if (endpoint !== this.#current) endpoint.endWatches();
    }
    const nowMs = this.#clock.monotonicMs();
    const isDue = nowMs - this.#answeredMs >= this.watchProbeMs || nowMs - this.#probedMs >= ETCD_PROBE_INTERVAL_MS_MAX;
    return isDue ? this.#checkOnce() : undefined;
  }

  #checkOnce(): Promise<void> | undefined {
    if (this.#closed) return undefined;
    this.#checking ??= this.#check().finally(() => (this.#checking = undefined));
    return this.#checking;
  }

  close(): void {
    this.#closed = true;
    this.onClose?.();
    for (const endpoint of this.all) endpoint.close();
  }

  async #check(): Promise<void> {
    const suspect = this.#current;
    const probe = { ended: false };
    const answered = suspect
      .probe()
      .then(
        () => true,
        (thrown: unknown) => {
          this.disturb();
          return etcdFailure(suspect.url, thrown).code !== 'ENOTCONN';
        },
      )
      .finally(() => (probe.ended = true));
    const others = this.all.filter((endpoint) => endpoint !== suspect);
    let other: Endpoint | undefined;
    // The others fail their probes during an election, so they are asked repeatedly.
    for (;;) {
      if (await this.#within(ETCD_GRACE_MS, answered)) {
        this.#probedMs = this.#clock.monotonicMs();
        this.#answeredMs = this.#probedMs;
        return;
      }
      this.disturb();
      if (other !== undefined) break;
      const last = probe.ended;
      other = await Promise.any(others.map((endpoint) => endpoint.probe().then(() => endpoint))).catch(
        orElse(undefined),
      );
      if (last) break;
    }
    if (other !== undefined && this.#current === suspect && this.all.includes(other)) {
      this.#current = other;
      this.#log?.('info', `etcd at ${suspect.url} does not answer; using ${other.url}`);
    }
    suspect.reset('no answer in time');
  }

  #within(limitMs: number, answered: Promise<boolean>): Promise<boolean> {
    return new Promise((resolve) => {
      const cancel = limitWait(this.#clock, limitMs, () => {
        // An answer may have arrived while the event loop was busy.
        void this.#clock.yield().then(() => {
          resolve(false);
        });
      });
      void answered.then(resolve).finally(cancel);
    });
  }
}

function unreachable(failures: readonly EtcdFailure[]): OperatingError {
  const refusal = failures.find(({ code }) => code === 'EACCES');
  if (refusal !== undefined && failures.every(({ unsent }) => unsent)) return refusal;
  const reasons = failures.map(({ message }) => message).join('; ');
  return new ClusterError('ENOTCONN', `etcd is unreachable or has no majority (${reasons})`, {
    summary: refusal?.summary ?? NO_MAJORITY,
    hint: refusal?.hint ?? "Check that more than half of etcd's members are running and can reach each other.",
  });
}
