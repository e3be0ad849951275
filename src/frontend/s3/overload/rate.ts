/**
 * Limits a rate for each of many names, with the generic cell rate algorithm. A name's state is one number: the time at
 * which its events so far would have ended, had they come at exactly the allowed rate.
 */
import type { DueTimes } from '../api/shared-load.js';

/** Absorbs the rounding errors of a sum of intervals. */
const TOLERANCE_MS = 1e-6;

export class RateLimiter {
  /** @param burstMs the events of this much time may come at once */
  constructor(
    public perSecond: number,
    private readonly burstMs: number,
    private readonly dueMs: DueTimes,
  ) {}

  get #intervalMs(): number {
    return 1000 / this.perSecond;
  }

  /** Returns the time until the next event is allowed, or 0. */
  waitMs(name: string, nowMs: number): number {
    const waitMs = (this.dueMs.get(name) ?? -Infinity) + this.#intervalMs - this.burstMs - nowMs;
    return waitMs > TOLERANCE_MS ? waitMs : 0;
  }

  spend(name: string, nowMs: number, events = 1): void {
    this.dueMs.set(name, Math.max(this.dueMs.get(name) ?? nowMs, nowMs) + events * this.#intervalMs);
  }
}
