/**
 * Lets scheduled snapshots give way to the schedule's budget: in each round of the schedule, and as the last source of
 * space for a write (I18). snapshot-thinning.ts chooses them. Nothing gives way while a recovery is undecided (I14), or
 * for a lack of space that may end when a disk returns (I21). To give way is to be deleted before the schedule's
 * periods would expire the snapshot.
 */
import type { Clock } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { within } from '../../base/async/waiting.js';
import { refuse } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { takesWrites, type DiskSet } from '../../data/disk/disk-set.js';
import type { Storage } from '../../data/storage/api/storage.js';
import type { PoolNamespace } from '../../engine/filesystem/pool-namespace.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import type { Need } from '../../engine/namespace/content/space.js';
import { BUDGET_EXCESS_SHARE_MIN, BUDGET_NEAR_AFTER_MS, BUDGET_RELEASE_WAIT_MS, BUDGET_REVIEW_MS } from '../limits.js';
import { type SnapshotBudget, budgetExcess, isBudgetEnabled, isNearBudget, type SpaceUse } from './snapshot-budget.js';
import { SnapshotLifetimes } from './snapshot-lifetimes.js';
import type { SnapshotNotes } from './snapshot-notes.js';
import { activePeriods, type Schedule } from './snapshot-schedule.js';
import { beforeRewrites, dispensable, planThinning, type Thinning } from './snapshot-thinning.js';

/** What the enforcement of the budget needs of the pool. */
export interface BudgetedPool {
  readonly namespace: PoolNamespace;
  readonly storage: Pick<Storage, 'storesInFullAs'>;
  readonly diskSet: Pick<DiskSet, 'members'>;
}

/** What `BudgetKeeper` needs of the scheduler. */
export interface BudgetedSchedule {
  readonly notes: SnapshotNotes;
  schedule(): Promise<Schedule>;
  budget(): Promise<SnapshotBudget>;
  /** Returns the size of the files in a snapshot that is taken now. */
  presentSize(): Promise<number>;
  /** Returns the ids of the snapshots that backups, streams and restores need. */
  bases(): Promise<ReadonlySet<number>>;
  /** Returns false if the snapshot has become protected, or is gone. */
  remove(snapshot: Snapshot): Promise<boolean>;
  stopped(): boolean;
}

/** A scheduled snapshot that was deleted early to free space, and the cause. */
export interface GivenWay {
  readonly name: string;
  readonly cause: 'max-history' | 'min-free' | 'write';
}

/** How the space that snapshots take compares with the budget. */
export interface BudgetStanding extends SpaceUse {
  /** `near`: snapshots will soon give way, or have lately. `exceeded`: those that may go do not hold enough. */
  readonly state: 'within' | 'near' | 'exceeded';
  /** The snapshots that the last plan has kept because of a sudden rewrite. */
  readonly guarded: readonly string[];
}

/** The space to free. Without a class, space on any disk will do. */
interface Goal extends Need {
  readonly cause: GivenWay['cause'];
}

export class BudgetKeeper {
  onGivenWay: (given: GivenWay) => void = () => undefined;
  readonly #lock = new Mutex();
  readonly #lifetimes: SnapshotLifetimes;
  #isExceeded = false;
  #guarded: ReadonlySet<number> = new Set();
  #gaveWayMs = -Infinity;
  /** The state in which a round last found nothing to delete. An idle pool is not measured again and again. */
  #fruitless: { readonly state: string; readonly atMs: number } | undefined;

  constructor(
    private readonly pool: BudgetedPool,
    private readonly scheduler: BudgetedSchedule,
    private readonly clock: Clock,
    private readonly log: Log,
  ) {
    this.#lifetimes = new SnapshotLifetimes(pool.namespace, clock, () => scheduler.stopped());
  }

  /** Follows a change of the schedule or its budget. */
  reset(): void {
    this.#isExceeded = false;
    this.#guarded = new Set();
    this.#gaveWayMs = -Infinity;
    this.#fruitless = undefined;
  }

