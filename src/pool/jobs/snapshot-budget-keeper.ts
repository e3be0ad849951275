/**
 * Lets old scheduled snapshots give way to the schedule's budget (I23). To give way is to be deleted before the
 * schedule's counts would expire the snapshot. snapshot-thinning.ts chooses them.
 *
 *   nothing announced ──the pool is short of space, and calm──▶ announced ──a day later──▶ they give way
 *           ▲                                                       │
 *           └──────────────── either ends for a moment ─────────────┘
 */
import type { Clock } from '../../base/async/clock.js';
import { within } from '../../base/async/waiting.js';
import { refuse } from '../../base/errors.js';
import { DAY_SECONDS } from '../../base/limits.js';
import type { Log } from '../../base/log.js';
import { type DiskSet, takesWrites } from '../../data/disk/disk-set.js';
import type { PoolNamespace } from '../../engine/filesystem/pool-namespace.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import { tableRange, TABLES } from '../../metadata/index/schema/tables.js';
import type { JobRunner } from './jobs.js';
import { excessBytes, isBudgetEnabled, type SnapshotBudget, type SpaceUse } from './snapshot-budget.js';
import { SnapshotLifetimes } from './snapshot-lifetimes.js';
import type { SnapshotNotes } from './snapshot-notes.js';
import { activePeriods, type Schedule } from './snapshot-schedule.js';
import { chooseThinning, dispensable } from './snapshot-thinning.js';
import type { UnevenDisks } from './uneven-disks.js';

/** The time from the announcement of snapshots to their deletion. */
const NOTICE_SECONDS = DAY_SECONDS;
/** A round leaves a longer release of deleted snapshots to a later one, so that it delays no snapshot and no stop. */
const RELEASE_WAIT_MS = 5000;
/** History is measured this often while no snapshot would help. */
const REVIEW_SECONDS = 3600;

/** What the enforcement of the budget needs of the pool. */
export interface BudgetedPool {
  readonly namespace: PoolNamespace;
  readonly diskSet: DiskSet;
  readonly jobs: JobRunner;
  readonly unevenDisks: UnevenDisks;
}

/** What `BudgetKeeper` needs of the scheduler. */
export interface BudgetedSchedule {
  readonly notes: SnapshotNotes;
  schedule(): Promise<Schedule>;
  budget(): Promise<SnapshotBudget>;
  /** Returns the ids of the snapshots that backups, streams and restores need. */
  bases(): Promise<ReadonlySet<number>>;
  /** Returns false if the snapshot has become protected, or is gone. */
  remove(snapshot: Snapshot): Promise<boolean>;
  stopped(): boolean;
}

/** The snapshots that will give way unless the shortage ends. */
export interface GivingWay {
  readonly names: readonly string[];
  /** Seconds since 1970. */
  readonly at: number;
}

