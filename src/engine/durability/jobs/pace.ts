/**
 * Throttles a background job. The job calls `after` after each step, with the time and bytes that the step took.
 *
 * The job runs at full speed as long as the users' requests leave the pool idle for most of the time. It backs off as
 * that time shrinks, whether because more requests come or because they wait behind the job, down to a small share of
 * the time in a pool that is never idle. The operator's options `priority` and `rate` apply at once, also during a
 * sleep.
 */
import type { Clock } from '../../../base/async/clock.js';
import { OperatingError } from '../../../base/errors.js';
import { PACE_SHARE, PACE_SLEEP_MS } from '../limits.js';
import type { JobContext, JobOptions } from './job.js';
import { PRIORITIES } from './priority.js';

/**
 * A pool counts as in use for this long after its last request. This is longer than the pauses in one program's work.
 */
const PACE_IDLE_MS = 200;
/** Shorter pauses are added up, because a timer would stretch each to a millisecond or more. */
const PACE_SLEEP_MS_MIN = 2;
/**
 * Up to this load, a job runs at full speed. A player or a light reader stays near it, although its requests wait
 * behind the job.
 */
const PACE_LIGHT_LOAD = 0.3;
/** From this load on, the users want all that the pool can do, and a job takes only its least share of the time. */
const PACE_HEAVY_LOAD = 0.8;

/** The pool's foreground activity. */
export interface ForegroundActivity {
  /** The requests in flight. */
  readonly inFlight: number;
  /** When the last request ended. */
  readonly lastMs: number;
  /** The recent share of the time in which requests were in flight, from 0 to 1. */
  readonly load: number;
}

/** The job whose current options a pace follows. */
export type PacedJob = Pick<JobContext, 'options'>;

/** Returns the operator's rate limit in bytes per second, or undefined if the option `rate` is null or absent. */
function rateOf(job: PacedJob | undefined): number | undefined {
  const rate = job?.options.rate;
  return typeof rate === 'number' ? rate : undefined;
}

/**
 * Validates the option `rate`.
 * @throws OperatingError EINVAL
 */
export function checkRate({ rate }: JobOptions): void {
  if (rate !== undefined && rate !== null && !(typeof rate === 'number' && Number.isFinite(rate) && rate >= 1)) {
    throw new OperatingError('EINVAL', 'the rate must be a number of bytes per second, at least 1');
  }
}

/**
 * Validates the options `rate` and `priority`.
 * @throws OperatingError EINVAL
 */
export function checkPace(options: JobOptions): void {
  const { priority } = options;
  checkRate(options);
  if (priority !== undefined && !PRIORITIES.some((known) => known === priority)) {
    throw new OperatingError('EINVAL', `the priority must be one of ${PRIORITIES.join(', ')}`);
  }
}

export interface PaceOptions {
  readonly clock: Clock;
  readonly usage: ForegroundActivity;
  /** The share of time that steps may take in a pool that is never idle: above 0, at most 1. */
  readonly share: number;
}

export class Pace {
  readonly #options: PaceOptions;
  /** When the rate limit allows the next byte, at `#rate`. */
  #freeMs = -Infinity;
  #rate = 1;
  /** The time of steps that were too short for a sleep of their own. */
  #carriedMs = 0;

  constructor(options: PaceOptions) {
    this.#options = options;
  }

  /** Returns how much of the pool the users leave to the job, from 0 to 1. */
  #headroom(job: PacedJob | undefined): number {
    const { clock, usage } = this.#options;
    const priority = job?.options.priority;
    const isIdle = usage.inFlight === 0 && clock.monotonicMs() - usage.lastMs >= PACE_IDLE_MS;
    if (priority === 'high' || isIdle) return 1;
    if (priority === 'low') return 0;
    const headroom = (PACE_HEAVY_LOAD - usage.load) / (PACE_HEAVY_LOAD - PACE_LIGHT_LOAD);
    return Math.max(0, Math.min(1, headroom));
  }

  /** Returns the pause that a step of this duration calls for now. */
  #pauseMs(stepMs: number, job: PacedJob | undefined): number {
    const least = job?.options.priority === 'low' ? Math.min(this.#options.share, PACE_SHARE) : this.#options.share;
    const share = least + (1 - least) * this.#headroom(job);
    return stepMs * (1 / share - 1);
  }

  /**
   * Returns how many of at most `most` steps may run at once. It falls faster than the share, because requests queue
   * behind them all.
   */
  concurrency(most: number, job?: PacedJob): number {
    return Math.max(1, Math.round(most * this.#headroom(job) ** 2));
  }

  /**
   * Sleeps for as long as the load, the priority and the rate limit require after a step of this duration and size.
   * @param wanted ends the sleep when it returns true
   * @param job without it, the priority is normal and the rate has no limit
   */
  async after(stepMs: number, bytes: number, wanted: () => boolean, job?: PacedJob): Promise<void> {
    const { clock } = this.#options;
    const now = clock.monotonicMs();
    const rate = rateOf(job);
    if (rate !== undefined) {
      this.#freeMs = Math.max(this.#freeAt(rate, now), now - PACE_IDLE_MS) + (bytes * 1000) / rate;
    }
    const workedMs = this.#dueMs(stepMs, job);
    for (;;) {
      const at = clock.monotonicMs();
      const newRate = rateOf(job);
      const bound = newRate === undefined ? at : this.#freeAt(newRate, at);
      const until = Math.max(bound, now + this.#pauseMs(workedMs, job));
      if (at >= until || wanted()) return;
      await clock.sleep(Math.min(until - at, PACE_SLEEP_MS));
    }
  }

  /** Returns the time of the steps to pause for now. It is 0 while their pause would be too short for a timer. */
  #dueMs(stepMs: number, job: PacedJob | undefined): number {
    const workedMs = this.#carriedMs + stepMs;
    const pauseMs = this.#pauseMs(workedMs, job);
    const isTooShort = pauseMs > 0 && pauseMs < PACE_SLEEP_MS_MIN;
    this.#carriedMs = isTooShort ? workedMs : 0;
    return isTooShort ? 0 : workedMs;
  }

  /** Returns `#freeMs`, after scaling the remaining wait if the rate has changed. */
  #freeAt(rate: number, now: number): number {
    if (rate !== this.#rate && this.#freeMs > now) this.#freeMs = now + ((this.#freeMs - now) * this.#rate) / rate;
    this.#rate = rate;
    return this.#freeMs;
  }
}
