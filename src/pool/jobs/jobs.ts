/**
 * Runs long jobs such as scrub, heal and drain. Each kind has at most one run. Only one job moves data at a time, and
 * the others wait at their checkpoints. A run survives the process: its row holds its options and position, and `begin`
 * resumes it.
 *
 *            start                    checkpoint: a job of higher priority waits
 *   idle ───────────▶ waiting ─lock─▶ running ────────────────────────────────▶ waiting
 *                        │               │ pause (at a checkpoint)
 *                        │               ▼
 *                        │            paused ──resume, start──▶ waiting
 *                        ▼               ▼
 *                     cancelled, done, failed (with its message) ──start──▶ waiting …
 *
 * Each open pool has one runner, which is stopped before the layers below it are closed.
 */
import type { ServiceDependencies } from '../../engine/durability/jobs/dependencies.js';
import { asOperatingError, crashOnBug, OperatingError } from '../../base/errors.js';
import type { TaskStatus } from '../../base/tasks/task.js';
import {
  JobEnded,
  JobUnfinished,
  type JobContext,
  type JobKind,
  type JobOptions,
} from '../../engine/durability/jobs/job.js';
import { PRIORITIES } from '../../engine/durability/jobs/priority.js';
import { JobCounters, type JobStatus, type JobRun } from '../../engine/durability/jobs/progress.js';
import { readOnlyError } from '../../metadata/index/api/index-store.js';
import { JobStore } from './job-store.js';
import { JobQueue } from './job-queue.js';

/** The length in JSON of a run's options, which are stored in its row. It has room for the longest path. */
const JOB_OPTIONS_LENGTH_MAX = 8192;
/** How often a job's position is saved, as one small row. A crash repeats at most this much work. */
const JOB_SAVE_INTERVAL_MS = 5000;

export type JobAction = 'start' | 'pause' | 'resume' | 'cancel' | 'status';

/** The answer to a `job` request. */
export interface JobAnswer {
  readonly job: JobStatus;
  /** Newest first. */
  readonly history: readonly JobRun[];
}

/** A run in progress. */
interface Run {
  readonly kind: JobKind;
  readonly progress: JobCounters;
  readonly startedAt: number;
  options: JobOptions;
  cursor: unknown;
  state: 'waiting' | 'running' | 'paused';
  pausing: boolean;
  /** Why the run must end. After `stop`, the next daemon resumes it. */
  ending: 'cancel' | 'stop' | undefined;
  savedMs: number;
  /** The run's outcome is being recorded. */
  finished: boolean;
  /** Ends the run's wait at a checkpoint. */
  wake: () => void;
  ended: Promise<void>;
  /** Concurrent parts of a job that reach a checkpoint share this promise. */
  passing: Promise<void> | undefined;
}

export interface JobRunnerOptions extends Pick<ServiceDependencies, 'index' | 'clock' | 'log'> {
  /** The pool was opened read-only, so no job that writes may start. */
  readonly readOnly: boolean;
}

export class JobRunner {
  readonly #options: JobRunnerOptions;
  readonly #kinds = new Map<string, JobKind>();
  readonly #runs = new Map<string, Run>();
  readonly #queue = new JobQueue();
  readonly #store: JobStore;
  #stopping = false;

  constructor(options: JobRunnerOptions) {
    this.#options = options;
    this.#store = new JobStore(options.index, options.log);
  }

  /** Registers a kind of job. Call it before `begin`. */
  register(kind: JobKind): void {
    this.#kinds.set(kind.kind, kind);
  }

  /** Loads the saved jobs, and resumes those that were in progress. */
  async begin(): Promise<void> {
    await this.#store.load();
    for (const [name, saved] of this.#store.saved()) {
      const kind = this.#kinds.get(name);
      if (kind === undefined || !this.#mayWrite) continue;
      const run = this.#newRun(kind, saved.options, saved.startedAt);
      run.cursor = saved.cursor;
      run.pausing = saved.paused;
      run.progress.restart(saved.doneBytes, saved.doneItems);
      this.#go(run);
    }
  }

  get #mayWrite(): boolean {
    return !this.#options.readOnly && this.#options.index.writable;
  }

