/** One lock for each bucket, which exists only while it is in use. */
import { Mutex } from '../../base/async/mutex.js';

/** The requests that may wait for one bucket's lock. */
const LOCK_WAITERS_MAX = 1024;

export class BucketLocks {
  readonly #locks = new Map<string, { readonly mutex: Mutex; users: number }>();

  async run<T>(name: string, action: () => Promise<T>): Promise<T> {
    const lock = this.#locks.getOrInsertComputed(name, () => ({ mutex: new Mutex(LOCK_WAITERS_MAX), users: 0 }));
    lock.users++;
    try {
      return await lock.mutex.enqueue(action);
    } finally {
      lock.users--;
      if (lock.users === 0) this.#locks.delete(name);
    }
  }
}
