/**
 * Schedules the next bring-up of a voter that failed while its disk stayed online. A bring-up reads the voter's whole
 * log, and a disk can be full for days. A full or read-only disk therefore gets a trial write first, which reads
 * nothing, and is brought up once that succeeds. If the bring-up then runs out of space again, retries back off, unless
 * the log has no majority without this voter.
 */
import type { Cancel, Clock } from '../../../base/async/clock.js';
import type { OperatingError } from '../../../base/errors.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import type { LinkContext } from './link-context.js';
import { refusals, acceptsWrites } from '../files/write-trial.js';
import { VOTER_RETRY_MS } from '../limits.js';

/**
 * The longest pause between retries of a voter whose disk passes the trial write but has too little room for a
 * bring-up.
 */
export const VOTER_RETRY_MS_MAX = 60_000;

export class VoterRetry {
  readonly #clock: Clock;
  readonly #lacksMajority: () => boolean;
  #timer: Cancel | undefined;
  /** The pause between a refused write and the next bring-up. */
  #pauseMs = VOTER_RETRY_MS;
  #refusedMs = -Infinity;

  constructor({ clock, lacksMajority }: Pick<LinkContext<unknown>, 'clock' | 'lacksMajority'>) {
    this.#clock = clock;
    this.#lacksMajority = lacksMajority;
  }

  /** Reports a failure. Calls `again` when a retry is due, unless `cancel` is called first. */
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
    this.#probeLater(disk, again);
  }

  cancel(): void {
    this.#timer?.();
    this.#timer = undefined;
  }

  #probeLater(disk: Disk, again: () => void): void {
    const timer = this.#clock.after(VOTER_RETRY_MS, () => {
      void acceptsWrites(disk).then((accepts) => {
        if (this.#timer !== timer) return;
        if (!accepts) this.#pauseMs = VOTER_RETRY_MS;
        // A timer may fire a fraction of a millisecond early, which must not cost another round.
        const waitedMs = this.#clock.monotonicMs() - this.#refusedMs + VOTER_RETRY_MS / 2;
        if (accepts && (waitedMs >= this.#pauseMs || this.#lacksMajority())) again();
        else this.#probeLater(disk, again);
      });
    });
    this.#timer = timer;
  }
}
