/**
 * Lets the next flush wait a moment for company, where many sync at one time (as PostgreSQL's commit_delay, and jbd2's batching). A flush costs this thread as much as a
 * small file does, and with quick disks each would take just the one or two who came during the last. So it waits until most of those are there who were seen; the others
 * work while it is under way. One or two writers never wait, and nobody for longer than the delay. Kept by `LeadingLog`.
 */
import type { Cancel, Clock } from '../../base/async/clock.js';

/** Batches grow until they are three times what comes during a flush; with a half they would stay as they are. */
const SHARE = 3 / 4;

export class CommitDelay {
  readonly #clock: Clock;
  readonly #delayMs: number;
  readonly #onOver: () => void;
  #served = 0;
  #wanted = 0;
  #cancel: Cancel | undefined;

  /** @param delayMs 0: nobody ever waits @param onOver the delay has passed without a flush */
  constructor(clock: Clock, delayMs: number, onOver: () => void) {
    this.#clock = clock;
    this.#delayMs = delayMs;
    this.#onOver = onOver;
  }

  /** The flush under way has let so many go on. */
  served(count: number): void {
    this.#served += count;
  }

  /** It has ended, and so many wait for the next. */
  begin(waiting: number): void {
    const seen = this.#served + waiting;
    if (seen <= 2 || this.#delayMs === 0) return;
    this.#wanted = Math.min(seen - 1, seen * SHARE);
    this.#cancel = this.#clock.after(this.#delayMs, () => {
      this.end();
      this.#onOver();
    });
  }

  /** Are so many too few for a flush just now? */
  holds(waiting: number): boolean {
    return waiting < this.#wanted;
  }

  /** A flush begins, for whatever reason, or none will any more. */
  end(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    this.#served = 0;
    this.#wanted = 0;
  }
}
