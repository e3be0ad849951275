/**
 * Decides when the convert job starts by itself. The background services (services.ts) ask it in each of their rounds.
 */
import type { Clock } from '../../base/async/clock.js';
import type { JobRun } from '../../engine/durability/jobs/progress.js';
import type { PoolClasses } from '../../engine/rewriting/classes/pool-classes.js';
import type { JobRunner } from './jobs.js';

/**
 * A failed conversion is tried again after this time, or when the disks change. A cancelled one starts again after the
 * longer time.
 */
const CONVERT_RETRY_SECONDS = 600;
const CONVERT_CANCELLED_SECONDS = 24 * 3600;

export class ConversionStarter {
  /** Something may have been queued, or an obstacle may be gone. */
  #wanted = true;
  #retriesAtOnce = true;
  /** The last run for which `onEnded` was called. */
  #seen: JobRun | undefined;

  /**
   * @param onEnded is called after each run
   * @param wake ends the pause of the services
   */
  constructor(
    private readonly classes: PoolClasses,
    private readonly jobs: JobRunner,
    private readonly clock: Clock,
    private readonly onEnded: () => void,
    wake: () => void,
  ) {
    classes.onWork = () => {
      if (!this.#wanted) wake();
      this.#wanted = true;
    };
  }

  /** Records that a disk has returned or joined, so that a failed conversion is worth another try at once. */
  disksChanged(): void {
    this.#retriesAtOnce = true;
  }

  async round(isRetry: boolean): Promise<void> {
    const { classes, jobs, clock } = this;
    if (isRetry) {
      this.#wanted = true;
      this.#retriesAtOnce = true;
    }
    if (jobs.isActive('convert')) return;
    const [last] = jobs.history('convert');
    if (last !== this.#seen) this.onEnded();
    this.#seen = last;
    const ageSeconds = clock.now().seconds - (last?.finishedAt ?? 0);
    if (last?.outcome === 'cancelled' && ageSeconds < CONVERT_CANCELLED_SECONDS) return;
    if (last?.outcome === 'failed' ? !this.#retriesAtOnce && ageSeconds < CONVERT_RETRY_SECONDS : !this.#wanted) return;
    this.#wanted = false;
    this.#retriesAtOnce = false;
    if (await classes.hasWork()) await jobs.start('convert');
  }
}
