/**
 * The clock, timers and randomness. All higher layers get them from here, so that a pool can run in simulation from one
 * seed.
 */
import { performance } from 'node:perf_hooks';
import { randomBytes, randomInt } from 'node:crypto';
import { nativeIo } from '../native/native-io.js';

const NANOSECONDS = 1_000_000_000n;

/** Cancels a timer. A second call, or a call after the timer has fired, does nothing. */
export type Cancel = () => void;

export interface Clock {
  /** Returns a monotonic time for measuring intervals. */
  monotonicMs(): number;
  /**
   * Returns the time for file timestamps. It has the kernel's coarse tick (1–10 ms), so that our timestamps and its own
   * stay in order.
   */
  now(): Time;
  /** Runs `action` once after `delayMs`. The timer alone does not keep the process alive. */
  after(delayMs: number, action: () => void): Cancel;
  /** Resolves after `delayMs`. */
  sleep(delayMs: number): Promise<void>;
  /** Lets the event loop run other I/O and timers before the promise resolves. */
  yield(): Promise<void>;
}

/** A point in time, UTC. `nanoseconds` is 0 … 999,999,999. */
export interface Time {
  readonly seconds: number;
  readonly nanoseconds: number;
}

export interface Random {
  /** Returns `count` random bytes. */
  bytes(count: number): Uint8Array;
  /** Returns an integer from 0 to `below` - 1. */
  below(below: number): number;
}

/** Repeating timers fire at the multiples of the first of these that divides their pause. */
const ALIGNMENTS_MS = [1000, 500];
/** A pause loses at most this share, because some callers measure time by counting their rounds. */
const ALIGNMENT_SHARE = 0.1;
/** Node's timers may fire this much too early. */
const EARLY_MS = 5;

/** Returns `pauseMs`, shortened a little so that the pause ends at or near a whole or half second. */
export function alignedPause(nowMs: number, pauseMs: number): number {
  const gridMs = ALIGNMENTS_MS.find((each) => pauseMs >= each && pauseMs % each === 0);
  if (gridMs === undefined) return pauseMs;
  const lateMs = ((Math.floor(nowMs) + EARLY_MS) % gridMs) - EARLY_MS;
  return pauseMs - Math.min(lateMs, ALIGNMENT_SHARE * pauseMs);
}

/** The machine's clock. */
export const systemClock: Clock = {
  monotonicMs: () => performance.now(),
  now() {
    const nanoseconds = nativeIo().kernelTime();
    return { seconds: Number(nanoseconds / NANOSECONDS), nanoseconds: Number(nanoseconds % NANOSECONDS) };
  },
  after(delayMs, action) {
    const timer = setTimeout(action, delayMs);
    timer.unref();
    return () => {
      clearTimeout(timer);
    };
  },
  sleep: (delayMs) => new Promise((resolve) => setTimeout(resolve, delayMs)),
  yield: () => new Promise((resolve) => setImmediate(resolve)),
};

/**
 * Adjusts the pause of a repeating timer a little, so that all such timers come to wake the process together. Simulated
 * timers keep their pause, because they must not depend on the machine's time.
 */
export function repeatingPause(clock: Pick<Clock, 'after'>, pauseMs: number): number {
  return clock.after === systemClock.after ? alignedPause(performance.now(), pauseMs) : pauseMs;
}

/** Returns the machine's clock, with a monotonic time that is the same in all processes. */
export function commonClock(): Clock {
  const offsetMs = Number(process.hrtime.bigint()) / 1e6 - systemClock.monotonicMs();
  return { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + offsetMs };
}

/** A timer that fires this much too late shows that the whole process was stopped. */
const STOPPED_MS = 1000;

/**
 * Runs `action` after a timeout of `limitMs`. If the process was stopped meanwhile (SIGSTOP, a paused container), the
 * timeout starts again, because the awaited work may have been stopped too, or may have finished unnoticed.
 */
export function limitWait(clock: Clock, limitMs: number, action: () => void): Cancel {
  const dueMs = clock.monotonicMs() + limitMs;
  let cancel = clock.after(limitMs, () => {
    if (clock.monotonicMs() <= dueMs + STOPPED_MS) action();
    else cancel = limitWait(clock, limitMs, action);
  });
  return () => {
    cancel();
  };
}

/**
 * Resolves with the result of `work`, or with undefined after `limitMs`. It keeps the process alive, also if the work
 * does not.
 */
export function resultWithin<T>(limitMs: number, work: Promise<T>): Promise<T | undefined> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<undefined>((resolve) => (timer = setTimeout(resolve, limitMs, undefined)));
  return Promise.race([work, late]).finally(() => clearTimeout(timer));
}

/** The machine's randomness. */
export const systemRandom: Random = {
  bytes: (count) => randomBytes(count),
  below: (below) => Math.floor((randomInt(2 ** 47) / 2 ** 47) * below),
};

/** Randomness from a seed (mulberry32; Tommy Ettinger's public-domain generator), for simulation and tests. */
export function seededRandom(seed: number): Random {
  let state = seed >>> 0;
  const next = (): number => {
    state = (state + 0x6d2b79f5) >>> 0;
    let t = state;
    t = Math.imul(t ^ (t >>> 15), t | 1);
    t ^= t + Math.imul(t ^ (t >>> 7), t | 61);
    return (t ^ (t >>> 14)) >>> 0;
  };
  return {
    bytes(count) {
      const out = new Uint8Array(count);
      for (let i = 0; i < count; i++) out[i] = next() & 0xff;
      return out;
    },
    below: (below) => Math.floor((next() / 2 ** 32) * below),
  };
}
