/**
 * Stores a pool's snapshot schedule and its budget, and takes and deletes snapshots by them. snapshot-schedule.ts has
 * the rules of the periods, and snapshot-budget-keeper.ts enforces the budget.
 */
import type { Buffer } from 'node:buffer';
import type { Clock } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { tryDecode } from '../../base/data/bytes.js';
import { asOperatingError, isErrno } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { Supervisor } from '../../base/tasks/supervisor.js';
import type { Task, TaskGate } from '../../base/tasks/task.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { decodeSetting, encodeSetting, settingRowKey } from '../../metadata/index/schema/pool-rows.js';
import type { Snapshot, SnapshotStore } from '../../engine/namespace/api/snapshots.js';
import { BudgetKeeper, type BudgetedPool } from './snapshot-budget-keeper.js';
import { changedBudget, DEFAULT_BUDGET, formatBudget, NO_BUDGET, parseBudget } from './snapshot-budget.js';
import type { SnapshotBudget, BudgetChange } from './snapshot-budget.js';
import { SnapshotNotes } from './snapshot-notes.js';
import {
  activePeriods,
  changedSchedule,
  findExpiredSnapshots,
  formatSchedule,
  isSnapshotDue,
  NO_SCHEDULE,
  parseSchedule,
  PERIODS,
  scheduledIdentity,
  timeName,
} from './snapshot-schedule.js';
import type { Schedule, ScheduleChange } from './snapshot-schedule.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

/**
 * The clock is polled, because a timer would miss its jumps and a suspended machine. A failed round is repeated at this
 * interval too.
 */
const POLL_MS = 15_000;

/**
 * Returns the key of the schedule's row in the index. The row is among the operator's settings, so a recovery of the
 * index keeps the present schedule.
 */
export const scheduleKey = (): Buffer => settingRowKey('snapshot-schedule');
/**
 * Returns the key of the budget's row in the index. The budget has a row of its own, because earlier releases refuse a
 * schedule with a word that they do not know.
 */
export const budgetKey = (): Buffer => settingRowKey('snapshot-budget');

/** The schedule of a cluster's new partitions. One that an earlier release has stored has no budget. */
export type InheritedSchedule = Schedule & { readonly budget?: SnapshotBudget | undefined };

export interface SnapshotSchedulerOptions {
  readonly index: Pick<IndexStore, 'get' | 'transact' | 'durable'>;
  readonly store: Pick<SnapshotStore, 'all' | 'get' | 'create' | 'delete' | 'isUnchangedSince'>;
  /** The pool on which the budget is enforced. Without it, the budget is stored and not enforced. */
  readonly pool?: BudgetedPool;
  /** Returns the ids of the snapshots that the next transfers continue from, or that a backup holds. */
  readonly bases?: () => Promise<ReadonlySet<number>>;
  /** Returns the schedule that a pool adopts if it has never had one. @throws OperatingError */
  readonly inherited?: (() => InheritedSchedule | undefined) | undefined;
  /**
   * In a partition, it takes the place of `store.create`. A partition skips no snapshot, because its part must exist
   * for as long as those of the others.
   */
  readonly createPart?: ((name: string, identity: string) => Promise<Snapshot>) | undefined;
  readonly tasks: Supervisor;
  readonly gate: TaskGate;
  readonly clock: Clock;
  readonly log: Log;
}

export class SnapshotScheduler {
  readonly #options: SnapshotSchedulerOptions;
  readonly #rounds = new Mutex();
  readonly task: Task;
  readonly notes: SnapshotNotes;
  readonly keeper: BudgetKeeper | undefined;

  constructor(options: SnapshotSchedulerOptions) {
    const { pool, index, tasks, clock, log } = options;
    this.#options = options;
    this.notes = new SnapshotNotes(index);
    this.task = tasks.add({
      name: 'snapshot-schedule',
      what: 'the snapshot schedule',
      effect: 'writes',
      everyMs: POLL_MS,
      retry: { firstMs: POLL_MS, maxMs: POLL_MS },
      step: () => this.#rounds.enqueue(() => this.#round()),
    });
    this.keeper = pool && new BudgetKeeper(pool, this, clock, log);
  }

