/**
 * Starts an index backup when the newest one is older than `index-backup-interval` and differs from the index. It looks
 * soon after the start, at intervals, and before the daemon stops, so that a pool that is mounted only briefly gets its
 * backups too. A backup that is due and missing affects the health.
 */
import { within } from '../../base/async/waiting.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import type { Supervisor } from '../../base/tasks/supervisor.js';
import type { Task } from '../../base/tasks/task.js';
import type { ServiceDependencies } from '../../engine/durability/jobs/dependencies.js';
import { tableRange, TABLES } from '../../metadata/index/schema/tables.js';
import { BACKUP_STOP_MS } from '../limits.js';
import type { BackupJobs, IndexComparison } from './index-backup-job.js';
import type { JobRunner } from './jobs.js';

/** How often the daemon checks whether an index backup is due. */
const BACKUP_POLL_MS = 600_000;
/**
 * The first check comes sooner, because the pool may be mounted only briefly. The mount and the first reads go before
 * it.
 */
const BACKUP_FIRST_MS = 10_000;
const POLL_MS = 20;

export interface BackupScheduleOptions extends Pick<ServiceDependencies, 'index' | 'clock' | 'log'> {
  readonly backups: Pick<BackupJobs, 'isDue' | 'isRecent'>;
  readonly jobs: Pick<JobRunner, 'start' | 'status' | 'isActive'>;
}

export class IndexBackupSchedule {
  readonly #options: BackupScheduleOptions;
  /** In seconds since 1970. */
  readonly #openedAt: number;
  #hasLooked = false;
  #hasEnded = false;

  constructor(options: BackupScheduleOptions) {
    this.#options = options;
    this.#openedAt = options.clock.now().seconds;
  }

  start(tasks: Supervisor): void {
    const comparison = { isStopped: (): boolean => task.stopped };
    const work = { step: () => this.#startIfDue(!this.#hasLooked, comparison), undone: () => this.#missing() };
    const task: Task = tasks.add({
      name: 'index-backup',
      what: 'the periodic index backup',
      effect: 'reads',
      everyMs: BACKUP_POLL_MS,
      ...work,
    });
    task.start(BACKUP_FIRST_MS);
  }

  /**
   * Writes a backup that is due, unless that takes too long. It only logs a failure, which must not keep the pool from
   * closing.
   */
  async finish(): Promise<void> {
    const { index, clock, log } = this.#options;
    if (!index.writable) return;
    const writing = this.#writeIfDue().catch((thrown: unknown) => {
      log('warn', `the index backup that is due could not be started: ${asOperatingError(thrown).message}`);
    });
    await within(clock, BACKUP_STOP_MS, writing);
    this.#hasEnded = true;
  }

  async #writeIfDue(): Promise<void> {
    const { jobs, clock } = this.#options;
    await this.#startIfDue(true);
    while (!this.#hasEnded && ['waiting', 'running'].includes(jobs.status('snapshot').state)) {
      await clock.sleep(POLL_MS);
    }
  }

  /**
   * @param sparesEmpty the backup of an empty pool would put off that of its first files for a whole interval
   * @param comparison a daemon that is stopping gives none, or each command on a closed pool would repeat it
   */
  async #startIfDue(sparesEmpty: boolean, comparison?: IndexComparison): Promise<void> {
    const { index, backups, jobs } = this.#options;
    const isSpared = sparesEmpty && (await index.scan(tableRange(TABLES.inode, 2))).length < 2;
    // Only a new backup ends the report of a job that has failed.
    const mayCompare = jobs.status('snapshot').state !== 'failed' && !jobs.isActive('snapshot');
    const isDue = (await backups.isDue(mayCompare ? comparison : undefined)) && !isSpared;
    this.#hasLooked = true;
    if (isDue && comparison?.isStopped() !== true) await jobs.start('snapshot');
  }

  #missing(): OperatingError | undefined {
    const { backups, jobs } = this.#options;
    const { state, message, startedAt } = jobs.status('snapshot');
    if (backups.isRecent) return undefined;
    if (state === 'failed') return new OperatingError('EIO', message ?? '');
    if (!this.#hasLooked) return undefined;
    if (state === 'paused' || state === 'cancelled') {
      return new OperatingError('ECANCELED', `one is due, but the job was ${state}`);
    }
    const isResumed = jobs.isActive('snapshot') && (startedAt ?? Infinity) < this.#openedAt;
    return isResumed
      ? new OperatingError('EAGAIN', 'one is due, but the pool was closed before it was complete')
      : undefined;
  }
}
