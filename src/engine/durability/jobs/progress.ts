/**
 * The progress of a long-running job. `JobStatus` is the status that the daemon sends to the command. `JobCounters`
 * holds the counters that the job updates; it smooths the rate with an exponentially weighted average, so that the
 * estimated time left does not jump.
 */
import type { Clock } from '../../../base/async/clock.js';
import type { Priority } from './priority.js';

/**
 * The state of a job. An `idle` job has never run. A `waiting` job is queued behind another job, or is about to resume.
 * A `paused` job was paused by the operator. The last three states tell how the last run ended.
 */
export type JobState = 'idle' | 'waiting' | 'running' | 'paused' | 'done' | 'failed' | 'cancelled';

/** The status of one kind of job: its current run, or how its last run ended. Times are in seconds since 1970. */
export interface JobStatus {
  readonly kind: string;
  readonly state: JobState;
  readonly doneBytes: number;
  /** Zero if the total is unknown or the job counts no bytes. */
  readonly totalBytes: number;
  readonly doneItems: number;
  readonly totalItems: number;
  /** The recent rate in bytes per second, or in items per second if the job counts no bytes. */
  readonly ratePerSecond: number;
  /** Null if there is no estimate. */
  readonly secondsLeft: number | null;
  /** Present if the operator has given the current run a priority. */
  readonly priority?: Priority | undefined;
  readonly startedAt: number | null;
  readonly finishedAt: number | null;
  /** What the job is doing, or why it failed. */
  readonly message: string | null;
  /** The result of the last finished run. Each kind of job defines its own. */
  readonly result: unknown;
}

/** A finished run. */
export interface JobRun {
  readonly outcome: 'done' | 'failed' | 'cancelled';
  readonly startedAt: number;
  readonly finishedAt: number;
  readonly doneBytes: number;
  readonly doneItems: number;
  readonly message: string | null;
  readonly result: unknown;
}

export function isJobActive({ state }: Pick<JobStatus, 'state'>): boolean {
  return state === 'waiting' || state === 'running' || state === 'paused';
}

/** The shortest period over which the rate is sampled, because steps come in bursts. */
const SAMPLE_MS = 1000;
/** The time constant of the average: a sample of this age has about a third of its original weight. */
const MEMORY_MS = 15_000;

/** The counters of one run. The rate is in bytes if the job counts bytes, and otherwise in items. */
export class JobCounters {
  doneBytes = 0;
  doneItems = 0;
  totalBytes = 0;
  totalItems = 0;
  /** What the job is doing, shown next to the progress bar. */
  message: string | null = null;
  readonly #clock: Clock;
  #rate: number | undefined;
  #sampleMs: number;
  #sampleAmount = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#sampleMs = clock.monotonicMs();
  }

  /** Sets the counters and resets the rate, so that earlier work does not affect it. */
  restart(doneBytes: number, doneItems: number): void {
    this.doneBytes = doneBytes;
    this.doneItems = doneItems;
    this.#rate = undefined;
    this.#sampleMs = this.#clock.monotonicMs();
    this.#sampleAmount = this.#amount;
  }

  advance(bytes: number, items = 0): void {
    this.doneBytes += bytes;
    this.doneItems += items;
    this.#sample();
  }

  get #amount(): number {
    return this.totalBytes > 0 || this.doneBytes > 0 ? this.doneBytes : this.doneItems;
  }

  #sample(): void {
    const now = this.#clock.monotonicMs();
    const elapsedMs = now - this.#sampleMs;
    if (elapsedMs < SAMPLE_MS) return;
    const rate = Math.max(0, ((this.#amount - this.#sampleAmount) * 1000) / elapsedMs);
    const weight = 1 - Math.exp(-elapsedMs / MEMORY_MS);
    this.#rate = this.#rate === undefined ? rate : this.#rate + weight * (rate - this.#rate);
    this.#sampleMs = now;
    this.#sampleAmount = this.#amount;
  }

  /** The smoothed recent rate. */
  get ratePerSecond(): number {
    this.#sample();
    return this.#rate ?? 0;
  }

  get secondsLeft(): number | null {
    const rate = this.ratePerSecond;
    let total = this.totalItems;
    if (this.totalBytes > 0) total = this.totalBytes;
    else if (this.doneBytes > 0) return null;
    if (total === 0 || rate <= 0) return null;
    return Math.max(0, Math.round((total - this.#amount) / rate));
  }
}
