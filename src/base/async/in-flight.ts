/** The requests and other calls in progress that a shutdown must wait for. Each handles its own errors. */
import { reportIfBug } from '../bugs.js';
import { allSettled } from '../errors.js';

export class PendingWork {
  readonly #running = new Set<Promise<unknown>>();

  track(work: Promise<unknown>): void {
    this.#running.add(work);
    work.then(
      () => this.#running.delete(work),
      (thrown: unknown) => {
        reportIfBug(thrown);
        this.#running.delete(work);
      },
    );
  }

  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  /** Resolves when nothing is running. */
  async idle(): Promise<void> {
    while (this.#running.size > 0) await allSettled(this.#running);
  }
}
