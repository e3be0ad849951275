/**
 * Shares the event loop. Only a few requests start in each tick, and the keys that wait are served in rotation. Without
 * this, a client with a thousand connections would put a thousand requests before each request of the mount, in the
 * event loop and at the metadata lock.
 */
import type { Clock } from '../../../base/async/clock.js';
import { STARTS_PER_TICK } from './limits.js';

/**
 * The most ticks in a row that start no request because connections are arriving. Each takes about a tenth of a
 * millisecond.
 */
export const ACCEPTING_TICKS_MAX = 16;

interface Waiter {
  readonly cost: number;
  readonly start: () => void;
}

export class Scheduler {
  /** A tick is awaited exactly while this is not positive. */
  #left = STARTS_PER_TICK;
  /** Each connection has at most one waiter. */
  readonly #waiting = new Map<string, Waiter[]>();
  #hasAccepted = false;
  #acceptingTicks = 0;

  constructor(private readonly clock: Pick<Clock, 'yield'>) {}

  /** Returns undefined if the caller may continue now, and otherwise a promise that resolves when it may. */
  take(key: string, cost = 1): Promise<void> | undefined {
    if (this.#left > 0) {
      this.#spend(cost);
      return undefined;
    }
    return new Promise((start) => {
      const queue = this.#waiting.get(key);
      if (queue === undefined) this.#waiting.set(key, [{ cost, start }]);
      else queue.push({ cost, start });
    });
  }

  /**
   * Node accepts one connection in each tick, and more may be waiting. The next tick starts nothing, so that it is
   * short.
   */
  accepted(): void {
    this.#hasAccepted = true;
  }

  #spend(cost: number): void {
    this.#left -= cost;
    if (this.#left <= 0) void this.clock.yield().then(() => this.#tick());
  }

  #tick(): void {
    const skips = this.#hasAccepted && this.#acceptingTicks < ACCEPTING_TICKS_MAX;
    this.#hasAccepted = false;
    this.#acceptingTicks = skips ? this.#acceptingTicks + 1 : 0;
    if (skips) {
      this.#spend(0);
      return;
    }
    this.#left = STARTS_PER_TICK;
    // A key that is inserted again moves to the end, and the loop reaches it again.
    for (const [key, queue] of this.#waiting) {
      const waiter = queue.shift();
      this.#waiting.delete(key);
      if (queue.length > 0) this.#waiting.set(key, queue);
      this.#spend(waiter?.cost ?? 0);
      waiter?.start();
      if (this.#left <= 0) return;
    }
  }
}