  async standing(budget: SnapshotBudget): Promise<BudgetStanding> {
    const use = await this.#use();
    const snapshots = this.pool.namespace.snapshots.all();
    const hasGivenWay = this.clock.monotonicMs() - this.#gaveWayMs < BUDGET_NEAR_AFTER_MS;
    const isNear = use.historyBytes > 0 && isNearBudget(budget, use);
    let state: BudgetStanding['state'] = 'within';
    if (this.#isExceeded && goalsOf(budget, use).length > 0) state = 'exceeded';
    else if (isNear || hasGivenWay) state = 'near';
    const guarded = state === 'within' ? [] : snapshots.filter(({ id }) => this.#guarded.has(id));
    return { ...use, state, guarded: guarded.map(({ name }) => name) };
  }

  /** Deletes snapshots until the budget is met, or until the rest would not help enough. */
  async review(): Promise<void> {
    // Each step deletes a snapshot, and a waiting write gets its turn between two of them.
    for (let steps = this.pool.namespace.snapshots.all().length; steps > 0; steps--) {
      const hasDeleted = await this.#lock.enqueue(() => this.#reviewStep());
      if (!hasDeleted) return;
    }
  }

  /** Resolves with true if the write that lacks this room should try again. */
  makeRoom(need: Need): Promise<boolean> {
    return this.#lock.enqueue(async () => {
      const { namespace, storage } = this.pool;
      const { space } = namespace;
      const { storageClass } = need;
      const budget = await this.#activeBudget();
      if (budget === undefined) return false;
      // The repacker could not gain the space of the deleted data.
      if (space.refusalOf(storageClass) !== undefined || !storage.storesInFullAs(storageClass ?? 0)) return false;
      const missingBytes = (): number => need.bytes - space.blobRoomOf(storageClass);
      if (missingBytes() <= 0) return true;

      const plan = await this.#plan(budget, storageClass);
      if (plan === undefined) return !this.scheduler.stopped();
      // A request that cannot fit must not cost any history.
      const { sparseBytes, keptBytes } = await space.reclaimableOf(storageClass);
      if (plan.totalBytes === 0 || plan.totalBytes + sparseBytes + keptBytes < missingBytes()) return false;
      // Snapshots may have given way to another write since this one has looked for space.
      if ((await space.reclaim(need)) || missingBytes() <= 0) return true;
      return this.#giveWay(plan.next, 'write');
    });
  }

