/**
 * The clock for file timestamps. The kernel timestamps cached writes with its own coarse clock, which can be one tick
 * ahead of the time that programs read. This clock therefore never runs behind the last timestamp from the kernel, so a
 * file that changed later never looks older than one that changed earlier.
 */
import type { Cancel, Clock, Time } from '../../../base/async/clock.js';
import { FILE_CLOCK_AHEAD_SECONDS } from '../limits.js';

/** Returns the later of two times. */
export function later(a: Time, b: Time): Time {
  return b.seconds > a.seconds || (b.seconds === a.seconds && b.nanoseconds > a.nanoseconds) ? b : a;
}

const SECOND_NANOSECONDS = 1e9;

/** Returns `time`, or else the first moment after `earlier`. */
export function laterThan(earlier: Time, time: Time): Time {
  const nanoseconds = earlier.nanoseconds + 1;
  const seconds = earlier.seconds + Math.floor(nanoseconds / SECOND_NANOSECONDS);
  return later(time, { seconds, nanoseconds: nanoseconds % SECOND_NANOSECONDS });
}

/** Compares two times to the nanosecond. */
export function sameTime(a: Time, b: Time): boolean {
  return a.seconds === b.seconds && a.nanoseconds === b.nanoseconds;
}

/** Twice the longest kernel tick. */
const TICKS_NANOSECONDS = 20_000_000;

export class FileClock implements Clock {
  readonly #clock: Clock;
  #kernelTime: Time = { seconds: 0, nanoseconds: 0 };

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the timestamp for a change that happens now. */
  now(): Time {
    const now = this.#clock.now();
    // If the system clock was set back, the new time applies.
    if (this.#kernelTime.seconds > now.seconds + FILE_CLOCK_AHEAD_SECONDS) this.#kernelTime = now;
    return later(now, this.#kernelTime);
  }

  /** Records a ctime from the kernel. Unlike other timestamps, a ctime cannot be chosen by a program. */
  observe(time: Time): void {
    this.#kernelTime = later(this.#kernelTime, time);
  }

  /** Returns true if the system clock was set back after the kernel issued this timestamp. */
  wasSetBackSince({ seconds, nanoseconds }: Time): boolean {
    const now = this.#clock.now();
    return (seconds - now.seconds) * 1e9 + nanoseconds - now.nanoseconds > TICKS_NANOSECONDS;
  }

  monotonicMs(): number {
    return this.#clock.monotonicMs();
  }

  after(delayMs: number, action: () => void): Cancel {
    return this.#clock.after(delayMs, action);
  }

  sleep(delayMs: number): Promise<void> {
    return this.#clock.sleep(delayMs);
  }

  yield(): Promise<void> {
    return this.#clock.yield();
  }
}
