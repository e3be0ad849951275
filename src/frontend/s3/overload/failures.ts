/**
 * The budget for work that ends without a verified signature. A signature is always checked, so a flood cannot lock out
 * a client at its address. Only the answer to a failure is delayed, which slows down a flood that waits for its
 * answers.
 */
import type { Clock } from '../../../base/async/clock.js';
import type { S3Limits } from '../api/load.js';
import type { LoadTables } from '../api/shared-load.js';
import { FAILURE_DELAY_MS_MAX, HANDSHAKE_DELAY_MS_MAX } from './limits.js';
import { RateLimiter } from './rate.js';

/** The failures of this much time are answered at once, so that a client with a wrong key learns about it promptly. */
export const FAILURE_BURST_MS = 5000;

export class Failures {
  readonly #byAddress: RateLimiter;
  readonly #total: RateLimiter;

  constructor(
    limits: S3Limits,
    private readonly tables: LoadTables,
    private readonly clock: Pick<Clock, 'monotonicMs'>,
  ) {
    this.#byAddress = new RateLimiter(limits.address_failures, FAILURE_BURST_MS, tables.dueTimes('addressFailures'));
    this.#total = new RateLimiter(limits.failures, FAILURE_BURST_MS, tables.dueTimes('failures'));
  }

  setLimits(limits: S3Limits): void {
    this.#byAddress.perSecond = limits.address_failures;
    this.#total.perSecond = limits.failures;
  }

  /**
   * Counts failures of an address group, and returns the delay of the answer. At the longest delay, the budget is not
   * reduced further.
   */
  count(group: string, failures = 1): number {
    const nowMs = this.clock.monotonicMs();
    const ownMs = this.#byAddress.waitMs(group, nowMs);
    const totalMs = this.#total.waitMs('', nowMs);
    const delayMs = Math.max(ownMs, totalMs);
    if (delayMs > 0) this.tables.refusals[ownMs >= totalMs ? 'address_failures' : 'failures']++;
    if (delayMs >= FAILURE_DELAY_MS_MAX) return FAILURE_DELAY_MS_MAX;
    this.#byAddress.spend(group, nowMs, failures);
    this.#total.spend('', nowMs, failures);
    return delayMs;
  }

  /**
   * A handshake is costly and precedes the signature, so all those of an address that has exceeded its budget start a
   * little late.
   */
  handshakeDelayMs(group: string): number {
    return Math.min(this.#byAddress.waitMs(group, this.clock.monotonicMs()), HANDSHAKE_DELAY_MS_MAX);
  }
}
