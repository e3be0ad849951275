/**
 * A lock for asynchronous code. Callers get it in the order in which they asked. Taking a free lock allocates no
 * promise.
 */
import { assert } from '../assert.js';
import { reportIfBug } from '../bugs.js';
import { OperatingError } from '../errors.js';
import { withFinally, type Awaitable } from './awaitable.js';

/** The queue drops its consumed front after this many entries, so that it stays small under constant load. */
const CONSUMED_MAX = 4096;

export class Mutex {
  readonly #waitersMax: number;
  #locked = false;
  /** The waiters from index `#next` on, in order of arrival. Advancing an index is cheaper than shifting the array. */
  #waiting: (() => void)[] = [];
  #next = 0;
  readonly #unlock = (): void => {
    this.unlock();
  };

  /** @param waitersMax omit it only where the callers themselves are bounded */
  constructor(waitersMax = Infinity) {
    this.#waitersMax = waitersMax;
  }

  /**
   * Takes the lock. Returns undefined if the caller holds it now, and otherwise a promise that resolves when it does.
   * @param first puts the caller before all waiters; meant for one that held the lock and had to release it
   * @throws OperatingError EAGAIN if too many callers wait
   */
  lock(first = false): Promise<void> | undefined {
    if (!this.#locked) {
      this.#locked = true;
      return undefined;
    }
    if (!first && this.#waiting.length - this.#next >= this.#waitersMax) {
      throw new OperatingError('EAGAIN', `${this.#waitersMax} transactions are waiting already`);
    }
    return new Promise((resolve) => {
      if (!first) this.#waiting.push(resolve);
      else if (this.#next > 0) this.#waiting[--this.#next] = resolve;
      else this.#waiting.unshift(resolve);
    });
  }

  /** Passes the lock to the next waiter, or frees it. */
  unlock(): void {
    assert(this.#locked, 'the mutex is not locked');
    const next = this.#waiting[this.#next];
    if (next === undefined) {
      this.#locked = false;
      return;
    }
    this.#next++;
    if (this.#next === this.#waiting.length || this.#next >= CONSUMED_MAX) {
      this.#waiting = this.#waiting.slice(this.#next);
      this.#next = 0;
    }
    next();
  }

  /**
   * Runs `action` under the lock. It starts before this call returns if the lock is free, which suits hot paths.
   * @throws OperatingError EAGAIN if too many callers wait; whatever `action` throws
   */
  run<T>(action: () => Awaitable<T>): Awaitable<T> {
    const locked = this.lock();
    return withFinally(locked === undefined ? action : () => locked.then(action), this.#unlock);
  }

  /** Works like `run`, but `action` always starts after this call has returned, and every failure is a rejection. */
  async enqueue<T>(action: () => Awaitable<T>): Promise<T> {
    await this.lock();
    try {
      return await action();
    } catch (thrown) {
      reportIfBug(thrown);
      throw thrown;
    } finally {
      this.unlock();
    }
  }

  /** Resolves when all callers that hold or await the lock at this moment have finished. */
  idle(): Promise<void> {
    return this.enqueue(() => undefined);
  }
}
