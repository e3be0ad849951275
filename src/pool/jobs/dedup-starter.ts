/**
 * Starts the dedup job in idle time, if the setting asks for that and the pool has new data. In a pool that was ever
 * deduplicated, it also counts the saving again when the amount of data has changed.
 */
import type { ServiceDependencies } from '../../engine/durability/jobs/dependencies.js';
import { refuse } from '../../base/errors.js';
import type { Task } from '../../base/tasks/task.js';
import { Pace } from '../../engine/durability/jobs/pace.js';
import { PACE_SHARE } from '../../engine/durability/limits.js';
import type { DedupResult } from '../../engine/durability/space/dedup.js';
import type { PoolNamespace } from '../../engine/filesystem/pool-namespace.js';
import type { Storage } from '../../data/storage/api/storage.js';
import type { JobRunner } from './jobs.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

/** A pool counts as idle for deduplication if nothing was read or changed for this long. */
export const DEDUP_IDLE_MS = 10_000;
/**
 * A pool that is never idle is deduplicated after this time, at the pace of a scrub. Data that had to wait is retried
 * as often.
 */
export const DEDUP_OVERDUE_MS = 3_600_000;
/**
 * Each run and each count scans all extents, so the next one waits this many times as long as a scan takes, and at
 * least this time.
 */
const DEDUP_PAUSE_FACTOR = 50;
export const DEDUP_PAUSE_MS = 30_000;

export interface DedupStarterOptions extends Pick<ServiceDependencies, 'index' | 'clock' | 'tasks'> {
  readonly namespace: Pick<PoolNamespace, 'dedup' | 'activity' | 'gate'>;
  readonly storage: Pick<Storage, 'nextBlob' | 'storesInFull'>;
  readonly jobs: JobRunner;
  readonly settings: () => { readonly dedup: boolean };
}

export class DedupStarter {
  readonly task: Task;
  /** The sum of the requests and commits at the previous round. */
  #events = 0;
  /** When the pool was last idle, or was treated as idle. */
  #idleMs: number;
  /** When a run or a count was last in progress. */
  #workedMs = -Infinity;
  /** `Storage.nextBlob` at the start of the last automatic run. */
  #nextBlob: number | undefined;

  constructor(private readonly options: DedupStarterOptions) {
    const { clock, tasks } = options;
    this.#idleMs = clock.monotonicMs();
    this.task = tasks.add({
      name: 'dedup-start',
      what: 'starting dedup',
      effect: 'writes',
      everyMs: DEDUP_IDLE_MS,
      step: () => this.#round(),
    });
  }

  async #round(): Promise<void> {
    const { index, namespace, storage, jobs, settings, clock } = this.options;
    const { activity, dedup } = namespace;
    const nowMs = clock.monotonicMs();
    const events = activity.requests + index.headPosition;
    const isIdle = events === this.#events && activity.inFlight === 0;
    this.#events = events;
    if (jobs.isActive('dedup')) {
      this.#workedMs = nowMs;
      if (settings().dedup || jobs.optionsOf('dedup')?.automatic !== true) return;
      return jobs.cancel('dedup');
    }
    if (nowMs - this.#workedMs < Math.max(DEDUP_PAUSE_MS, DEDUP_PAUSE_FACTOR * dedup.countMs)) return;
    if (!isIdle && nowMs - this.#idleMs < DEDUP_OVERDUE_MS) return;
    this.#idleMs = nowMs;
    const saving = await dedup.saving();
    const hasChanged = saving !== undefined && saving.contentBytes !== dedup.contentBytes;
    if (
      settings().dedup &&
      storage.storesInFull &&
      namespace.gate.refusal('deletes') === undefined &&
      this.#hasWork(hasChanged)
    ) {
      this.#nextBlob = storage.nextBlob;
      if (!jobs.isActive('dedup')) await jobs.start('dedup', { automatic: true });
    } else if (hasChanged) {
      await this.#count();
    } else {
      return;
    }
    this.#workedMs = clock.monotonicMs();
  }

  /**
   * A run that failed or was cancelled is repeated only after a long time, and so is one that left data if nothing is
   * new.
   */
  #hasWork(hasChanged: boolean): boolean {
    const { storage, jobs, clock } = this.options;
    const [last] = jobs.history('dedup');
    if (last === undefined) return true;
    const isOld = Math.abs(clock.now().seconds - last.finishedAt) * 1000 >= DEDUP_OVERDUE_MS;
    const result = last.result as DedupResult | null;
    if (result === null) return isOld;
    return hasChanged || storage.nextBlob !== this.#nextBlob || (isOld && result.leftBytes > 0);
  }

  /** A count that fails leaves the previous one, whose age the status shows. */
  async #count(): Promise<void> {
    const { namespace, jobs, clock } = this.options;
    const pace = new Pace({ clock, usage: namespace.activity, share: PACE_SHARE });
    const mustEnd = (): boolean => this.task.stopped || jobs.isActive('dedup');
    let sinceMs = clock.monotonicMs();
    const counting = namespace.dedup.count(async () => {
      await pace.after(clock.monotonicMs() - sinceMs, 0, mustEnd);
      await clock.yield();
      if (mustEnd()) refuse('ECANCELED', 'the count was interrupted');
      sinceMs = clock.monotonicMs();
    });
    await counting.catch(ignoreReportedElsewhere);
  }
}
