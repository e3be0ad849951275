/**
 * Runs the migrations of a daemon, a few buckets at a time. The keys of a source stay in memory, so a run ends with its
 * daemon, and the operator starts it again. The code that copies is loaded at the first run.
 */
import { Buffer } from 'node:buffer';
import type { Clock, Random } from '../../base/async/clock.js';
import { Semaphore } from '../../base/async/semaphore.js';
import { asOperatingError, crashOnBug, OperatingError, refuse } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { TaskStatus } from '../../base/tasks/task.js';
import { toMs } from '../../engine/namespace/api/locks.js';
import type { Pool } from '../../pool/pool.js';
import type { SourceAccess } from './access.js';
import type { BucketRun, BucketRunRequest } from './bucket-run.js';
import { LARGE_AT_A_TIME, RETRY_PAUSES_MS, RUNS_MAX } from './limits.js';
import { finishedMs, readMigrationRecord, updateRecord } from './record.js';
import { isMigrationRunning } from './progress.js';
import type { Migration, MigrationProblem } from './reports.js';
import { MigrationTally } from './tally.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/**
 * The buckets that are migrated concurrently. With two, the small objects of one bucket and the large ones of another
 * fill each other's pauses.
 */
const BUCKETS_AT_A_TIME = 2;
/** The problems that a daemon keeps for all buckets together. Further ones are only counted. */
const PROBLEMS_MAX = 20_000;
/**
 * The shorter pauses for the first requests to a source. A command waits for the first requests, and a wrong address
 * should fail soon.
 */
const FIRST_RETRY_PAUSES_MS = [200] as const;

export interface MigrationOptions {
  readonly pool: Pool;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

interface Run {
  readonly tally: MigrationTally;
  readonly request: BucketRunRequest;
  readonly abort: AbortController;
  /** Resolves when the run has ended. It never rejects. */
  ended: Promise<unknown>;
}

const NOTHING_DONE = {
  error: null,
  ended_at: null,
  total_versions: null,
  total_bytes: null,
  done_versions: 0,
  done_bytes: 0,
  copied_versions: 0,
  copied_bytes: 0,
  updated_versions: 0,
  removed_versions: 0,
  changed_settings: 0,
  unverified_versions: 0,
  left_out: 0,
  failures: 0,
};

const STOPPED = 'the daemon has stopped or restarted';

function statusOf(run: Migration, completedMs: number | undefined): TaskStatus {
  const isComplete = run.state === 'complete';
  let state: TaskStatus['state'] = 'stopped';
  if (isMigrationRunning(run)) state = 'running';
  else if (isComplete) state = 'idle';
  else if (run.state === 'failed') state = 'failing';
  const reason =
    isComplete || isMigrationRunning(run) ? undefined : (run.error ?? `the last run has ended as ${run.state}`);
  const succeededAt = completedMs && Math.floor(completedMs / 1000);
  return { name: `migration/${run.bucket}`, what: 'a migration', state, succeededAt, reason };
}

export class MigrationService {
  readonly #options: MigrationOptions;
  /** The last run of each bucket. */
  readonly #runs = new Map<string, Run>();
  readonly #buckets = new Semaphore(BUCKETS_AT_A_TIME);
  readonly #large = new Semaphore(LARGE_AT_A_TIME);
  readonly #room = { problems: PROBLEMS_MAX };
  #isStopped = false;

  constructor(options: MigrationOptions) {
    this.#options = options;
    const { tasks, objects } = options.pool.namespace;
    tasks.include(async () =>
      this.reports().map((run) => statusOf(run, readMigrationRecord(objects.buckets.get(run.bucket)).completed)),
    );
  }

  /** Allows runs again after `stop`. */
  start(): void {
    this.#isStopped = false;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.cancel(undefined, STOPPED);
  }

