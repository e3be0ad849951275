/** Tracks work that no caller awaits, so that its failures are logged and a shutdown can wait for it. */
import { reportIfBug } from '../bugs.js';
import { allSettled, asOperatingError } from '../errors.js';
import type { Log } from '../log.js';

export class Background {
  readonly #running = new Set<Promise<unknown>>();
  readonly #log: Log;

  constructor(log: Log) {
    this.#log = log;
  }

  /** Lets `idle` wait for work that handles its own errors. */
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

  run(what: string, work: Promise<unknown>): void {
    this.track(
      work.catch((error: unknown) => {
        const { code, message } = asOperatingError(error);
        this.#log('warn', `${what} failed: ${message}`, { code });
      }),
    );
  }

  /** Resolves when nothing is running. */
  async idle(): Promise<void> {
    while (this.#running.size > 0) await allSettled(this.#running);
  }
}
