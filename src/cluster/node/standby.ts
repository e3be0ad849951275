/**
 * Keeps one daemon process waiting with its code loaded. Loading takes most of a start, and would otherwise delay every
 * failover.
 */
import { systemClock, type Cancel } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { LeaderProcess, type LeaderProcessOptions } from './leader-process.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

const CHECK_MS = 1000;
/** A process that ends while it waits, as under a lack of memory, is not replaced sooner than this after its start. */
const REPLACE_MS = 30_000;

export class Standby {
  readonly #options: LeaderProcessOptions;
  readonly #cancel: Cancel;
  #waiting: LeaderProcess | undefined;
  #nextMs = 0;

  /** @param isWanted tells whether a process should be started now */
  constructor(options: LeaderProcessOptions, isWanted: () => boolean) {
    this.#options = options;
    this.#cancel = repeatEvery(systemClock, CHECK_MS, () => {
      if (this.#waiting !== undefined || systemClock.monotonicMs() < this.#nextMs || !isWanted()) return;
      this.#nextMs = systemClock.monotonicMs() + REPLACE_MS;
      try {
        this.#keep(new LeaderProcess(options));
      } catch (thrown) {
        // `take` reports the failure if it persists.
        ignoreReportedElsewhere(thrown);
      }
    });
  }

  /** Returns the waiting process, or else a new one. */
  take(): LeaderProcess {
    const taken = this.#waiting ?? new LeaderProcess(this.#options);
    this.#waiting = undefined;
    this.#nextMs = 0;
    return taken;
  }

  async close(): Promise<void> {
    this.#cancel();
    const waiting = this.#waiting;
    waiting?.kill();
    await waiting?.ended;
  }

  #keep(waiting: LeaderProcess): void {
    this.#waiting = waiting;
    void waiting.ended.then(() => {
      if (this.#waiting === waiting) this.#waiting = undefined;
    });
  }
}
