/**
 * Decides when a partition is scrubbed for what this host's store has lost. While a loss lasts, its scrub is repeated,
 * because another host may have been down or full.
 */
import type { Clock } from '../../base/async/clock.js';
import { DAY_MS } from '../../base/limits.js';
import { backoffMs } from '../../base/tasks/backoff.js';

const REPEATS = { firstMs: 3_600_000, maxMs: 30 * DAY_MS };

interface LastScrub {
  /** The store's finding, for which there have been `runs` scrubs. */
  readonly loss: string;
  readonly runs: number;
  readonly againMs: number;
}

export class LossScrubs {
  readonly #lastByPool = new Map<string, LastScrub>();

  constructor(private readonly clock: Pick<Clock, 'monotonicMs'>) {}

  isDue(pool: string, loss: string): boolean {
    const last = this.#lastByPool.get(pool);
    return last?.loss !== loss || this.clock.monotonicMs() >= last.againMs;
  }

  started(pool: string, loss: string): void {
    const last = this.#lastByPool.get(pool);
    const runs = last?.loss === loss ? last.runs + 1 : 1;
    const againMs = this.clock.monotonicMs() + backoffMs(REPEATS, runs);
    this.#lastByPool.set(pool, { loss, runs, againMs });
  }

  /** The loss is over. */
  clear(): void {
    this.#lastByPool.clear();
  }
}
