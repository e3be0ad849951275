/**
 * Decides which voters write a flush at once and which write it slightly later. The fastest voters are asked first, as
 * many as the flush needs. The others follow with one write and one sync for many flushes, which leaves CPU and disk
 * time for the voters that callers wait for. If a fast voter is late, all are asked.
 *
 * Durability is unaffected: a flush needs the same number of acknowledgements, and the delayed voters merely behave
 * like slow ones.
 */
import type { Cancel, Clock } from '../../../base/async/clock.js';
import { UsualDuration } from '../../../base/async/usual-duration.js';
import type { VoterSet } from './voter-set.js';

/** Voters that a flush does not wait for get its entries after this delay, together with those of other flushes. */
export const VOTER_FOLLOW_MS = 25;
/**
 * The minimum hedge delay. A flush waits for the fastest voters four times as long as usual, and then asks all voters.
 */
export const VOTER_HEDGE_MS_MIN = 5;

export class PromptVoters {
  readonly #clock: Clock;
  readonly #voters: VoterSet;
  readonly #atOnce: boolean;
  readonly #usual = new UsualDuration(VOTER_HEDGE_MS_MIN);
  #startedMs: number | undefined;
  #cancelTimeout: Cancel | undefined;
  #cancelFollow: Cancel | undefined;

  /** @param atOnce always asks all voters at once */
  constructor(clock: Clock, voters: VoterSet, atOnce: boolean) {
    this.#clock = clock;
    this.#voters = voters;
    this.#atOnce = atOnce;
  }

  /** Asks all voters to write now. */
  askAll(): void {
    this.#cancelFollow?.();
    this.#cancelFollow = undefined;
    for (const link of this.#voters.all) link.kick();
  }

  /** Starts a flush that a caller waits for. */
  flush(): void {
    if (this.#atOnce) {
      this.askAll();
      return;
    }
    this.#startedMs = this.#clock.monotonicMs();
    for (const link of this.#voters.quickest()) link.kick();
    this.#cancelTimeout = this.#clock.after(this.#usual.timeoutMs, () => {
      this.#cancelTimeout = undefined;
      this.askAll();
    });
    this.#cancelFollow ??= this.#clock.after(VOTER_FOLLOW_MS, () => {
      this.askAll();
    });
  }

  /** Ends the flush, whether it succeeded or failed. */
  flushed(): void {
    if (this.#startedMs !== undefined) this.#usual.note(this.#clock.monotonicMs() - this.#startedMs);
    this.#startedMs = undefined;
    this.#cancelTimeout?.();
    this.#cancelTimeout = undefined;
  }

  stop(): void {
    this.#cancelTimeout?.();
    this.#cancelFollow?.();
  }
}
