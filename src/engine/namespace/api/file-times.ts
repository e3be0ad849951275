/** Compares and orders the timestamps of files. */
import type { Time } from '../../../base/async/clock.js';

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
