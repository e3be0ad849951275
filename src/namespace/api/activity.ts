/** Counts the requests that may reach a disk, so that background services can give way to users. */
import { withFinally, type Awaitable } from '../../base/async/awaitable.js';
import type { Clock } from '../../base/async/clock.js';

export class Activity {
  /** The requests in progress. */
  inFlight = 0;
  /** The requests since the start. */
  requests = 0;
  /** The monotonic time at which the last request ended. */
  lastMs = -Infinity;
  readonly #end: () => void;

  constructor(clock: Clock) {
    this.#end = () => {
      this.inFlight--;
      this.lastMs = clock.monotonicMs();
    };
  }

  /** Counts a request until it ends. */
  during<T>(request: () => Awaitable<T>): Awaitable<T> {
    this.inFlight++;
    this.requests++;
    return withFinally(request, this.#end);
  }
}
