/**
 * Notices when the requests of a mount pause. The daemon never learns of a sync(2) on a mount without a block device,
 * but a program that calls it has stopped making requests.
 */
import type { Clock } from '../../../base/async/clock.js';

/** The requests of a running program follow each other more closely, so this does not interrupt a copy. */
const PAUSE_MS = 20;

export class PauseWatch {
  #isWatching = false;
  #hasSeenRequests = false;

  /** @param isBusy returns true while requests are in flight */
  constructor(
    private readonly clock: Pick<Clock, 'after'>,
    private readonly isBusy: () => boolean,
    private readonly onPause: () => void,
  ) {}

  requestsArrived(): void {
    this.#hasSeenRequests = true;
    if (!this.#isWatching) this.#watch();
  }

  #watch(): void {
    this.#isWatching = true;
    this.#hasSeenRequests = false;
    this.clock.after(PAUSE_MS, () => {
      this.#isWatching = false;
      if (this.#hasSeenRequests || this.isBusy()) this.#watch();
      else this.onPause();
    });
  }
}
