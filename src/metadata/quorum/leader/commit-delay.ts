/**
 * Group commit: delays a flush briefly when many callers sync concurrently, like PostgreSQL's commit_delay and jbd2's
 * batching. A flush costs the main thread as much as creating a small file, and on fast disks each flush would serve
 * only the one or two callers that arrived during the previous one. So the next flush waits for most of the callers
 * that the last one saw, while the rest keep working. One or two writers never wait, and no caller waits longer than
 * the delay. `LeadingLog` owns it.
 */
import type { Cancel, Clock } from '../../../base/async/clock.js';

/**
 * The share of recent callers to wait for. Groups grow to three times the arrivals during a flush. With 1/2 they would
 * not grow.
 */
const SHARE = 3 / 4;

export class CommitDelay {
  readonly #clock: Clock;
  readonly #delayMs: number;
  readonly #onOver: () => void;
  #served = 0;
  #wanted = 0;
  #cancel: Cancel | undefined;

  /**
   * @param delayMs the longest delay; 0 disables it
   * @param onOver called when the delay passes without a flush
   */
  constructor(clock: Clock, delayMs: number, onOver: () => void) {
    this.#clock = clock;
    this.#delayMs = delayMs;
    this.#onOver = onOver;
  }

  /** Records that the current flush released `count` callers. */
  served(count: number): void {
    this.#served += count;
  }

  /**
   * Starts a delay if it is worthwhile. Called at the end of a flush, with the number of callers that wait for the
   * next.
   */
  begin(waiting: number): void {
    const seen = this.#served + waiting;
    if (seen <= 2 || this.#delayMs === 0) return;
    this.#wanted = Math.min(seen - 1, seen * SHARE);
    this.#cancel = this.#clock.after(this.#delayMs, () => {
      this.end();
      this.#onOver();
    });
  }

  /** Whether the next flush should wait for more callers than `waiting`. */
  holds(waiting: number): boolean {
    return waiting < this.#wanted;
  }

  /** Ends the delay, because a flush starts or the log closes. */
  end(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    this.#served = 0;
    this.#wanted = 0;
  }
}