  /** @throws DecodeError */
  async schedule(): Promise<Schedule> {
    const value = await this.#options.index.get(scheduleKey());
    if (value !== undefined) return parseSchedule(decodeSetting(value));
    return changedSchedule(NO_SCHEDULE, this.#options.inherited?.() ?? {});
  }

  /** While there is no schedule, it returns the budget that a new one would get. @throws DecodeError */
  async budget(): Promise<SnapshotBudget> {
    const { index, inherited } = this.#options;
    const value = await index.get(budgetKey());
    if (value !== undefined) return parseBudget(decodeSetting(value));
    const stored = await index.get(scheduleKey());
    if (stored !== undefined) return tryDecode(() => decodeSetting(stored)) === '' ? DEFAULT_BUDGET : NO_BUDGET;
    const adopted = inherited?.();
    return adopted === undefined ? DEFAULT_BUDGET : budgetOfInherited(adopted);
  }

  /** Returns the snapshots that a change of the counts would delete, besides those that are due anyway. */
  async expiringBy(counts: ScheduleChange): Promise<Snapshot[]> {
    const { store, clock } = this.#options;
    await this.notes.load();
    const present = (await tryDecode(() => this.schedule())) ?? NO_SCHEDULE;
    const dated = this.notes.dated(store.all());
    const newest = this.#newest;
    const hasChanged = newest !== undefined && !(await store.isUnchangedSince(newest));
    const now = clock.now();
    const expiredBy = (schedule: Schedule): Snapshot[] => {
      // The snapshot that the schedule takes at once counts too.
      const next = hasChanged && isSnapshotDue(schedule, dated, now.seconds) ? [{ ...newest, created: now }] : [];
      return findExpiredSnapshots(schedule, [...dated, ...next], now.seconds).filter((each) => !next.includes(each));
    };
    const due = expiredBy(present);
    const bases = await this.bases();
    const expired = expiredBy(changedSchedule(present, counts));
    return expired.filter((snapshot) => !due.includes(snapshot) && !bases.has(snapshot.id));
  }

  /**
   * Stores the given counts and parts of the budget durably, and applies them at once; see `task`. All five counts
   * replace even a damaged schedule, and both amounts a damaged budget.
   */
  async change(counts: ScheduleChange, budgetChange: BudgetChange = {}): Promise<void> {
    await this.#rounds.enqueue(async () => {
      const present = PERIODS.every((period) => counts[period] !== undefined) ? NO_SCHEDULE : await this.schedule();
      await this.#store(changedSchedule(present, counts), await this.#budgetAfter(budgetChange));
      this.keeper?.reset();
    });
    this.task.run();
    await this.task.settled().catch(ignoreReportedElsewhere);
  }

  /** Returns undefined if a damaged budget stays as it is. */
  async #budgetAfter(change: BudgetChange): Promise<SnapshotBudget | undefined> {
    const readable = await tryDecode(() => this.budget());
    if (Object.values(change).every((value) => value === undefined)) return readable;
    const replacesAll = change.max_history !== undefined && change.min_free !== undefined;
    const present = readable ?? (replacesAll ? NO_BUDGET : await this.budget());
    return changedBudget(present, change);
  }

  async #store(schedule: Schedule, budget: SnapshotBudget | undefined): Promise<void> {
    const { index } = this.#options;
    await index.transact(async (tx) => {
      tx.put(scheduleKey(), encodeSetting(formatSchedule(schedule)));
      if (budget !== undefined) tx.put(budgetKey(), encodeSetting(formatBudget(budget)));
    });
    await index.durable();
  }

  /** Returns when the schedule last found that its newest snapshot still shows the pool, if it has skipped one. */
  async skippedAt(): Promise<number | undefined> {
    await this.notes.load();
    const newest = this.#newest;
    return newest && this.notes.skippedAt(newest.id);
  }

  stopped(): boolean {
    return this.task.stopped;
  }

  /** Ends the rounds, and saves what they have noted. The pool must still be open. */
  async stop(): Promise<void> {
    await this.task.stop();
    const { gate, store, log } = this.#options;
    if (this.notes.isSaved || gate.refusal('writes') !== undefined) return;
    await this.notes.save(store.all()).catch((thrown: unknown) => {
      log('warn', `the skipped snapshots could not be recorded: ${asOperatingError(thrown).message}`);
    });
  }

  get #newest(): Snapshot | undefined {
    return this.#options.store.all().findLast(({ scheduled }) => scheduled);
  }

  async #round(): Promise<void> {
    const { index, inherited } = this.#options;
    const adopted = inherited !== undefined && (await index.get(scheduleKey())) === undefined ? inherited() : undefined;
    if (adopted !== undefined) await this.#store(adopted, await this.budget());
    const schedule = await this.schedule();
    await this.notes.load();
    try {
      await this.#take(schedule);
      await this.#saveNotes();
    } finally {
      // On a full pool, a lowered count and the budget are the ways to make room.
      await this.#prune(schedule);
      await this.keeper?.review();
    }
  }

  async #take(schedule: Schedule): Promise<void> {
    const { store, createPart, clock, log } = this.#options;
    const { seconds } = clock.now();
    if (this.task.stopped || !isSnapshotDue(schedule, this.notes.dated(store.all()), seconds)) return;
    const newest = this.#newest;
    if (createPart === undefined && newest !== undefined && (await store.isUnchangedSince(newest))) {
      return this.notes.noteSkip(newest.id, seconds);
    }
    const name = timeName(seconds, (each) => store.get(each) !== undefined);
    await (createPart?.(name, scheduledIdentity(seconds)) ?? store.create(name, { scheduled: true }));
    log('info', 'the schedule took a snapshot', { name });
  }

  /** The notes of a pool that is still idle stay in memory, so that its disks can sleep. */
  async #saveNotes(): Promise<void> {
    const { store } = this.#options;
    if (this.notes.isSaved) return;
    const newest = this.#newest;
    const hasSkipped = newest !== undefined && this.notes.skippedAt(newest.id) !== undefined;
    if (hasSkipped && (await store.isUnchangedSince(newest))) return;
    await this.notes.save(store.all());
  }

  async #prune(schedule: Schedule): Promise<void> {
    const { store, gate, clock, log } = this.#options;
    // The schedule counts snapshots and not their age, so a wrong clock need not hold it.
    if (gate.refusal('deletes') !== undefined) return;
    for (const snapshot of findExpiredSnapshots(schedule, this.notes.dated(store.all()), clock.now().seconds)) {
      if (await this.remove(snapshot)) log('info', 'the schedule deleted a snapshot', { name: snapshot.name });
    }
  }

  /** A snapshot must not go while a restore reads it. */
  async bases(): Promise<ReadonlySet<number>> {
    const { bases, pool } = this.#options;
    const ofTransfers = (await bases?.()) ?? [];
    return new Set([...ofTransfers, ...(pool?.namespace.snapshots.restoring ?? [])]);
  }

  /** Deletes a snapshot, and returns false if it is protected or gone. */
  async remove({ id, name }: Snapshot): Promise<boolean> {
    const { store } = this.#options;
    const isBase = (await this.bases()).has(id);
    // The operator may have deleted it meanwhile, and used the name again.
    if (this.task.stopped || isBase || store.get(name)?.id !== id) return false;
    try {
      await store.delete(name);
      return true;
    } catch (thrown) {
      // The operator has just deleted or held it.
      if (!isErrno(thrown, 'ENOENT') && !isErrno(thrown, 'EPERM')) throw thrown;
      return false;
    }
  }
}

/**
 * Returns the budget that goes with an inherited schedule. A schedule that is on and has no budget is from an earlier
 * release, and keeps its meaning.
 */
export function budgetOfInherited(inherited: InheritedSchedule): SnapshotBudget {
  return inherited.budget ?? (activePeriods(inherited).length > 0 ? NO_BUDGET : DEFAULT_BUDGET);
}
