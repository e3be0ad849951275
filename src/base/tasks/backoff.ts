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
