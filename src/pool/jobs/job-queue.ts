/**
 * The lock that lets only one job move data at a time. The waiter with the highest priority gets it first, and equal
 * priorities go in order of arrival. A job releases it at a checkpoint if a job of higher priority waits. Only jobs.ts
 * uses it.
 */
interface Waiter {
  readonly priority: number;
  readonly wake: (got: boolean) => void;
}

export class JobQueue {
  #taken = false;
  /** Bounded by the number of kinds. */
  readonly #waiting: Waiter[] = [];

  /**
   * Resolves true when the caller holds the lock, or false if it abandoned the wait.
   * @param waits is called if the lock is not free, with the function that abandons the wait
   */
  async take(priority: number, waits: (abandon: () => void) => void): Promise<boolean> {
    if (!this.#taken && this.#waiting.every((other) => other.priority <= priority)) {
      this.#taken = true;
      return true;
    }
    return new Promise((resolve) => {
      const waiter: Waiter = { priority, wake: resolve };
      this.#waiting.push(waiter);
      waits(() => {
        const at = this.#waiting.indexOf(waiter);
        if (at < 0) return;
        this.#waiting.splice(at, 1);
        resolve(false);
      });
    });
  }

  /** Returns whether a job of higher priority is waiting. */
  isWantedBefore(priority: number): boolean {
    return this.#waiting.some((other) => other.priority > priority);
  }

  release(): void {
    let best: Waiter | undefined;
    for (const waiter of this.#waiting) {
      if (best === undefined || waiter.priority > best.priority) best = waiter;
    }
    if (best === undefined) {
      this.#taken = false;
      return;
    }
    // The lock passes directly to the next waiter, so that no other job can take it in between.
    this.#waiting.splice(this.#waiting.indexOf(best), 1);
    best.wake(true);
  }
}
