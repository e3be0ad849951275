/** Lets the changes of a file's content or attributes run one at a time, each with the write buffer to itself. */
import { Mutex } from '../../../base/async/mutex.js';
import { UseCounts } from '../../../base/data/use-counts.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';

export class InodeQueues {
  /** The calls in flight bound them. */
  readonly #mutexes = new Map<Ino, Mutex>();
  readonly #users = new UseCounts<Ino>();

  async run<T>(ino: Ino, work: () => Promise<T>): Promise<T> {
    const mutex = this.#mutexes.getOrInsertComputed(ino, () => new Mutex());
    const endUse = this.#users.use(ino);
    try {
      return await mutex.enqueue(work);
    } finally {
      endUse();
      if (!this.#users.has(ino)) this.#mutexes.delete(ino);
    }
  }

  /** Resolves when the changes so far have ended. */
  async idle(inodes: readonly Ino[]): Promise<void> {
    for (const ino of inodes) {
      if (this.#users.has(ino)) await this.run(ino, () => Promise.resolve());
    }
  }
}
