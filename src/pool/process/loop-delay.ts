/**
 * Measures every tick of the event loop (native/io/loop-meter.h). All requests are served on that loop, so a long tick
 * delays them.
 */
import { BUCKETS, summariseDurations, type Durations } from '../../base/async/histogram.js';
import { nativeIo } from '../../base/native/native-io.js';

/** A longer tick counts as a stall. */
export const STALL_MS = 20;

/** The durations of the event loop's ticks. */
export interface LoopDelay extends Durations {
  /** The number of ticks longer than `STALL_MS`. */
  readonly stalls: number;
  /** The number of stalls spent working. In the others the thread was waiting, mostly for a processor. */
  readonly ownStalls: number;
}

/** Restarts the measurement at the next tick of this thread's loop. */
export function measureLoop(): void {
  nativeIo().measureLoop(STALL_MS * 1000);
}

/** Returns the figures for the ticks that have ended since `measureLoop`. */
export function loopDelay(): LoopDelay {
  const figures = new Float64Array(3 + BUCKETS);
  nativeIo().loopFigures(new Uint8Array(figures.buffer));
  const [stalls = 0, ownStalls = 0, maxUs = 0, ...buckets] = figures;
  return { ...summariseDurations(buckets, maxUs), stalls, ownStalls };
}
