/**
 * Throttles a background job. The job runs at full speed while the pool is idle, takes a small share of the time while the pool is in use,
 * and never exceeds the operator's rate limit. It calls `after` after each step, with the time and bytes that the step took.
 *
 * A request that arrives during a step waits for that step, so the share of requests that are delayed equals the share of time that steps
 * take. At one percent or less, the job does not change the 99th percentile of read and write latency.
 */
import type { Clock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import { PACE_IDLE_MS, PACE_SLEEP_MS } from '../limits.js';
import type { JobOptions } from './job.js';

/** The pool's foreground activity: the requests in flight, and when the last one ended. */
export interface Usage {
  readonly inFlight: number;
  readonly lastMs: number;
}

/** Returns the operator's rate limit in bytes per second, or undefined if the option `rate` is null or absent. */
export function rateOf({ rate }: JobOptions): number | undefined {
  return typeof rate === 'number' ? rate : undefined;
}

/**
 * Validates the option `rate`.
 * @throws OperatingError EINVAL
 */
export function checkRate({ rate }: JobOptions): void {
  if (rate !== undefined && rate !== null && !(typeof rate === 'number' && Number.isFinite(rate) && rate >= 1))
    throw new OperatingError('EINVAL', 'the rate must be a number of bytes per second, at least 1');
}

export interface PaceOptions {
  readonly clock: Clock;
  readonly usage: Usage;
  /** The share of time that steps may take while the pool is in use: above 0, at most 1. */
  readonly share: number;
}

export class Pace {
  readonly #options: PaceOptions;
  /** When the rate limit allows the next byte, at `#rate`. */
  #freeMs = -Infinity;
  #rate = 1;

  constructor(options: PaceOptions) {
    this.#options = options;
  }

  /** Whether the pool is in use, or was within the last PACE_IDLE_MS. */
  get used(): boolean {
    const { clock, usage } = this.#options;
    return usage.inFlight > 0 || clock.monotonicMs() - usage.lastMs < PACE_IDLE_MS;
  }

  /**
   * Sleeps for as long as the share and the rate limit require after a step of this duration and size.
   * @param wanted ends the sleep when it returns true
   * @param bytesPerSecond returns the operator's rate limit, if any; the limit may change during the sleep
   */
  async after(stepMs: number, bytes: number, wanted: () => boolean, bytesPerSecond?: () => number | undefined): Promise<void> {
    const { clock, share } = this.#options;
    const now = clock.monotonicMs();
    const rate = bytesPerSecond?.();
    if (rate !== undefined) this.#freeMs = Math.max(this.#freeAt(rate, now), now - PACE_IDLE_MS) + (bytes * 1000) / rate;
    const politeMs = now + stepMs * (1 / share - 1);
    for (;;) {
      const at = clock.monotonicMs();
      const newRate = bytesPerSecond?.();
      const bound = newRate === undefined ? at : this.#freeAt(newRate, at);
      const until = this.used ? Math.max(bound, politeMs) : bound;
      if (at >= until || wanted()) return;
      await clock.sleep(Math.min(until - at, PACE_SLEEP_MS));
    }
  }

  /** Returns `#freeMs`, after scaling the remaining wait if the rate has changed. */
  #freeAt(rate: number, now: number): number {
    if (rate !== this.#rate && this.#freeMs > now) this.#freeMs = now + ((this.#freeMs - now) * this.#rate) / rate;
    this.#rate = rate;
    return this.#freeMs;
  }
}
