/** The pauses between the attempts at something that fails. */
import type { Clock } from '../async/clock.js';

export interface Backoff {
  readonly firstMs: number;
  readonly maxMs: number;
}

/** Returns the pause after this many failures in a row. It doubles with each. */
export function backoffMs({ firstMs, maxMs }: Backoff, failures: number): number {
  return Math.min(maxMs, firstMs * 2 ** Math.max(0, failures - 1));
}

/** Repeats `attempt` until it succeeds, or `mayRetry` refuses its error. */
export async function retry<T>(
  clock: Pick<Clock, 'sleep'>,
  backoff: Backoff,
  attempt: () => Promise<T>,
  mayRetry: (thrown: unknown, failures: number) => boolean,
): Promise<T> {
  for (let failures = 1; ; failures++) {
    try {
      return await attempt();
    } catch (thrown) {
      if (!mayRetry(thrown, failures)) throw thrown;
    }
    await clock.sleep(backoffMs(backoff, failures));
  }
}

/** Pauses that do not grow. */
export const steady = (pauseMs: number): Backoff => ({ firstMs: pauseMs, maxMs: pauseMs });

/** Sleeps in steps, and ends early once the signal has aborted. Unlike a timer, it keeps the process alive. */
export async function pause(
  clock: Pick<Clock, 'sleep'>,
  pauseMs: number,
  stepMs: number,
  signal?: AbortSignal,
): Promise<void> {
  for (let leftMs = pauseMs; leftMs > 0 && signal?.aborted !== true; leftMs -= stepMs) await clock.sleep(stepMs);
}
