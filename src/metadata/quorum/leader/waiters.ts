/** The wait lists of a leading log. Each waiter is a request in flight, which bounds their number. */
import type { OperatingError } from '../../../base/errors.js';

interface Waiter {
  readonly position: number;
  readonly resolve: () => void;
  readonly reject: (error: OperatingError) => void;
}

export class Waiters {
  #waiting: Waiter[] = [];

  add(position: number): Promise<void> {
    return new Promise<void>((resolve, reject) => this.#waiting.push({ position, resolve, reject }));
  }

  get size(): number {
    return this.#waiting.length;
  }

  /** Resolves the waiters for positions up to `position`, and returns their number. */
  reached(position: number): number {
    const done = this.#waiting.filter((waiter) => waiter.position <= position);
    this.#waiting = this.#waiting.filter((waiter) => waiter.position > position);
    for (const waiter of done) waiter.resolve();
    return done.length;
  }

  fail(error: OperatingError): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const waiter of waiting) waiter.reject(error);
  }
}

/** A condition variable. `open` wakes all waiters, and each must check its own condition again. */
export class WaiterGate {
  #waiting: (() => void)[] = [];

  /** Whether any caller is waiting. */
  get wanted(): boolean {
    return this.#waiting.length > 0;
  }

  wait(): Promise<void> {
    return new Promise<void>((resolve) => this.#waiting.push(resolve));
  }

  open(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const wake of waiting) wake();
  }
}
