/** Paces the attempts with which a transfer outlasts an outage of its destination. */
import type { Clock } from '../../../base/async/clock.js';
import type { OperatingError } from '../../../base/errors.js';
import { backoffMs, pause } from '../../../base/tasks/backoff.js';

/** How long a transfer retries an unreachable destination, which outlasts the restart of a router or a server. */
const OUTAGE_MS_MAX = 600_000;
/** The pauses between those attempts double from the first value to the second. */
const OUTAGE_BACKOFF = { firstMs: 500, maxMs: 15_000 };

export interface RetryOptions {
  readonly clock: Pick<Clock, 'sleep' | 'monotonicMs'>;
  readonly signal?: AbortSignal | undefined;
  /** Is told of each failure that is followed by another attempt. */
  readonly onRetry?: ((error: OperatingError) => void) | undefined;
}

/** Spaces the attempts during one series of failures, and gives up when the outage has lasted too long. */
export class RetrySeries {
  #sinceMs: number | undefined;
  #failures = 0;

  constructor(private readonly options: RetryOptions) {}

  /**
   * Resolves when the next attempt is due, or the signal has aborted.
   * @throws `error` once the outage has lasted too long
   */
  async after(error: OperatingError): Promise<void> {
    const { clock, signal, onRetry } = this.options;
    const nowMs = clock.monotonicMs();
    this.#sinceMs ??= nowMs;
    if (nowMs - this.#sinceMs >= OUTAGE_MS_MAX) throw error;
    onRetry?.(error);
    this.#failures++;
    await pause(clock, backoffMs(OUTAGE_BACKOFF, this.#failures), OUTAGE_BACKOFF.firstMs, signal);
  }
}
