/**
 * Measures how busy the requests that may reach a disk keep the pool, so that background services can give way to
 * users.
 */
import { withFinally, type Awaitable } from '../../../base/async/awaitable.js';
import type { Clock } from '../../../base/async/clock.js';

/**
 * How much of the pause before a request counts as busy. A program that sends one request after another leaves no room
 * for a seek.
 */
const GAP_MS = 2;
/**
 * The time constant of the load's moving average. It spans several pauses of a light user, and a burst shows within a
 * second.
 */
const AVERAGE_MS = 400;
/** The shortest period that is added to the average, which keeps its arithmetic away from most requests. */
const SAMPLE_MS = 20;

export class Activity {
  /** The requests in progress. */
  inFlight = 0;
  /** The requests since the start. */
  requests = 0;
  /** The monotonic time at which the last request ended. */
  lastMs = -Infinity;
  readonly #clock: Clock;
  #load = 0;
  /** The start of the period that is not in `#load` yet. */
  #sampleFromMs: number;
  /** The busy time of that period, up to `#busyFromMs`. */
  #busyMs = 0;
  #busyFromMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#sampleFromMs = clock.monotonicMs();
  }

  /**
   * The recent share of the time, from 0 to 1, in which a request was in progress. Requests that wait for busy disks
   * raise it.
   */
  get load(): number {
    this.#advance(this.#clock.monotonicMs());
    return this.#load;
  }

  /** Counts a request until it ends. */
  during<T>(request: () => Awaitable<T>): Awaitable<T> {
    if (this.inFlight === 0) {
      const nowMs = this.#clock.monotonicMs();
      this.#busyMs += Math.min(GAP_MS, nowMs - this.lastMs);
      this.#advance(nowMs);
    }
    this.inFlight++;
    this.requests++;
    return withFinally(request, this.#end);
  }

  readonly #end = (): void => {
    this.lastMs = this.#clock.monotonicMs();
    this.#advance(this.lastMs);
    this.inFlight--;
  };

  #advance(nowMs: number): void {
    if (this.inFlight > 0) this.#busyMs += nowMs - this.#busyFromMs;
    this.#busyFromMs = nowMs;
    const periodMs = nowMs - this.#sampleFromMs;
    if (periodMs < SAMPLE_MS) return;
    const weight = 1 - Math.exp(-periodMs / AVERAGE_MS);
    this.#load += weight * (Math.min(1, this.#busyMs / periodMs) - this.#load);
    this.#busyMs = 0;
    this.#sampleFromMs = nowMs;
  }
}
