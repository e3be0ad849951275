/**
 * Keeps a leader's checkpoint current, and the log in etcd short.
 *
 *   new entries in etcd ─▶ increment ─┐
 *   view of the index ───▶ full run ──┼─▶ m + 1 stores ─▶ record it and trim the log, in one transaction ─▶ delete what
 *   it replaces earlier runs ────────▶ merge ─────┘
 *
 * Increments and full runs are taken one at a time. Merges run beside them, so the size of the index does not delay an
 * increment.
 */
import { setMaxListeners } from 'node:events';
import { PendingWork } from '../../base/async/in-flight.js';
import type { Cancel } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { autoClose } from '../../base/auto-close.js';
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import { KiB, MiB } from '../../base/limits.js';
import { backoffMs } from '../../base/tasks/backoff.js';
import type { PoolMember } from '../../data/disk/identity/membership.js';
import { undecidedEpoch } from '../../engine/durability/space/older-index.js';
import type { KeyValueStore } from '../api/key-value.js';
import type { PartitionLeadership } from '../api/leadership.js';
import type { Appender } from './appender.js';
import type { CatchUpOptions } from './catch-up.js';
import {
  hasRun,
  isCheckpointComplete,
  keptCheckpointRuns,
  checkpointPosition,
  readCheckpoint,
  recordRun,
  type RecordedCheckpoint,
} from './checkpoint-record.js';
import { HistoryCompactor } from './history-compactor.js';
import type { CheckpointRun } from './layout.js';
import { CHECKPOINT_BACKOFF } from './limits.js';
import { dueMerges, type Merge } from './run-chains.js';
import { fullContent, incrementAfter, mergedContent, type CheckpointRunContent } from './run-rows.js';
import { CheckpointStores, type CheckpointStoresOptions } from './checkpoint-stores.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/**
 * A leader that finds the log full may add this much, so that it can open the pool and the operator can repair the
 * stores.
 */
const LOG_GRACE_BYTES = 256 * KiB;
/** A changed index gets an increment at this interval. That bounds what the loss of etcd and of all nodes can cost. */
const INCREMENT_INTERVAL_MS = 2000;
/** The log in etcd keeps the entries of this many of the newest runs. */
const UNTRIMMED_RUNS = 4;
/**
 * The whole index is written again after this many attempts to read the runs of a merge, or if merges leave this many
 * runs.
 */
const UNREADABLE_MERGES_MAX = 3;
const RUNS_MAX = 1024;
/**
 * A run is due when the log has grown by this much. Without increments, it must also have grown by the size of the last
 * run.
 */
const CHECKPOINT_LOG_BYTES_MIN = 4 * MiB;
/**
 * While the index changes, etcd's history is compacted at this interval. Without increments, it is also that of full
 * runs.
 */
const CHECKPOINT_INTERVAL_MS = 60_000;
/** How often a leader tests whether a checkpoint is due. */
const CHECKPOINT_POLL_MS = 1000;

export interface CheckpointerOptions extends CheckpointStoresOptions, Pick<CatchUpOptions, 'partition' | 'replica'> {
  readonly kv: KeyValueStore;
  readonly leadership: PartitionLeadership;
  /** The most that this partition's log may take in etcd. It shrinks when partitions are added. */
  readonly logBytesMax: () => number;
  /** The further etcd that holds the log, if one does. */
  readonly logEtcd?: KeyValueStore | undefined;
  /** The most runs in one merge. The default is MERGE_RUNS. */
  readonly mergeRuns?: number | undefined;
}

/** The options of a full run, which is a copy of the whole index. */
export interface FullRunRequest {
  /** The members that may get a copy. The default is the current membership. */
  readonly members?: readonly PoolMember[];
  /** Trims the whole log. */
  readonly alone?: boolean;
}

/** Work that is repeated after a failure. */
interface Attempts {
  failure: OperatingError | undefined;
  failures: number;
  notBeforeMs: number;
}

interface MergeAttempts extends Attempts {
  /** The runs that are being read. */
  inputs: readonly CheckpointRun[];
  /** The attempts in a row that could not read them. */
  unreadable: number;
}

export class Checkpointer {
  /** Records the feature of increments on the pool. No increment is written before it has succeeded. */
  recordFeature: (() => Promise<void>) | undefined;
  readonly #options: CheckpointerOptions;
  readonly #appender: Appender;
  readonly #stores: CheckpointStores;
  readonly #compactor: HistoryCompactor;
  readonly #background = new PendingWork();
  readonly #stopping = new AbortController();
  readonly #taking = new Mutex();
  readonly #recording = new Mutex();
  readonly #takes: Attempts = { failure: undefined, failures: 0, notBeforeMs: 0 };
  /**
   * One merge runs for each level, one into the full run, and one that only copies. A large one thus holds up no small
   * ones.
   */
  readonly #merges = new Map<number | 'full' | 'copy', MergeAttempts>();
  #checkpoint: RecordedCheckpoint;
  /** A record may have taken effect without an answer. */
  #isUncertain = false;
  #mayIncrement: boolean;
  #needsFullRun = false;
  #automatic = false;
  #limitBytes: number;
  #takenMs = -Infinity;
  #compacted = { atMs: -Infinity, logBytes: 0 };
  #cancels: Cancel[] = [];

