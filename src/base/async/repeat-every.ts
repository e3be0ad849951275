/**
 * Repeating timers. `repeatEvery` is the plain one. `Repeater` builds on it for background work that can fail.
 *
 *   start ─▶ pause ─▶ round ─▶ pause ─▶ …
 */
import { asOperatingError, type OperatingError } from '../errors.js';
import { REPEAT_PAUSE_MS_MAX } from '../limits.js';
import type { Log } from '../log.js';
import { when, type Awaitable } from './awaitable.js';
import type { Cancel, Clock } from './clock.js';

/**
 * Runs `round` repeatedly until the returned function is called, which `round` itself may do. Each pause begins when the previous round
 * has ended, so rounds never overlap. `round` must handle its own failures.
 * @param pauseMs a function is asked before each pause
 */
export function repeatEvery(clock: Pick<Clock, 'after'>, pauseMs: number | (() => number), round: () => Awaitable<void>): Cancel {
  let cancelled = false;
  let cancelPause: Cancel | undefined;
  const pause = (): void => {
    if (cancelled) return;
    cancelPause = clock.after(typeof pauseMs === 'number' ? pauseMs : pauseMs(), () => {
      if (!cancelled) void when(round(), pause);
    });
  };
  pause();
  return () => {
    cancelled = true;
    cancelPause?.();
  };
}

export interface RepeaterOptions {
  readonly clock: Clock;
  readonly log: Log;
  /** Names the work in log lines. */
  readonly what: string;
  readonly intervalMs: number;
  /** A long round should test `Repeater.stopped` between its steps. */
  readonly round: () => Promise<void>;
}

/**
 * Repeats background work until it is stopped. After a failed round the pause doubles, up to REPEAT_PAUSE_MS_MAX, until a round succeeds.
 * The first failure of each series is logged, and the latest is kept for the status report.
 */
export class Repeater {
  readonly #options: RepeaterOptions;
  #pauseMs: number;
  #cancel: Cancel | undefined;
  #running: Promise<void> | undefined;
  #stopped = false;
  #failure: OperatingError | undefined;

  constructor(options: RepeaterOptions) {
    this.#options = options;
    this.#pauseMs = options.intervalMs;
  }

  get stopped(): boolean {
    return this.#stopped;
  }

  /** The error of the last round, or undefined if that round succeeded. */
  get failure(): OperatingError | undefined {
    return this.#failure;
  }

  /** The first round begins after a pause. */
  start(): void {
    if (this.#stopped) return;
    this.#cancel = repeatEvery(
      this.#options.clock,
      () => this.#pauseMs,
      () => (this.#running = this.#round()),
    );
  }

  /** Ends the pause, or waits for the current round. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#cancel?.();
    await this.#running;
  }

  async #round(): Promise<void> {
    const { what, intervalMs, log, round } = this.#options;
    try {
      await round();
      this.#failure = undefined;
      this.#pauseMs = intervalMs;
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (this.#failure === undefined) log('warn', `${what} stopped: ${error.message}`, { code: error.code });
      this.#failure = error;
      this.#pauseMs = Math.max(intervalMs, Math.min(this.#pauseMs * 2, REPEAT_PAUSE_MS_MAX));
    }
  }
}