export class BudgetKeeper {
  /** Raises the alert, and returns false if it cannot. */
  onAnnounced: (coming: GivingWay) => boolean = () => false;
  onGivenWay: (name: string) => void = () => undefined;
  readonly #lifetimes: SnapshotLifetimes;
  /** When a round last found that no snapshot would help. */
  #fruitlessAt = -Infinity;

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
    this.#fruitlessAt = -Infinity;
  }

  async use(): Promise<SpaceUse> {
    const { space, snapshots } = this.pool.namespace;
    const { usableBytes, availableBytes } = await space.capacity();
    const { historyDiskBytes } = await space.totalsOf();
    // The first figure includes older versions, and the second ignores compression and live copies.
    const historyBytes = Math.min(space.userBytesOf(historyDiskBytes), snapshots.savedBytes);
    return { usableBytes, freeBytes: availableBytes, historyBytes };
  }

  /** The notes must be loaded. */
  get announced(): GivingWay | undefined {
    const { announcement } = this.scheduler.notes;
    const named = this.pool.namespace.snapshots.all().filter(({ id }) => announcement?.ids.includes(id));
    if (announcement === undefined || named.length === 0) return undefined;
    return { names: named.map(({ name }) => name), at: announcement.at + NOTICE_SECONDS };
  }

  /** Announces snapshots, or deletes those whose day has passed. Calls must not overlap. */
  async review(): Promise<void> {
    const { notes } = this.scheduler;
    const isShort = (await this.#excessBytes()) > 0;
    if (!isShort) return notes.announce(undefined);
    const { announced } = this;
    if (announced !== undefined) {
      if (this.#nowSeconds < announced.at || !(await this.#giveWay())) return;
    }
    await this.#announce();
  }

  get #nowSeconds(): number {
    return Math.floor(this.pool.namespace.metadataStore.clockWatch.trustedMs / 1000);
  }

  /** Returns how much history must go. It is 0 while the pool's space or the time of day cannot be relied on. */
  async #excessBytes(): Promise<number> {
    const { scheduler, pool } = this;
    if (pool.namespace.gate.refusal('deletes-by-age') !== undefined) return 0;
    const budget = await scheduler.budget();
    if (!isBudgetEnabled(budget) || activePeriods(await scheduler.schedule()).length === 0) return 0;
    const bytes = excessBytes(budget, await this.use());
    return bytes > 0 && (await this.#isCalm()) ? bytes : 0;
  }

  /** Returns true if all disks are in service, and no data has to move. */
  async #isCalm(): Promise<boolean> {
    const { diskSet, jobs, namespace, unevenDisks } = this.pool;
    const disks = diskSet.members().filter(({ member }) => member.role === 'data');
    const areInService = disks.every((disk) => disk.member.state === 'active' && takesWrites(disk));
    if (!areInService || namespace.space.refusalOf() !== undefined) return false;
    if ((await namespace.space.findReleaseFault(undefined)) !== undefined) return false;
    await unevenDisks.rebalanceIfDue();
    const isMoving = (['heal', 'drain', 'rebalance'] as const).some((kind) => jobs.isActive(kind));
    const endangered = await namespace.metadataStore.index.scan(tableRange(TABLES.endangered, 1));
    return !isMoving && endangered.length === 0;
  }

  /** Counts the space of deleted data as free. Returns false if that takes too long. */
  async #settle(): Promise<boolean> {
    const { space, snapshots, meter } = this.pool.namespace;
    if (snapshots.deleting > 0) await within(this.clock, RELEASE_WAIT_MS, snapshots.released());
    if (snapshots.deleting > 0) return false;
    await meter.catchUp(async () => {
      if (this.scheduler.stopped()) refuse('ECANCELED', 'the pool is closing');
      await this.clock.yield();
    });
    await space.freeDeleted();
    return true;
  }

  async #mayGo(): Promise<Set<number>> {
    const { scheduler } = this;
    const { keep_days: days } = await scheduler.budget();
    const { snapshots, metadataStore } = this.pool.namespace;
    const dated = snapshots.all().map((snapshot) => {
      const seconds = metadataStore.clockWatch.startMs(snapshot.created.seconds * 1000) / 1000;
      return { ...snapshot, created: { seconds, nanoseconds: 0 } };
    });
    return dispensable(dated, days, this.#nowSeconds).difference(await scheduler.bases());
  }

  async #announce(): Promise<void> {
    const { notes } = this.scheduler;
    await notes.announce(undefined);
    const mayGo = await this.#mayGo();
    const isResting = Math.abs(this.#nowSeconds - this.#fruitlessAt) < REVIEW_SECONDS;
    if (mayGo.size === 0 || isResting || !(await this.#settle())) return;
    const snapshots = this.pool.namespace.snapshots.all();
    const lifetimes = await this.#lifetimes.measure(mayGo);
    if (lifetimes === undefined) return;
    const chosen = chooseThinning(snapshots, mayGo, lifetimes, await this.#excessBytes(), this.#nowSeconds);
    if (chosen.length === 0) {
      this.#fruitlessAt = this.#nowSeconds;
      return;
    }
    const at = this.#nowSeconds;
    // The alert comes first. After a crash in between, it is only repeated.
    const isRaised = this.onAnnounced({ names: chosen.map(({ name }) => name), at: at + NOTICE_SECONDS });
    if (isRaised) await notes.announce({ ids: chosen.map(({ id }) => id), at });
  }

  /** Deletes the announced snapshots for as long as that is needed. Returns false if a later round must continue. */
  async #giveWay(): Promise<boolean> {
    const { scheduler } = this;
    for (const id of scheduler.notes.announcement?.ids ?? []) {
      if (!(await this.#settle())) return false;
      if ((await this.#excessBytes()) === 0) break;
      const snapshot = this.pool.namespace.snapshots.all().find((each) => each.id === id);
      if (snapshot === undefined || !(await this.#mayGo()).has(id) || !(await scheduler.remove(snapshot))) continue;
      this.log('warn', "a snapshot gave way to the schedule's budget", { name: snapshot.name });
      this.onGivenWay(snapshot.name);
    }
    return true;
  }
}
