/** Stores a pool's snapshot schedule, and takes and deletes snapshots by it. snapshot-schedule.ts has the rules. */
import type { Cancel, Clock } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { asOperatingError, ignoreFailure, isErrno, type OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { IndexStore } from '../../index/api/index-store.js';
import { decodeSetting, encodeSetting, settingKey } from '../../index/schema/pool-rows.js';
import type { SnapshotStore } from '../../namespace/api/snapshots.js';
import { changedSchedule, expired, formatSchedule, isDue, NO_SCHEDULE, parseSchedule, PERIODS, timeName } from './snapshot-schedule.js';
import type { Schedule, ScheduleChange } from './snapshot-schedule.js';

/** The clock is polled, because a timer would miss its jumps and a suspended machine. A failed round is repeated at this interval too. */
const POLL_MS = 15_000;

/** The row is among the operator's settings, so a recovery of the index keeps the present schedule. */
const scheduleKey = (): Buffer => settingKey('snapshot-schedule');

export interface SnapshotSchedulerOptions {
  readonly index: Pick<IndexStore, 'get' | 'transact' | 'durable'>;
  readonly store: Pick<SnapshotStore, 'all' | 'get' | 'create' | 'delete'>;
  /** If true, the schedule takes snapshots but deletes none. */
  readonly keepsAll?: boolean;
  /** Returns the ids of the snapshots that the next transfers continue from. */
  readonly bases?: () => Promise<ReadonlySet<number>>;
  /** Returns the schedule that a pool adopts if it has never had one. @throws OperatingError */
  readonly inherited?: (() => Schedule | undefined) | undefined;
  readonly clock: Pick<Clock, 'now' | 'after'>;
  readonly log: Log;
}

export class SnapshotScheduler {
  readonly #options: SnapshotSchedulerOptions;
  readonly #rounds = new Mutex();
  #cancel: Cancel | undefined;
  #stopped = false;
  #failure: OperatingError | undefined;

  constructor(options: SnapshotSchedulerOptions) {
    this.#options = options;
  }

  /** The error of the last round, or undefined if that round succeeded. */
  get failure(): OperatingError | undefined {
    return this.#failure;
  }

  /** @throws DecodeError */
  async schedule(): Promise<Schedule> {
    const value = await this.#options.index.get(scheduleKey());
    return value === undefined ? (this.#options.inherited?.() ?? NO_SCHEDULE) : parseSchedule(decodeSetting(value));
  }

  /** Stores the given counts durably, and applies the schedule at once; see `failure`. All five counts replace even a damaged schedule. */
  change(counts: ScheduleChange): Promise<void> {
    return this.#rounds.enqueue(async () => {
      const present = PERIODS.every((period) => counts[period] !== undefined) ? NO_SCHEDULE : await this.schedule();
      await this.#store(changedSchedule(present, counts));
      await this.#round();
    });
  }

  async #store(schedule: Schedule): Promise<void> {
    const { index } = this.#options;
    await index.transact(async (tx) => {
      tx.put(scheduleKey(), encodeSetting(formatSchedule(schedule)));
    });
    await index.durable();
  }

  /** The first round begins at once. */
  start(): void {
    if (this.#stopped) return;
    const round = (): Promise<void> => this.#rounds.enqueue(() => this.#round());
    round().catch(ignoreFailure);
    this.#cancel = repeatEvery(this.#options.clock, POLL_MS, round);
  }

  /** Waits for the step in progress. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#cancel?.();
    await this.#rounds.idle();
  }

  async #round(): Promise<void> {
    const { index, inherited, log } = this.#options;
    try {
      const adopted = inherited !== undefined && (await index.get(scheduleKey())) === undefined ? inherited() : undefined;
      if (adopted !== undefined) await this.#store(adopted);
      const schedule = await this.schedule();
      try {
        await this.#take(schedule);
      } finally {
        // On a full pool, a lowered count is the way to make room.
        await this.#prune(schedule);
      }
      this.#failure = undefined;
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (error.code !== this.#failure?.code) log('error', `the snapshot schedule failed: ${error.message}`, { code: error.code });
      this.#failure = error;
    }
  }

  async #take(schedule: Schedule): Promise<void> {
    const { store, clock, log } = this.#options;
    const { seconds } = clock.now();
    if (this.#stopped || !isDue(schedule, store.all(), seconds)) return;
    const name = timeName(seconds, (each) => store.get(each) !== undefined);
    await store.create(name, true);
    log('info', 'the schedule took a snapshot', { name });
  }

  async #prune(schedule: Schedule): Promise<void> {
    const { store, clock, log } = this.#options;
    if (this.#options.keepsAll === true) return;
    for (const { id, name } of expired(schedule, store.all(), clock.now().seconds)) {
      const isBase = (await this.#options.bases?.())?.has(id) === true;
      // The operator may have deleted it meanwhile, and used the name again.
      if (this.#stopped || isBase || store.get(name)?.id !== id) continue;
      try {
        await store.delete(name);
        log('info', 'the schedule deleted a snapshot', { name });
      } catch (thrown) {
        // The operator has just deleted or held it.
        if (!isErrno(thrown, 'ENOENT') && !isErrno(thrown, 'EPERM')) throw thrown;
      }
    }
  }
}
