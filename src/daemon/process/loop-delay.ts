/** How long the turns of the event loop take, on which all requests are served: one that comes meanwhile waits so long. Each turn counts (native/io/process/loop-meter.h). */
import { BUCKETS, durationsOf, type Durations } from '../../base/async/histogram.js';
import { nativeIo } from '../../base/native/native-io.js';

/** A turn that takes longer is a stall. */
export const STALL_MS = 20;

/** Turns of the loop. */
export interface LoopDelay extends Durations {
  /** So many took longer than `STALL_MS`. */
  readonly stalls: number;
  /** So many of these worked that long. The others waited: for a processor, mostly. */
  readonly ownStalls: number;
}

/** Counts anew, from the next turn of this thread's loop on. */
export function measureLoop(): void {
  nativeIo().measureLoop(STALL_MS * 1000);
}

/** The turns that have ended since `measureLoop`. */
export function loopDelay(): LoopDelay {
  const figures = new Float64Array(3 + BUCKETS);
  nativeIo().loopFigures(new Uint8Array(figures.buffer));
  const [stalls = 0, ownStalls = 0, maxUs = 0, ...buckets] = figures;
  return { ...durationsOf(buckets, maxUs), stalls, ownStalls };
}
