/** Notices that the time of day has leapt ahead. Everything would then look old, and a wrong clock is often corrected soon. */
import type { Clock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import { DAY_MS } from '../../base/limits.js';
import { toMs } from '../../namespace/api/locks.js';

/** A suspended machine sees a leap too, but rarely one of a month. */
const LEAP_MS_MIN = 30 * DAY_MS;
/** The operator has this long to see the warning. A clock that then still shows the new time is believed. */
export const DOUBT_MS = DAY_MS;

export class ClockWatch {
  /** The time of day less the monotonic time, when the clock was last believed. */
  #offsetMs: number;
  /** The monotonic time at which the leap was noticed. */
  #leapMs: number | undefined;

  constructor(private readonly clock: Pick<Clock, 'now' | 'monotonicMs'>) {
    this.#offsetMs = toMs(clock.now()) - clock.monotonicMs();
  }

  /** Returns why the time of day is in doubt, if it is. */
  doubt(): OperatingError | undefined {
    const nowMs = this.clock.monotonicMs();
    const offsetMs = toMs(this.clock.now()) - nowMs;
    const aheadMs = offsetMs - this.#offsetMs;
    if (aheadMs >= LEAP_MS_MIN && nowMs - (this.#leapMs ??= nowMs) < DOUBT_MS)
      return new OperatingError('EAGAIN', `the clock has leapt ${Math.round(aheadMs / DAY_MS)} days ahead, so expiry pauses for a day`);
    [this.#offsetMs, this.#leapMs] = [offsetMs, undefined];
    return undefined;
  }
}
