/** Decides when the convert job starts by itself. The background services (services.ts) ask it in each of their rounds. */
import type { Clock } from '../../base/async/clock.js';
import type { ConvertResult } from '../../durability/repair/convert.js';
import type { JobRun } from '../../durability/jobs/progress.js';
import type { PoolClasses } from '../../namespace/classes/pool-classes.js';
import { CONVERT_BACKUP_BYTES_MIN, CONVERT_CANCELLED_SECONDS, CONVERT_RETRY_SECONDS } from '../limits.js';
import type { JobRunner } from './jobs.js';

export class ConversionStarter {
  /** Something may have been queued, or an obstacle may be gone. */
  #wanted = true;
  #retriesAtOnce = true;
  /** The run for which it was decided whether an index backup must follow. */
  #seen: JobRun | undefined;

  /** @param wake ends the pause of the services */
  constructor(
    private readonly classes: PoolClasses,
    private readonly jobs: JobRunner,
    private readonly clock: Clock,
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

  async round(): Promise<void> {
    const { classes, jobs, clock } = this;
    if (jobs.isActive('convert')) return;
    const [last] = jobs.history('convert');
    await this.#backUpAfter(last);
    const ageSeconds = clock.now().seconds - (last?.finishedAt ?? 0);
    if (last?.outcome === 'cancelled' && ageSeconds < CONVERT_CANCELLED_SECONDS) return;
    if (last?.outcome === 'failed' ? !this.#retriesAtOnce && ageSeconds < CONVERT_RETRY_SECONDS : !this.#wanted) return;
    this.#wanted = this.#retriesAtOnce = false;
    if (await classes.hasWork()) await jobs.start('convert');
  }

  /** The older index backups name blobs that the conversion has freed. */
  async #backUpAfter(run: JobRun | undefined): Promise<void> {
    const { jobs } = this;
    if (run === undefined || run === this.#seen || jobs.isActive('snapshot')) return;
    this.#seen = run;
    const bytes = (run.result as ConvertResult | null)?.bytes ?? run.doneBytes;
    const isCovered = (jobs.history('snapshot')[0]?.startedAt ?? 0) > run.finishedAt;
    if (bytes >= CONVERT_BACKUP_BYTES_MIN && !isCovered) await jobs.start('snapshot');
  }
}
