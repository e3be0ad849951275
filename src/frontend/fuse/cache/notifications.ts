/**
 * What the kernel is told without having asked. It takes a notification about an inode when it has written back what it holds of that inode, for which it needs us: each waits in a thread of
 * its own, few at a time, and requests have to be served meanwhile.
 */
import type { Buffer } from 'node:buffer';
import { Semaphore } from '../../../base/async/semaphore.js';
import { errnoNumber } from '../../../base/errors.js';

/** errnos about what the kernel had forgotten already, or after the mount ended. */
const HARMLESS = new Set([0, errnoNumber('ENOENT'), errnoNumber('ENODEV'), errnoNumber('ENOTCONN'), errnoNumber('ENOTDIR')]);

/** Each is a thread. */
export const IN_FLIGHT_MAX = 64;

export class Notifications {
  readonly #send: (message: Buffer) => Promise<number>;
  #underWay = 0;
  #errors = 0;
  /** Its waiters are bounded by the requests and invalidations in progress. */
  readonly #threads = new Semaphore(IN_FLIGHT_MAX);
  #begun: (() => void)[] = [];
  #idle: (() => void)[] = [];

  /** @param send resolves to an errno or 0 */
  constructor(send: (message: Buffer) => Promise<number>) {
    this.#send = send;
  }

  /** So many were refused that should not have been. */
  get errors(): number {
    return this.#errors;
  }

  /** Resolves when the kernel has taken it, or refused it: to an errno or 0. EAGAIN: there was nobody to send it. */
  async send(message: Buffer): Promise<number> {
    for (const resolve of this.#begun.splice(0)) resolve();
    this.#underWay++;
    try {
      const errno = await this.#threads.run(() => this.#send(message));
      if (!HARMLESS.has(errno)) this.#errors++;
      return errno;
    } finally {
      this.#underWay--;
      if (this.#underWay === 0) for (const resolve of this.#idle.splice(0)) resolve();
    }
  }

  /** Resolves when none is under way. */
  idle(): Promise<void> {
    return this.#underWay === 0 ? Promise.resolve() : new Promise((resolve) => this.#idle.push(resolve));
  }

  /** Resolves when the next one is about to be sent. */
  next(): Promise<void> {
    return new Promise((resolve) => this.#begun.push(resolve));
  }
}