  /**
   * Carries out a `job` request.
   * @throws OperatingError EINVAL for an unknown kind or invalid options; EROFS; EALREADY; ENOENT if there is no run to
   * pause or resume
   */
  async request(kind: string, action: JobAction, options: JobOptions = {}): Promise<JobAnswer> {
    if (action === 'start') await this.start(kind, options);
    else if (action === 'pause') await this.#pause(kind);
    else if (action === 'resume') await this.#resume(kind);
    else if (action === 'cancel') await this.cancel(kind);
    return { job: this.status(kind), history: this.#store.runs(kind) };
  }

  /**
   * Starts a run. If one is in progress, it takes the new options and resumes if paused. Resolves when the run is
   * saved.
   */
  async start(name: string, options: JobOptions = {}): Promise<void> {
    const kind = this.#kind(name);
    kind.check?.(options);
    if (kind.readsOnly !== true && !this.#mayWrite) throw readOnlyError('EROFS');
    if (kind.yields?.(this.optionsOf(name) ?? {}) === true) await this.cancel(name);
    let run = this.#runs.get(name);
    // A run that is ending cannot take new options, so wait and start another.
    while (run !== undefined && (run.finished || run.ending === 'cancel')) {
      await run.ended;
      run = this.#runs.get(name);
    }
    if (this.#stopping) throw new OperatingError('ECONNRESET', 'the daemon is shutting down');
    if (JSON.stringify({ ...run?.options, ...options }).length > JOB_OPTIONS_LENGTH_MAX) {
      throw new OperatingError('E2BIG', 'the options of the job are too long');
    }
    if (run === undefined) {
      run = this.#newRun(kind, options, this.#options.clock.now().seconds);
      this.#go(run);
    } else {
      kind.check?.(options, run.options);
      run.options = { ...run.options, ...options };
      run.pausing = false;
      run.wake();
    }
    await this.#save(run);
  }

  async #pause(name: string): Promise<void> {
    const run = this.#activeRun(name);
    run.pausing = true;
    // A run that is waiting for the lock leaves the queue.
    if (run.state === 'waiting') run.wake();
    await this.#save(run);
  }

  async #resume(name: string): Promise<void> {
    const run = this.#activeRun(name);
    run.pausing = false;
    run.wake();
    await this.#save(run);
  }

  /** Cancels the run of this kind, if there is one, and waits until it has ended. */
  async cancel(name: string): Promise<void> {
    this.#kind(name);
    const run = this.#runs.get(name);
    if (run === undefined) return;
    run.ending = 'cancel';
    run.wake();
    await run.ended;
  }

  /** Returns the options of the run in progress. */
  optionsOf(name: string): JobOptions | undefined {
    return this.#runs.get(name)?.options;
  }

  isActive(name: string): boolean {
    return this.#runs.has(name);
  }

  status(name: string): JobStatus {
    this.#kind(name);
    const run = this.#runs.get(name);
    const last = this.#store.runs(name)[0];
    const nothing = { doneBytes: 0, totalBytes: 0, doneItems: 0, totalItems: 0, ratePerSecond: 0, secondsLeft: null };
    if (run !== undefined) {
      const { progress, state, startedAt } = run;
      const { doneBytes, totalBytes, doneItems, totalItems, message } = progress;
      const idle = state !== 'running';
      const rate = idle ? nothing : { ratePerSecond: progress.ratePerSecond, secondsLeft: progress.secondsLeft };
      const counts = {
        doneBytes,
        totalBytes,
        doneItems,
        totalItems,
        ratePerSecond: rate.ratePerSecond,
        secondsLeft: rate.secondsLeft,
      };
      const priority = PRIORITIES.find((known) => known === run.options.priority);
      return {
        kind: name,
        state,
        ...counts,
        ...(priority && { priority }),
        startedAt,
        finishedAt: null,
        message,
        result: last?.result ?? null,
      };
    }
    if (last === undefined) {
      return { kind: name, state: 'idle', ...nothing, startedAt: null, finishedAt: null, message: null, result: null };
    }
    const { outcome, startedAt, finishedAt, doneBytes, doneItems, message, result } = last;
    return { kind: name, state: outcome, ...nothing, doneBytes, doneItems, startedAt, finishedAt, message, result };
  }

  /** All kinds, in the order in which they were registered. */
  all(): JobStatus[] {
    return [...this.#kinds.keys()].map((kind) => this.status(kind));
  }

  statuses(): TaskStatus[] {
    const states = {
      waiting: 'held',
      paused: 'held',
      running: 'running',
      failed: 'failing',
      idle: 'idle',
      done: 'idle',
      cancelled: 'idle',
    } as const;
    return this.all().map(({ kind, state, message }) => {
      let reason: string | undefined;
      if (state === 'failed') reason = message ?? '';
      else if (states[state] === 'held') reason = `the job is ${state}`;
      return {
        name: `job/${kind === 'snapshot' ? 'index-backup' : kind}`,
        what: 'a job',
        state: states[state],
        succeededAt: this.history(kind).find(({ outcome }) => outcome === 'done')?.finishedAt,
        reason,
      };
    });
  }

  /** Newest first. */
  history(name: string): JobRun[] {
    return this.#store.runs(name);
  }

  /** Stops all runs at their next checkpoints. The next daemon resumes them. */
  async stop(): Promise<void> {
    this.#stopping = true;
    const runs = [...this.#runs.values()];
    for (const run of runs) {
      run.ending ??= 'stop';
      run.wake();
    }
    await Promise.all(runs.map(({ ended }) => ended));
  }

  #kind(name: string): JobKind {
    const kind = this.#kinds.get(name);
    if (kind === undefined && !this.#mayWrite) throw readOnlyError('EROFS');
    if (kind === undefined) throw new OperatingError('EINVAL', `there is no job called "${name}"`);
    return kind;
  }

  #activeRun(name: string): Run {
    this.#kind(name);
    const run = this.#runs.get(name);
    if (run === undefined) {
      throw new OperatingError('ENOENT', `no ${name} is running`, { hint: `Start one first: ostraka ${name} NAME` });
    }
    return run;
  }

  #newRun(kind: JobKind, options: JobOptions, startedAt: number): Run {
    const progress = new JobCounters(this.#options.clock);
    const ended = Promise.resolve();
    const common = {
      kind,
      progress,
      startedAt,
      options,
      ended,
      cursor: undefined,
      savedMs: 0,
      finished: false,
      passing: undefined,
      wake: () => undefined,
    };
    return { ...common, state: 'waiting', pausing: false, ending: undefined };
  }

  #go(run: Run): void {
    this.#runs.set(run.kind.kind, run);
    run.ended = this.#run(run);
  }

  async #run(run: Run): Promise<void> {
    const { clock, log } = this.#options;
    const { kind } = run.kind;
    const context: JobContext = {
      progress: run.progress,
      get options() {
        return run.options;
      },
      cursor: run.cursor,
      checkpoint: () => this.#pass(run),
      wanted: () => run.ending !== undefined || run.pausing || this.#isWantedBefore(run),
      save: async (cursor, { now } = { now: false }) => {
        run.cursor = cursor;
        if (now || clock.monotonicMs() - run.savedMs >= JOB_SAVE_INTERVAL_MS) await this.#save(run);
      },
    };
    let ended: Pick<JobRun, 'outcome' | 'message' | 'result'>;
    try {
      // Let the request that started the job be answered first.
      await clock.yield();
      ended = {
        outcome: 'done',
        message: null,
        result: (await this.#withQueueLock(run, () => run.kind.run(context))) ?? null,
      };
    } catch (thrown) {
      crashOnBug(thrown);
      const { code, message } = asOperatingError(thrown);
      if (thrown instanceof JobEnded) ended = { outcome: 'cancelled', message: null, result: null };
      else ended = { outcome: 'failed', message, result: thrown instanceof JobUnfinished ? thrown.result : null };
      if (ended.outcome === 'failed') log('warn', `${kind} failed: ${message}`, { code });
    }
    await this.#finish(run, ended);
  }

  async #finish(run: Run, ended: Pick<JobRun, 'outcome' | 'message' | 'result'>): Promise<void> {
    const { clock, log } = this.#options;
    const { kind } = run.kind;
    const { doneBytes, doneItems } = run.progress;
    try {
      // The next daemon resumes the run from this position.
      if (ended.outcome === 'cancelled' && run.ending === 'stop') {
        await this.#save(run);
      } else {
        run.finished = true;
        const times = { startedAt: run.startedAt, finishedAt: clock.now().seconds };
        const recorded = this.#mayWrite || (run.kind.alwaysRecorded === true && this.#options.index.writable);
        await this.#store.end(kind, { ...ended, ...times, doneBytes, doneItems }, recorded);
      }
    } catch (thrown) {
      log('warn', `the outcome of the ${kind} job could not be recorded: ${asOperatingError(thrown).message}`);
    } finally {
      this.#runs.delete(kind);
    }
  }

