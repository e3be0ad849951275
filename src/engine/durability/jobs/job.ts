/**
 * The interface between a long-running job and the daemon's job runner. A job passes a checkpoint between its steps.
 * There it waits while it is paused or a job of higher priority runs, and there it learns that it must end.
 */
import type { JobCounters } from './progress.js';

/** Thrown by `checkpoint` when the job is asked to end. It is not a failure, and the job must let it propagate. */
export class JobEnded extends Error {
  override readonly name = 'JobEnded';

  constructor() {
    super('the job was stopped before it finished');
  }
}

/**
 * Thrown by a run that finished without reaching its goal. The run counts as failed, with this message, and keeps its
 * result.
 */
export class JobUnfinished extends Error {
  override readonly name = 'JobUnfinished';

  constructor(
    message: string,
    readonly result: unknown,
  ) {
    super(message);
  }
}

/** The operator's options for a run, unchecked. `JobKind.check` validates them. */
export type JobOptions = Readonly<Record<string, unknown>>;

export interface JobContext {
  readonly progress: JobCounters;
  /** The current options. Starting a job that is already running replaces them. */
  readonly options: JobOptions;
  /** The last value that an interrupted run saved; undefined in a new run. */
  readonly cursor: unknown;
  /**
   * The job calls this often, between steps.
   * @throws JobEnded if the job was cancelled or the daemon stops; the job must rethrow it and leave nothing half done
   */
  checkpoint(): Promise<void>;
  /**
   * Whether the job should go to a checkpoint, to end, to pause or to yield to another job. A job polls this while it
   * sleeps.
   */
  wanted(): boolean;
  /**
   * Saves a small JSON value from which the run resumes after a restart. It is written every few seconds, or at once
   * with `now`.
   */
  save(cursor: unknown, options?: { readonly now: boolean }): Promise<void>;
}

export interface JobKind {
  /** The job's name as the operator types it; letters only. */
  readonly kind: string;
  /**
   * Only one job with a priority runs at a time, and the others wait at their checkpoints. A higher number goes first,
   * and preempts a running job. A job without a priority runs concurrently with all others.
   */
  readonly priority: number | undefined;
  /** The job only reads. It may run on a read-only pool, and then writes no rows. */
  readonly readsOnly?: boolean;
  /**
   * The job's result is stored in the index even if the pool was opened read-only, because the pool's health depends on
   * it.
   */
  readonly alwaysRecorded?: boolean;
  /**
   * Rejects options that are invalid, or that the current run cannot adopt.
   * @throws OperatingError EINVAL, EBUSY
   */
  check?(options: JobOptions, running?: JobOptions): void;
  /** Returns true if a new start cancels the run that has these options, instead of joining it. */
  yields?(running: JobOptions): boolean;
  /** Runs the job from its cursor. Resolves with the result, a JSON value of bounded size. */
  run(context: JobContext): Promise<unknown>;
}

/**
 * The priorities of the jobs that move data: repair first, then what the operator is waiting for, then the search for
 * damage, and last the saving of space.
 */
export const JOB_PRIORITIES = { heal: 4, drain: 3, rebalance: 2, convert: 2, scrub: 1, dedup: 0 } as const;
