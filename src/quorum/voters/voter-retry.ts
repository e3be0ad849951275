/**
 * When a voter that failed while its disk stayed is brought up again. That reads its whole log, and a disk can be full for days: one that took no more is asked for a
 * little room first, which reads nothing. It is brought up as soon as there is some; where that was not enough, less and less often, unless the log waits for it.
 */
import type { Cancel, Clock } from '../../base/async/clock.js';
import type { OperatingError } from '../../base/errors.js';
import type { Disk } from '../../disk/device/disk.js';
import type { LinkContext } from './link-context.js';
import { refusals, takesMore } from '../files/write-trial.js';
import { VOTER_RETRY_MS } from '../limits.js';

/** So seldom, at least, one is brought up whose disk has some room, and each time too little. */
export const VOTER_RETRY_MS_MAX = 60_000;

export class VoterRetry {
  readonly #clock: Clock;
  readonly #lacksMajority: () => boolean;
  #timer: Cancel | undefined;
  /** From a refusal to the next try, where there is some room. */
  #pauseMs = VOTER_RETRY_MS;
  #refusedMs = -Infinity;

  constructor({ clock, lacksMajority }: Pick<LinkContext<unknown>, 'clock' | 'lacksMajority'>) {
    this.#clock = clock;
    this.#lacksMajority = lacksMajority;
  }

  /** The voter failed: calls `again` when it is worth a try, unless `cancel` comes first. */
  failed({ code }: OperatingError, disk: Disk, again: () => void): void {
    this.cancel();
    if (!refusals.has(code)) {
      this.#timer = this.#clock.after(VOTER_RETRY_MS, again);
      return;
    }
    const nowMs = this.#clock.monotonicMs();
    const soon = nowMs - this.#refusedMs < 2 * VOTER_RETRY_MS_MAX;
    this.#pauseMs = soon ? Math.min(2 * this.#pauseMs, VOTER_RETRY_MS_MAX) : VOTER_RETRY_MS;
    this.#refusedMs = nowMs;
    this.#lookLater(disk, again);
  }

  cancel(): void {
    this.#timer?.();
    this.#timer = undefined;
  }

  #lookLater(disk: Disk, again: () => void): void {
    const timer = this.#clock.after(VOTER_RETRY_MS, () => {
      void takesMore(disk).then((takes) => {
        if (this.#timer !== timer) return;
        if (!takes) this.#pauseMs = VOTER_RETRY_MS;
        // A timer may be early by a fraction of a millisecond, which is not to cost another round.
        const waitedMs = this.#clock.monotonicMs() - this.#refusedMs + VOTER_RETRY_MS / 2;
        if (takes && (waitedMs >= this.#pauseMs || this.#lacksMajority())) again();
        else this.#lookLater(disk, again);
      });
    });
    this.#timer = timer;
  }
}
