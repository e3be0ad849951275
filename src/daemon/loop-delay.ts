/** How long the turns of the event loop take, on which all requests are served: one that comes meanwhile waits so long. Each turn counts (native/io/loop-meter.h). */
import { BUCKETS, durationsOf, type Durations } from '../base/histogram.js';
import { nativeIo } from '../base/native-io.js';

/** A turn that takes longer is a stall. */
export const STALL_MS = 20;
const TURNS_NUMBERS = 2 + BUCKETS;

/** Turns of the loop, by one measure of time. */
export interface Turns extends Durations {
  /** So many took longer than `STALL_MS`. */
  readonly stalls: number;
}

/** The same turns twice. Where they differ, the daemon waited: for a processor, mostly. */
export interface LoopDelay {
  /** By the clock. */
  readonly elapsed: Turns;
  /** By the processor time of the loop's thread. */
  readonly worked: Turns;
}

/** Counts anew, from the next turn of this thread's loop on. */
export function measureLoop(): void {
  nativeIo().measureLoop(STALL_MS * 1000);
}

/** The turns that have ended since `measureLoop`. */
export function loopDelay(): LoopDelay {
  const figures = new Float64Array(2 * TURNS_NUMBERS);
  nativeIo().loopFigures(new Uint8Array(figures.buffer));
  return { elapsed: turnsOf(figures.subarray(0, TURNS_NUMBERS)), worked: turnsOf(figures.subarray(TURNS_NUMBERS)) };
}

function turnsOf(figures: Float64Array): Turns {
  const [stalls = 0, maxUs = 0] = figures;
  return { ...durationsOf(figures.subarray(2), maxUs), stalls };
}