  /** Runs `work`, and holds the queue's lock if the job moves data. */
  async #withQueueLock(run: Run, work: () => Promise<unknown>): Promise<unknown> {
    if (run.kind.priority === undefined) {
      await this.#checkpoint(run);
      return work();
    }
    try {
      await this.#checkpoint(run);
      return await work();
    } finally {
      if (run.state === 'running') this.#queue.release();
    }
  }

  #isWantedBefore({ kind }: Run): boolean {
    return kind.priority !== undefined && this.#queue.isWantedBefore(kind.priority);
  }

  #pass(run: Run): Promise<void> {
    run.passing ??= this.#checkpoint(run).finally(() => (run.passing = undefined));
    return run.passing;
  }

  /**
   * When this resolves the state is `running`. The run holds the lock only in that state.
   * @throws JobEnded
   */
  async #checkpoint(run: Run): Promise<void> {
    const { priority } = run.kind;
    for (;;) {
      if (run.ending !== undefined) throw new JobEnded();
      if (!run.pausing && run.state === 'running' && !this.#isWantedBefore(run)) return;
      if (run.state === 'running' && priority !== undefined) this.#queue.release();
      run.state = run.pausing ? 'paused' : 'waiting';
      if (run.pausing) {
        await new Promise<void>((resolve) => (run.wake = resolve));
        run.wake = () => undefined;
      } else if (priority === undefined || (await this.#queue.take(priority, (abandon) => (run.wake = abandon)))) {
        run.state = 'running';
        run.wake = () => undefined;
      }
    }
  }

  async #save(run: Run): Promise<void> {
    if (run.kind.readsOnly === true || !this.#mayWrite) return;
    // A run that ended meanwhile has no row any more.
    if (run.finished) return;
    const { doneBytes, doneItems } = run.progress;
    const { startedAt, options, cursor } = run;
    run.savedMs = this.#options.clock.monotonicMs();
    await this.#store.save(run.kind.kind, { paused: run.pausing, startedAt, doneBytes, doneItems, options, cursor });
  }

  /** Returns the last run of a kind that has a result, for the pool's status. */
  lastResult(name: string): JobRun | undefined {
    return this.#store.runs(name).find(({ result }) => result !== null);
  }
}