  /** Ends the runs of some buckets, by default of all, and returns their names. */
  async cancel(
    buckets: readonly string[] | undefined,
    reason = 'the operator has cancelled the run',
  ): Promise<string[]> {
    const runs = [...this.#runs].filter(
      ([name, { tally }]) => isMigrationRunning(tally.report) && (buckets === undefined || buckets.includes(name)),
    );
    for (const [, { abort }] of runs) abort.abort(new OperatingError('ECANCELED', reason));
    // A waiting run ends in its turn, and changes nothing until then.
    await Promise.all(
      runs.flatMap(([, { tally, ended }]) => (tally.report.state === 'waiting' && !this.#isStopped ? [] : [ended])),
    );
    return runs.map(([name]) => name);
  }

  async bucketsAt(access: SourceAccess): Promise<string[]> {
    const [{ MigrationSource }, { bucketNames }] = await Promise.all([import('./source.js'), import('./listings.js')]);
    const abort = new AbortController();
    const source = await MigrationSource.open(access, this.#options.clock, abort.signal);
    source.pausesMs = FIRST_RETRY_PAUSES_MS;
    return bucketNames(source).finally(() => abort.abort());
  }

  /** @throws OperatingError EBUSY */
  checkIdle(bucket: string): void {
    const run = this.#runs.get(bucket);
    if (run !== undefined && isMigrationRunning(run.tally.report)) {
      refuse('EBUSY', `the bucket "${bucket}" is being migrated`, 'Wait for the migration.');
    }
  }

  /** Creates the bucket and queues its run. If the same run is in progress, it returns that one. */
  async begin(access: SourceAccess, request: BucketRunRequest): Promise<Migration> {
    const { pool, clock, random } = this.#options;
    const { bucket, dryRun } = request;
    if (this.#isStopped) refuse('EBUSY', 'the daemon is stopping or restarting', 'Try again in a moment.');
    if (!dryRun) pool.namespace.objects.checkWritable();
    if (pool.namespace.metadataStore.splitBuckets.all().some(({ name }) => name === bucket)) {
      refuse(
        'EBUSY',
        `the bucket "${bucket}" is split or moving`,
        'Bring it into one partition first, with "ostraka bucket move".',
      );
    }
    const last = this.#runs.get(bucket);
    if (last !== undefined && isMigrationRunning(last.tally.report) && !last.abort.signal.aborted) {
      const { report } = last.tally;
      if (
        report.from === access.from &&
        (['dryRun', 'deletes', 'recopies'] as const).every((name) => last.request[name] === request[name])
      ) {
        return { ...report };
      }
      refuse(
        'EBUSY',
        `the bucket "${bucket}" is being migrated with other options`,
        'Wait for that run, or end it with --cancel.',
      );
    }
    if (last === undefined && this.#runs.size >= RUNS_MAX) {
      refuse('E2BIG', `a daemon migrates at most ${RUNS_MAX} buckets`);
    }
    const names = {
      id: Buffer.from(random.bytes(8)).toString('hex'),
      bucket,
      from: access.from,
      from_minio: false,
      dry_run: dryRun,
    };
    const tally = new MigrationTally(
      { ...names, ...NOTHING_DONE, state: 'waiting', started_at: toMs(clock.now()) },
      this.#room,
    );
    const run: Run = { tally, request, abort: new AbortController(), ended: Promise.resolve() };
    this.#runs.set(bucket, run);
    // A run that was cancelled may still be ending.
    const prepared = (last?.tally.report.state === 'waiting' ? run : (last ?? run)).ended.then(() =>
      this.#prepare(access, request, run),
    );
    run.ended = prepared.then(
      (work) => {
        this.#room.problems += last?.tally.problems.length ?? 0;
        return this.#buckets.run(() => this.#perform(work, run));
      },
      (thrown: unknown) => {
        crashOnBug(thrown);
        run.abort.abort();
        if (last === undefined) this.#runs.delete(bucket);
        else this.#runs.set(bucket, last);
      },
    );
    await prepared;
    return { ...tally.report };
  }

  async #prepare(access: SourceAccess, request: BucketRunRequest, { tally, abort }: Run): Promise<BucketRun> {
    const { pool, clock } = this.#options;
    const { objects: store, activity } = pool.namespace;
    const [{ MigrationSource }, { BucketRun }, { ImportedVersions }, { Origins }] = await Promise.all([
      import('./source.js'),
      import('./bucket-run.js'),
      import('../../engine/objects/imports/imported-versions.js'),
      import('../../engine/objects/imports/origins.js'),
    ]);
    const source = await MigrationSource.open(access, clock, abort.signal);
    const imports = new ImportedVersions(store, activity);
    const work = new BucketRun(request, {
      store,
      imports,
      origins: new Origins(pool.namespace.metadataStore.index, store.changes, activity),
      source,
      tally,
      quotas: pool.namespace,
      isEncrypted: pool.keySlots !== undefined,
    });
    source.pausesMs = FIRST_RETRY_PAUSES_MS;
    await work.prepare();
    source.pausesMs = RETRY_PAUSES_MS;
    const finished = finishedMs(readMigrationRecord(store.buckets.get(request.bucket)));
    if (!request.dryRun) await updateRecord(store, request.bucket, { last: tally.report, finished });
    return work;
  }

  async #perform(work: BucketRun, { tally, abort }: Run): Promise<void> {
    const { report } = tally;
    const { pool, clock, log } = this.#options;
    const hasher = new (await import('../../frontend/s3/hashing/hasher.js')).Hasher(clock);
    let end: Pick<Migration, 'state' | 'error'>;
    try {
      abort.signal.throwIfAborted();
      report.state = 'copying';
      await work.run(hasher, this.#large);
      const completeness = report.left_out > 0 ? 'incomplete' : 'complete';
      end = { state: report.failures > 0 ? 'failed' : completeness, error: null };
    } catch (thrown) {
      const { message } = asOperatingError(thrown);
      end = abort.signal.aborted
        ? { state: 'interrupted', error: asOperatingError(abort.signal.reason).message }
        : { state: 'failed', error: message };
    }
    hasher.close();
    tally.forgetExplained();
    const last = { ...report, ...end, ended_at: toMs(clock.now()) };
    const save = async (): Promise<void> => updateRecord(pool.namespace.objects, report.bucket, { last });
    if (!report.dry_run && this.#runs.get(report.bucket)?.abort === abort) await save().catch(ignoreUntilRetry);
    Object.assign(report, last);
    abort.abort(new OperatingError('ECANCELED', 'the run has ended'));
    const fields = {
      id: report.id,
      copiedVersions: report.copied_versions,
      leftOut: report.left_out,
      failures: report.failures,
    };
    log(end.state === 'failed' ? 'error' : 'info', `the migration of a bucket has ended: ${end.state}`, fields);
  }

  /** Returns the last run of each bucket, also if an earlier daemon has made it. */
  reports(): Migration[] {
    const reports = new Map<string, Migration>();
    for (const bucket of this.#options.pool.namespace.objects.buckets.all()) {
      const { last } = readMigrationRecord(bucket);
      if (last !== undefined) {
        reports.set(bucket.name, {
          ...last,
          bucket: bucket.name,
          ...(isMigrationRunning(last) && { state: 'interrupted', error: STOPPED }),
        });
      }
    }
    for (const [name, { tally, abort }] of this.#runs) {
      const isCancelled = abort.signal.aborted && tally.report.state === 'waiting';
      reports.set(name, { ...tally.report, ...(isCancelled && { state: 'interrupted' }) });
    }
    return [...reports.values()];
  }

  /** Returns none if this daemon has not made the run. */
  problems(id: string): readonly MigrationProblem[] {
    return [...this.#runs.values()].find(({ tally }) => tally.report.id === id)?.tally.problems ?? [];
  }
}
