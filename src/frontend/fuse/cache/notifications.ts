/**
 * Sends notifications to the kernel. The kernel accepts a notification about an inode only after writing back its dirty
 * pages, for which it needs us. Each notification therefore waits in its own thread, and requests must be served in the
 * meantime.
 */
import type { Buffer } from 'node:buffer';
import { ConditionVariable } from '../../../base/async/waiting.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import { errnoNumber } from '../../../base/errors.js';

/** Results that mean success, that the kernel no longer had the item cached, or that the mount has ended. */
const HARMLESS = new Set([
  0,
  errnoNumber('ENOENT'),
  errnoNumber('ENODEV'),
  errnoNumber('ENOTCONN'),
  errnoNumber('ENOTDIR'),
]);

export const isHarmless = (errno: number): boolean => HARMLESS.has(errno);

/** The most notifications in flight. Each occupies a thread. */
export const IN_FLIGHT_MAX = 64;

export class Notifications {
  readonly #send: (message: Buffer) => Promise<number>;
  #underWay = 0;
  #errors = 0;
  /**
   * Limits the notifications that are sent at once. Its waiters are bounded by the requests and invalidations in
   * progress.
   */
  readonly #threads = new Semaphore(IN_FLIGHT_MAX);
  readonly #begun = new ConditionVariable();
  readonly #idle = new ConditionVariable();

  /** @param send resolves to an errno or 0 */
  constructor(send: (message: Buffer) => Promise<number>) {
    this.#send = send;
  }

  /** The number of notifications that the kernel rejected unexpectedly. */
  get errors(): number {
    return this.#errors;
  }

  /**
   * Resolves to 0 if the kernel accepted the message, or to an errno. EAGAIN means that no process was available to
   * send it.
   */
  async send(message: Buffer): Promise<number> {
    this.#begun.notify();
    this.#underWay++;
    try {
      const errno = await this.#threads.run(() => this.#send(message));
      if (!HARMLESS.has(errno)) this.#errors++;
      return errno;
    } finally {
      this.#underWay--;
      if (this.#underWay === 0) this.#idle.notify();
    }
  }

  /** Resolves when no notification is in flight. */
  idle(): Promise<void> {
    return this.#underWay === 0 ? Promise.resolve() : this.#idle.wait();
  }

  /** Resolves when the next notification is about to be sent. */
  next(): Promise<void> {
    return this.#begun.wait();
  }
}