  /** Returns the budget, unless no snapshot may give way now. */
  async #activeBudget(): Promise<SnapshotBudget | undefined> {
    const { scheduler } = this;
    if (scheduler.stopped() || this.pool.namespace.gate.refusal('deletes') !== undefined) return undefined;
    const budget = await scheduler.budget();
    const isOn = isBudgetEnabled(budget) && activePeriods(await scheduler.schedule()).length > 0;
    return isOn ? budget : undefined;
  }

  async #use(): Promise<SpaceUse> {
    const { space, snapshots } = this.pool.namespace;
    const { usableBytes, availableBytes } = await space.capacity();
    const { historyDiskBytes } = await space.totalsOf();
    // The first figure includes older versions, and the second ignores compression and live copies.
    const historyBytes = Math.min(space.userBytesOf(historyDiskBytes), snapshots.savedBytes);
    return { usableBytes, freeBytes: availableBytes, historyBytes };
  }

  /** False while the pool's figures leave out a disk that may return. */
  get #hasAllDisks(): boolean {
    const data = this.pool.diskSet.members().filter(({ member }) => member.role === 'data');
    const expected = data.filter(({ member }) => member.state !== 'failed');
    const answer = expected.every((each) => each.state === 'online' && takesWrites(each));
    return answer && this.pool.namespace.space.refusalOf() === undefined;
  }

  async #reviewStep(): Promise<boolean> {
    const { space, snapshots, meter } = this.pool.namespace;
    const budget = await this.#activeBudget();
    if (budget === undefined || !this.#hasAllDisks) return false;
    const seen = goalsOf(budget, await this.#use());
    if (seen.length === 0) {
      this.#isExceeded = false;
      return false;
    }
    const state = JSON.stringify([seen, snapshots.savedBytes, snapshots.all().map(({ id }) => id)]);
    const isKnown = this.#fruitless?.state === state;
    if (isKnown && this.clock.monotonicMs() - (this.#fruitless?.atMs ?? 0) < BUDGET_REVIEW_MS) return false;

    // The space of data that is deleted already must count as free, or more snapshots would go than is needed.
    if (!(await this.#awaitRelease())) return false;
    await meter.catchUp(() => this.#pause());
    await space.freeDeleted();
    const goals = goalsOf(budget, await this.#use());
    for (const { bytes, storageClass, cause } of goals) {
      const plan = await this.#plan(budget, storageClass);
      if (plan === undefined || !this.#hasAllDisks) return false;
      const isUnfreed = (await space.findReleaseFault(storageClass)) !== undefined;
      if (!isUnfreed && plan.totalBytes >= BUDGET_EXCESS_SHARE_MIN * bytes) return this.#giveWay(plan.next, cause);
    }
    this.#isExceeded = goals.length > 0;
    this.#fruitless = { state, atMs: this.clock.monotonicMs() };
    return false;
  }

  /** Returns false if the data of deleted snapshots is still being released. @throws OperatingError if that fails */
  async #awaitRelease(): Promise<boolean> {
    const { snapshots } = this.pool.namespace;
    if (snapshots.deleting === 0) return true;
    await within(this.clock, BUDGET_RELEASE_WAIT_MS, snapshots.released());
    return snapshots.deleting === 0;
  }

  async #pause(): Promise<void> {
    if (this.scheduler.stopped()) refuse('ECANCELED', 'the pool is closing');
    await this.clock.yield();
  }

  /** Returns undefined while the snapshots change, and if the pool is closing. */
  async #plan(budget: SnapshotBudget, storageClass: number | undefined): Promise<Thinning<Snapshot> | undefined> {
    const { snapshots, space, metadataStore } = this.pool.namespace;
    const { notes } = this.scheduler;
    await notes.load();
    if (!(await this.#awaitRelease())) return undefined;
    const all = snapshots.all();
    const lifetimes = await this.#lifetimes.measure();
    if (lifetimes === undefined) return undefined;

    // A clock that has leapt ends neither a hold nor the guard.
    const nowSeconds = Math.floor(metadataStore.clockWatch.trustedMs / 1000);
    const hasPurges = metadataStore.snapshots.purges.length > 0;
    const presentBytes = hasPurges ? await this.scheduler.presentSize() : metadataStore.counters.usedBytes;
    const sizeOf = (id: number): number => {
      const notedBytes = notes.sizeOf(id) ?? presentBytes;
      // The noted size includes what a purge has removed since.
      return metadataStore.snapshots.purgesOf(id).length > 0 ? Math.min(notedBytes, presentBytes) : notedBytes;
    };
    this.#guarded = budget.rewrite_guard ? beforeRewrites(all, lifetimes, sizeOf, nowSeconds) : new Set();
    const mayGo = dispensable(await this.scheduler.schedule(), notes.dated(all), nowSeconds);
    for (const id of [...this.#guarded, ...(await this.scheduler.bases())]) mayGo.delete(id);

    const useful = lifetimes.filter((each) => space.mayShareDisks(storageClass, each.storageClass));
    return planThinning(all, mayGo, useful, nowSeconds);
  }

  /** The oldest goes first, so that no data moves to a snapshot that is about to go too. */
  async #giveWay(sequence: readonly Snapshot[], cause: GivenWay['cause']): Promise<boolean> {
    let hasDeleted = false;
    for (const snapshot of sequence) {
      const isRemoved = (await this.#activeBudget()) !== undefined && (await this.scheduler.remove(snapshot));
      if (!isRemoved) break;
      hasDeleted = true;
      this.#gaveWayMs = this.clock.monotonicMs();
      this.log('info', "a snapshot gave way to the schedule's budget", { name: snapshot.name, cause });
      this.onGivenWay({ name: snapshot.name, cause });
    }
    return hasDeleted;
  }
}

/** Without history, a lack of free space is not the schedule's concern. */
function goalsOf(budget: SnapshotBudget, use: SpaceUse): Goal[] {
  const { overLimitBytes, underFloorBytes } = budgetExcess(budget, use);
  const goals: Goal[] = [
    { cause: 'min-free', bytes: underFloorBytes, storageClass: 0 },
    { cause: 'max-history', bytes: overLimitBytes, storageClass: undefined },
  ];
  return use.historyBytes > 0 ? goals.filter(({ bytes }) => bytes > 0) : [];
}
