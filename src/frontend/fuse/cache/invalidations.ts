/**
 * A queue of inodes whose kernel caches are out of date. Each notification occupies a thread that may wait for the
 * kernel, which may in turn wait for us. Only a few therefore run at once, and repeated requests for one inode are
 * merged.
 */
import { ConditionVariable } from '../../../base/async/waiting.js';

/** The most notifications in flight. */
const IN_FLIGHT_MAX = 4;

export class Invalidations {
  readonly #send: (ino: number) => Promise<void>;
  /** In order of arrival. The number of open inodes bounds its size. */
  readonly #waiting = new Set<number>();
  readonly #running = new Set<number>();
  readonly #idle = new ConditionVariable();

  /** @param send never rejects */
  constructor(send: (ino: number) => Promise<void>) {
    this.#send = send;
  }

  add(ino: number): void {
    this.#waiting.add(ino);
    this.#next();
  }

  has(ino: number): boolean {
    return this.#waiting.has(ino) || this.#running.has(ino);
  }

  /** Resolves when no invalidation is queued or running. */
  idle(): Promise<void> {
    if (this.#waiting.size + this.#running.size === 0) return Promise.resolve();
    return this.#idle.wait();
  }

  #next(): void {
    for (const ino of this.#waiting) {
      if (this.#running.size >= IN_FLIGHT_MAX) return;
      // An inode that was added again during its notification gets another one afterwards.
      if (this.#running.has(ino)) continue;
      this.#waiting.delete(ino);
      this.#running.add(ino);
      void this.#send(ino).finally(() => {
        this.#running.delete(ino);
        this.#next();
      });
    }
    if (this.#waiting.size + this.#running.size > 0) return;
    this.#idle.notify();
  }
}
