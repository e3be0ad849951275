/** Waits for something that other code does: once, repeatedly, or for a limited time. */
import { reportIfBug } from '../bugs.js';
import type { Cancel, Clock } from './clock.js';

/**
 * A condition variable. It does not remember a notification, so a caller checks its state before it waits. The callers
 * bound the waiters.
 */
export class ConditionVariable {
  readonly #waiting: (() => void)[] = [];

  /** Resolves at the next notification. */
  wait(): Promise<void> {
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  notify(): void {
    if (this.#waiting.length > 0) {
      for (const wake of this.#waiting.splice(0)) wake();
    }
  }
}

type Timer = (clock: Clock, limitMs: number, action: () => void) => Cancel;
const plainTimer: Timer = (clock, limitMs, action) => clock.after(limitMs, action);

/**
 * Settles as `work` does, or resolves with undefined after `limitMs`. The work continues then, and only a bug in it is
 * reported.
 * @param timer pass `limitWait` if the time in which the process was stopped must not count
 */
export function within<T>(clock: Clock, limitMs: number, work: Promise<T>, timer = plainTimer): Promise<T | undefined> {
  work.catch(reportIfBug);
  return new Promise((resolve, reject) => {
    void work.then(resolve, reject).finally(timer(clock, limitMs, () => resolve(undefined)));
  });
}