  constructor(options: CheckpointerOptions, appender: Appender, checkpoint: RecordedCheckpoint) {
    // A merge reads many runs from each store at once.
    setMaxListeners(0, this.#stopping.signal);
    this.#options = { ...options, signal: this.#stopping.signal };
    this.#appender = appender;
    this.#checkpoint = checkpoint;
    this.#mayIncrement = checkpoint.incremental;
    this.#stores = new CheckpointStores(this.#options, appender);
    this.#compactor = new HistoryCompactor({ ...options, kv: options.logEtcd ?? options.kv });
    this.#limitBytes = Math.max(
      options.logBytesMax(),
      Math.min(this.#keptBytes + LOG_GRACE_BYTES, 2 * options.logBytesMax()),
    );
  }

  /** The log has reached its limit, and must not grow until a checkpoint has trimmed it. */
  get logFull(): boolean {
    return this.#keptBytes >= this.#limitBytes;
  }

  /** Why the last increment or full run failed. */
  get failure(): OperatingError | undefined {
    return this.#takes.failure;
  }

  /** Why a run failed, or is missing from a store that is online, or etcd's history keeps growing. */
  get trouble(): OperatingError | undefined {
    const failed = [this.#takes, ...this.#merges.values()].find(({ failure }) => failure !== undefined);
    return failed?.failure ?? this.#stores.incomplete ?? this.#compactor.trouble;
  }

  get holders(): PoolMember[][] {
    const { runs, trimmed } = this.#checkpoint;
    // Until the log is first trimmed, etcd has the whole index.
    return trimmed === null ? [] : runs.map((run) => this.#stores.holders(run));
  }

  start(): void {
    const { clock } = this.#options;
    const poll = (): void => {
      this.takeIfDue();
      this.#mergeIfDue();
      this.#stores.pruneIfDue();
      this.#compactor.retryIfDue();
    };
    const enable = (): Promise<void> => {
      const enabling = this.#enableIncrements().catch(ignoreUntilRetry);
      this.#background.track(enabling);
      return enabling;
    };
    this.#cancels = [repeatEvery(clock, CHECKPOINT_POLL_MS, poll), repeatEvery(clock, CHECKPOINT_POLL_MS, enable)];
  }

  async stop(): Promise<void> {
    for (const cancel of this.#cancels) cancel();
    this.#stopping.abort();
    await this.#taking.idle();
    await this.#background.idle();
    await this.#stores.close();
  }

  takeIfDue(): void {
    if (this.#automatic || !this.#mayAttempt(this.#takes) || !this.#isDue()) return;
    this.#automatic = true;
    void this.renew()
      .catch(ignoreUntilRetry)
      .finally(() => {
        this.#automatic = false;
        this.#appender.room.open();
      });
  }

  /** Whether these members have as many copies of the checkpoint as they could have, in as many zones. */
  isCoveredBy(members: readonly PoolMember[]): boolean {
    const { runs } = this.#checkpoint;
    return runs.length > 0 && this.#stores.uncovered(runs, members).length === 0;
  }

  /** Resolves when the checkpoint has all that was committed before the call. @throws OperatingError as `takeFull` */
  renew(): Promise<void> {
    const { position } = this.#appender.point;
    return this.#take(async () => {
      await this.#appender.durable(position);
      await this.#recording.enqueue(() => this.#refresh());
      while (this.#isFullRunDue || checkpointPosition(this.#checkpoint) < position) {
        const increment = await this.#nextIncrement();
        if (increment === undefined) await this.#writeFull({});
        else await this.#stores.write(increment, (run) => this.#record(run));
      }
    });
  }

  /**
   * Replaces all runs with one from the working replica.
   * @throws OperatingError if too few stores took it, or etcd did not record it
   */
  takeFull(request: FullRunRequest): Promise<void> {
    return this.#take(() => this.#writeFull(request));
  }

  get #keptBytes(): number {
    return this.#appender.logBytes - (this.#checkpoint.trimmed?.logBytes ?? 0);
  }

  get #isFullRunDue(): boolean {
    return this.#needsFullRun || this.#checkpoint.runs.length >= RUNS_MAX || !isCheckpointComplete(this.#checkpoint);
  }

  get #dueBytes(): number {
    return Math.min(this.#options.logBytesMax() / 4, CHECKPOINT_LOG_BYTES_MIN);
  }

  #isDue(): boolean {
    const { clock, logBytesMax } = this.#options;
    const last = this.#checkpoint.runs.at(-1);
    if (last === undefined || this.#isFullRunDue || this.#takes.failure !== undefined) return true;
    if (this.#appender.point.position === last.point.position) return false;
    if (this.#appender.logBytes - last.logBytes >= this.#dueBytes || this.#keptBytes > logBytesMax() / 2) return true;
    return clock.monotonicMs() - this.#takenMs >= INCREMENT_INTERVAL_MS - CHECKPOINT_POLL_MS / 2;
  }

  async #enableIncrements(): Promise<void> {
    if (this.#mayIncrement || this.recordFeature === undefined) return;
    await this.recordFeature();
    this.#mayIncrement = true;
  }

  #mayAttempt({ notBeforeMs }: Attempts): boolean {
    return (
      this.#appender.failure === undefined &&
      !this.#stopping.signal.aborted &&
      this.#options.clock.monotonicMs() >= notBeforeMs
    );
  }

  /** Notes the outcome of work, and when it may next run. */
  async #attempt(what: string, attempts: Attempts, work: () => Promise<void>): Promise<void> {
    const { clock, log } = this.#options;
    try {
      await work();
      Object.assign(attempts, { failure: undefined, failures: 0, notBeforeMs: 0 });
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (attempts.failure === undefined && !this.#stopping.signal.aborted) {
        log('warn', `${what} failed: ${error.message}`);
      }
      attempts.failures++;
      attempts.failure = error;
      attempts.notBeforeMs = clock.monotonicMs() + backoffMs(CHECKPOINT_BACKOFF, attempts.failures);
      throw error;
    }
  }

  #take(work: () => Promise<void>): Promise<void> {
    return this.#taking.enqueue(() => {
      this.#takenMs = this.#options.clock.monotonicMs();
      return this.#attempt('a checkpoint', this.#takes, work).finally(() => this.#appender.room.open());
    });
  }

  /** Resolves with undefined if the next run must be a full one. */
  async #nextIncrement(): Promise<CheckpointRunContent | undefined> {
    const last = this.#checkpoint.runs.at(-1);
    if (last === undefined || !this.#mayIncrement || this.#isFullRunDue) return undefined;
    return incrementAfter(this.#options, last).catch((thrown: unknown) => {
      if (!isErrno(thrown, 'EBADMSG')) throw thrown;
      this.#options.log(
        'warn',
        `the whole index is written to the stores, because ${asOperatingError(thrown).message}`,
      );
      return undefined;
    });
  }

  async #writeFull({ members, alone }: FullRunRequest): Promise<void> {
    const { replica, clock, log } = this.#options;
    using view = autoClose(replica.view(true));
    const content = fullContent(view, clock, this.#appender.logBytes);
    await this.#appender.durable(view.point.position);
    const { name, point, rows, bytes, durationMs } = await this.#stores.write(
      content,
      (run) => this.#record(run, { alone }),
      members,
    );
    this.#needsFullRun = false;
    log('info', 'wrote a checkpoint', { name, position: point.position, rows, bytes, durationMs });
  }

  #mergeIfDue(): void {
    const { clock, mergeRuns } = this.#options;
    const { runs } = this.#checkpoint;
    const uncovered = this.#stores.uncovered(runs);
    if (uncovered.length === 0) this.#stores.incomplete = undefined;
    // A merge of a single run gives it the copies that it lacks. It also gets a later name, so one that stays
    // incomplete holds up no other.
    const held = (run: CheckpointRun): number => this.#stores.holders(run).length;
    const copies = uncovered
      .sort((a, b) => held(a) - held(b) || (a.name < b.name ? -1 : 1))
      .map((run) => ({ runs: [run], level: run.level }));
    const due = isCheckpointComplete(this.#checkpoint)
      ? [...dueMerges(runs, clock.now().seconds, mergeRuns), ...copies]
      : [];
    const unused = new Set(this.#merges.keys());
    for (const merge of due) {
      const mergeKind = merge.runs[0]?.from === undefined ? 'full' : merge.level;
      const kind = merge.runs.length === 1 ? 'copy' : mergeKind;
      const attempts = this.#merges.getOrInsertComputed(kind, () => ({
        failure: undefined,
        failures: 0,
        notBeforeMs: 0,
        inputs: [],
        unreadable: 0,
      }));
      unused.delete(kind);
      const overlaps = [...this.#merges.values()].some(({ inputs }) => merge.runs.some((run) => hasRun(inputs, run)));
      if (!overlaps && attempts.inputs.length === 0 && this.#mayAttempt(attempts)) {
        this.#background.track(this.#runMerge(merge, attempts));
      }
    }
    for (const kind of unused) {
      if (this.#merges.get(kind)?.inputs.length === 0) this.#merges.delete(kind);
    }
  }

  async #runMerge(merge: Merge, attempts: MergeAttempts): Promise<void> {
    const { clock } = this.#options;
    const startMs = clock.monotonicMs();
    attempts.inputs = merge.runs;
    await this.#attempt("a merge of the checkpoint's runs", attempts, () => this.#merge(merge, attempts)).catch(
      (thrown: unknown) => {
        ignoreUntilRetry(thrown);
        // A large merge that keeps failing takes at most half of the time.
        attempts.notBeforeMs += clock.monotonicMs() - startMs;
      },
    );
    attempts.inputs = [];
    this.#mergeIfDue();
  }

  async #merge({ runs, level }: Merge, attempts: MergeAttempts): Promise<void> {
    const content = mergedContent(this.#options, runs, level);
    const reading = { failed: false };
    const pages: CheckpointRunContent['pages'] = async function* () {
      try {
        yield* content.pages();
      } catch (error) {
        reading.failed = true;
        throw error;
      }
    };
    try {
      const written = await this.#stores.write({ ...content, pages }, (run) => this.#record(run, { replaces: runs }));
      attempts.unreadable = 0;
      // Without a pause, a run would be copied again and again while a store refuses it.
      if (runs.length === 1 && this.#stores.uncovered([written]).length > 0) {
        throw this.#stores.incomplete ?? new OperatingError('EIO', 'a store has not taken its copy of the checkpoint');
      }
    } catch (error) {
      if (!reading.failed) throw error;
      // A full run has replaced them meanwhile.
      if (!runs.every((run) => hasRun(this.#checkpoint.runs, run))) return ignoreUntilRetry(error);
      this.#needsFullRun ||= ++attempts.unreadable >= UNREADABLE_MERGES_MAX;
      throw error;
    }
  }

  /** The caller holds `#recording`. */
  async #refresh(): Promise<void> {
    if (this.#isUncertain) this.#checkpoint = await readCheckpoint(this.#options);
  }

  /** Records a run, unless it no longer fits the checkpoint. @param replaces the inputs of a merge */
  #record(
    run: CheckpointRun,
    { alone = false, replaces }: { alone?: boolean | undefined; replaces?: readonly CheckpointRun[] } = {},
  ): Promise<void> {
    const { leadership, logBytesMax } = this.#options;
    return this.#recording.enqueue(async () => {
      await this.#refresh();
      const before = this.#checkpoint;
      const continues = run.from === undefined || run.from.chain === before.runs.at(-1)?.point.chain;
      if (!(replaces?.every((each) => hasRun(before.runs, each)) ?? continues)) return;
      let kept = before.trimmed;
      if (alone) kept = run;
      else if (replaces === undefined) kept = this.#trimmedWith(run);
      this.#isUncertain = true;
      this.#checkpoint = await recordRun(
        leadership,
        before,
        run,
        kept?.point.position === run.point.position ? run : kept,
      );
      this.#isUncertain = false;
      if (this.#keptBytes < logBytesMax()) this.#limitBytes = logBytesMax();
      this.#appender.room.open();
      this.#stores.recorded(keptCheckpointRuns(this.#checkpoint), await this.#sparedBelow());
      await this.#compactIfDue(alone);
    });
  }

  /**
   * The log keeps the entries of the last few runs if it has room, so that a follower which is slightly behind needs no
   * store.
   */
  #trimmedWith(added: CheckpointRun): CheckpointRun | null {
    const { runs, trimmed } = this.#checkpoint;
    const older = runs.at(added.from === undefined ? -1 : -UNTRIMMED_RUNS);
    const usual = older !== undefined && older.point.position > (trimmed?.point.position ?? 0) ? older : trimmed;
    return this.#appender.logBytes - (usual?.logBytes ?? 0) > this.#options.logBytesMax() / 2 ? added : usual;
  }

  /** A compaction covers the keys of all partitions, so one for each increment would keep etcd busy. */
  async #compactIfDue(atOnce: boolean): Promise<void> {
    const atMs = this.#options.clock.monotonicMs();
    const { logBytes } = this.#appender;
    const last = this.#compacted;
    if (!atOnce && atMs - last.atMs < CHECKPOINT_INTERVAL_MS && logBytes - last.logBytes < this.#dueBytes) return;
    this.#compacted = { atMs, logBytes };
    await this.#compactor.compact(this.#checkpoint.revision, logBytes);
  }

  /**
   * A checkpoint from before a recovery may be newer than the restored index, and stays until the operator has accepted
   * that (I14).
   */
  async #sparedBelow(): Promise<number> {
    const { disks, replica } = this.#options;
    return disks.membership.recovering === true
      ? this.#appender.epoch
      : undecidedEpoch({ get: (key) => replica.get(key) });
  }
}
