/** Stores a pool's snapshot schedule, and takes and deletes snapshots by it. snapshot-schedule.ts has the rules. */
import type { Buffer } from 'node:buffer';
import type { Clock } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { ignoreFailure, isErrno } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { Supervisor } from '../../base/tasks/supervisor.js';
import type { Task, Gate } from '../../base/tasks/task.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { decodeSetting, encodeSetting, settingKey } from '../../metadata/index/schema/pool-rows.js';
import type { SnapshotStore } from '../../engine/namespace/api/snapshots.js';
import {
  changedSchedule,
  expired,
  formatSchedule,
  isDue,
  NO_SCHEDULE,
  parseSchedule,
  PERIODS,
  scheduledIdentity,
  timeName,
} from './snapshot-schedule.js';
import type { Schedule, ScheduleChange } from './snapshot-schedule.js';

/**
 * The clock is polled, because a timer would miss its jumps and a suspended machine. A failed round is repeated at this
 * interval too.
 */
const POLL_MS = 15_000;

/** The row is among the operator's settings, so a recovery of the index keeps the present schedule. */
export const scheduleKey = (): Buffer => settingKey('snapshot-schedule');

export interface SnapshotSchedulerOptions {
  readonly index: Pick<IndexStore, 'get' | 'transact' | 'durable'>;
  readonly store: Pick<SnapshotStore, 'all' | 'get' | 'create' | 'delete'>;
  /** Returns the ids of the snapshots that the next transfers continue from, or that a backup holds. */
  readonly bases?: () => Promise<ReadonlySet<number>>;
  /** Returns the schedule that a pool adopts if it has never had one. @throws OperatingError */
  readonly inherited?: (() => Schedule | undefined) | undefined;
  /** In a partition, it takes the place of `store.create`. */
  readonly createPart?: ((name: string, identity: string) => Promise<unknown>) | undefined;
  readonly tasks: Supervisor;
  readonly gate: Gate;
  readonly clock: Pick<Clock, 'now'>;
  readonly log: Log;
}

export class SnapshotScheduler {
  readonly #options: SnapshotSchedulerOptions;
  readonly #rounds = new Mutex();
  readonly task: Task;

  constructor(options: SnapshotSchedulerOptions) {
    this.#options = options;
    this.task = options.tasks.add({
      name: 'snapshot-schedule',
      what: 'the snapshot schedule',
      effect: 'writes',
      everyMs: POLL_MS,
      retry: { firstMs: POLL_MS, maxMs: POLL_MS },
      step: () => this.#rounds.enqueue(() => this.#round()),
    });
  }

  /** @throws DecodeError */
  async schedule(): Promise<Schedule> {
    const value = await this.#options.index.get(scheduleKey());
    return value === undefined ? (this.#options.inherited?.() ?? NO_SCHEDULE) : parseSchedule(decodeSetting(value));
  }

  /**
   * Stores the given counts durably, and applies the schedule at once; see `task`. All five counts replace even a
   * damaged schedule.
   */
  async change(counts: ScheduleChange): Promise<void> {
    await this.#rounds.enqueue(async () => {
      const present = PERIODS.every((period) => counts[period] !== undefined) ? NO_SCHEDULE : await this.schedule();
      await this.#store(changedSchedule(present, counts));
    });
    this.task.run();
    await this.task.settled().catch(ignoreFailure);
  }

  async #store(schedule: Schedule): Promise<void> {
    const { index } = this.#options;
    await index.transact(async (tx) => {
      tx.put(scheduleKey(), encodeSetting(formatSchedule(schedule)));
    });
    await index.durable();
  }

  async #round(): Promise<void> {
    const { index, inherited } = this.#options;
    const adopted = inherited !== undefined && (await index.get(scheduleKey())) === undefined ? inherited() : undefined;
    if (adopted !== undefined) await this.#store(adopted);
    const schedule = await this.schedule();
    try {
      await this.#take(schedule);
    } finally {
      // On a full pool, a lowered count is the way to make room.
      await this.#prune(schedule);
    }
  }

  async #take(schedule: Schedule): Promise<void> {
    const { store, clock, log } = this.#options;
    const { seconds } = clock.now();
    if (this.task.stopped || !isDue(schedule, store.all(), seconds)) return;
    const name = timeName(seconds, (each) => store.get(each) !== undefined);
    const { createPart } = this.#options;
    if (createPart === undefined) await store.create(name, { scheduled: true });
    else await createPart(name, scheduledIdentity(seconds));
    log('info', 'the schedule took a snapshot', { name });
  }

  async #prune(schedule: Schedule): Promise<void> {
    const { store, clock, log } = this.#options;
    // The schedule counts snapshots and not their age, so a wrong clock need not hold it.
    if (this.#options.gate.refusal('deletes') !== undefined) return;
    for (const { id, name } of expired(schedule, store.all(), clock.now().seconds)) {
      const isBase = (await this.#options.bases?.())?.has(id) === true;
      // The operator may have deleted it meanwhile, and used the name again.
      if (this.task.stopped || isBase || store.get(name)?.id !== id) continue;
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
