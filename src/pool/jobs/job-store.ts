/**
 * Stores jobs in the index: for each kind, the run in progress and the last finished runs. Its transactions touch only
 * the job table, so they need no namespace lock. On a read-only pool, runs are kept only in memory.
 */
import { asOperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { JobRun } from '../../engine/durability/jobs/progress.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import {
  decodeJob,
  decodeJobRun,
  encodeJob,
  encodeJobRun,
  jobKey,
  jobRange,
  parseJobKey,
  type JobRow,
  type JobRunRow,
} from '../../metadata/index/schema/job-rows.js';

/** The most job kinds whose rows are loaded from the index. About half as many exist. */
const JOB_KINDS_MAX = 16;
/** The number of finished runs kept for each kind of job: most of a year of monthly scrubs. */
const JOB_RUNS_KEPT = 10;

/** The saved state of a run in progress. */
export interface SavedJob extends Omit<JobRow, 'options' | 'cursor'> {
  readonly options: Readonly<Record<string, unknown>>;
  readonly cursor: unknown;
}

interface Kept {
  readonly number: number;
  readonly run: JobRun;
}

export class JobStore {
  readonly #saved = new Map<string, SavedJob>();
  /** Oldest first. */
  readonly #runs = new Map<string, Kept[]>();
  readonly #index: IndexStore;
  readonly #log: Log;

  constructor(index: IndexStore, log: Log) {
    this.#index = index;
    this.#log = log;
  }

  /** Loads the job rows. A row that cannot be read is skipped with a warning. */
  async load(): Promise<void> {
    for (const { key, value } of await this.#index.scan(jobRange(JOB_KINDS_MAX * (JOB_RUNS_KEPT + 1)))) {
      try {
        const { kind, run } = parseJobKey(key);
        if (run === 0) {
          const row = decodeJob(value);
          this.#saved.set(kind, { ...row, options: objectOf(parse(row.options)), cursor: parse(row.cursor) });
        } else {
          this.#keep(kind, { number: run, run: fromRow(decodeJobRun(value)) });
        }
      } catch (error) {
        this.#log('warn', `a job's row in the index cannot be read: ${asOperatingError(error).message}`);
      }
    }
  }

  #keep(kind: string, kept: Kept): Kept | undefined {
    const runs = this.#runs.getOrInsert(kind, []);
    runs.push(kept);
    return runs.length > JOB_RUNS_KEPT ? runs.shift() : undefined;
  }

  /** Returns the runs that were in progress when the last daemon stopped. */
  saved(): ReadonlyMap<string, SavedJob> {
    return this.#saved;
  }

  /** Newest first. */
  runs(kind: string): JobRun[] {
    return [...(this.#runs.get(kind) ?? [])].reverse().map(({ run }) => run);
  }

  /**
   * Saves the position of a run.
   * @throws OperatingError EROFS
   */
  async save(kind: string, job: SavedJob): Promise<void> {
    const row = encodeJob({
      ...job,
      options: JSON.stringify(job.options),
      cursor: job.cursor === undefined ? '' : JSON.stringify(job.cursor),
    });
    await this.#index.transact(async (tx) => {
      tx.put(jobKey(kind), row);
    });
  }

  /**
   * Moves a finished run into the history, and drops the oldest one if the history is full.
   * @param persistently if false, the index is not changed
   */
  async end(kind: string, run: JobRun, persistently: boolean): Promise<void> {
    const number = (this.#runs.get(kind)?.at(-1)?.number ?? 0) + 1;
    const oldest = this.#keep(kind, { number, run });
    if (!persistently) return;
    const row = encodeJobRun(toRow(run));
    await this.#index.transact(async (tx) => {
      tx.delete(jobKey(kind));
      tx.put(jobKey(kind, number), row);
      if (oldest !== undefined) tx.delete(jobKey(kind, oldest.number));
    });
  }
}

function parse(json: string): unknown {
  return json === '' ? undefined : JSON.parse(json);
}

function objectOf(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as Record<string, unknown>) : {};
}

function fromRow(row: JobRunRow): JobRun {
  return { ...row, message: row.message === '' ? null : row.message, result: parse(row.result) ?? null };
}

function toRow(run: JobRun): JobRunRow {
  return {
    ...run,
    message: run.message ?? '',
    result: run.result === null || run.result === undefined ? '' : JSON.stringify(run.result),
  };
}
