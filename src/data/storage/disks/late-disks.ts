/**
 * Keeps one disk that is late with a write or a sync from stalling the pool. Every operation that waits for several
 * disks at once (a store, its space allocation, a sync) is watched. On each tick of the watch:
 *
 * - A disk that has gone offline is no longer waited for.
 * - If at most m disks are late and other disks can take their shards, the late ones are bypassed at once.
 *   slow-disks.ts counts this.
 * - If at most m disks are late and no others can take over, the wait is charged to their accounts. A disk whose
 *   account reaches LATE_BUDGET_MS is taken offline. The budget is LATE_SPARE_BUDGET_MS if the other disks can hold all
 *   shards of a blob.
 * - A store is never charged, because it fails by itself when it stops moving bytes. It is late only if it takes much
 *   longer than the others.
 * - If more than m disks are late, the cause is load, and no disk is charged.
 *
 * An account drains over time (LATE_LEAK), so a disk that is only briefly busy never reaches its budget. A disk is
 * never taken offline if new data would then have no redundancy or the voters no majority: redundancy comes before
 * speed, and a hung call fails after DISK_STALL_MS anyway. pool.ts owns the instance.
 */
import type { Clock } from '../../../base/async/clock.js';
import { repeatEvery } from '../../../base/async/repeat-every.js';
import type { DiskNumber } from '../../../base/data/ids.js';
import { STORES_IN_FLIGHT_MAX } from '../../../base/limits.js';
import type { Disk } from '../../disk/device/disk.js';
import { UsualDuration } from '../../../base/async/usual-duration.js';
import { STORE_TIMEOUT_FACTOR, STORE_TIMEOUT_MS_MIN, SYNC_TIMEOUT_FACTOR, SYNC_TIMEOUT_MS_MIN } from '../limits.js';

/**
 * The shortest wait before a write counts as late. It is longer than for reads, because cache flushes delay writes now
 * and then.
 */
const WRITE_TIMEOUT_MS_MIN = 250;
/** The interval at which an operation that waits for several disks checks which of them are late. */
const LATE_TICK_MS = 50;
/**
 * The fraction of the time for which a disk may delay the pool indefinitely, so that an occasionally busy disk stays
 * online.
 */
const LATE_LEAK = 0.1;

/** A disk with a request in flight. */
export interface AskedDisk {
  readonly disk: DiskNumber;
  /** The disk's object at the time of the request. A disk that goes offline and returns gets a new object. */
  readonly object: Disk | undefined;
}

/** An operation that waits for several disks. */
export interface Awaited {
  /** Disks that have not answered yet. */
  pending(): readonly AskedDisk[];
  /** Stops waiting for these disks. */
  giveUp(disks: readonly DiskNumber[]): void;
  /** Returns whether other disks can take over from the late ones. */
  spare?(late: readonly DiskNumber[]): boolean;
  /** Returns how long after the operation's start a disk counts as late, or undefined if no disk ever does. */
  lateAfterMs(): number | undefined;
  /** True for an ordinary store, whose duration is a sample of the usual store time. */
  readonly usual?: boolean;
  /**
   * True for a store that bypasses the page cache. It runs at the speed of the disks, and so does everything queued
   * behind it.
   */
  readonly streamed?: boolean;
}

export interface LateDisksOptions {
  readonly clock: Clock;
  readonly m: number;
  readonly isOnline: (asked: AskedDisk) => boolean;
  /** Returns how long the pool may wait for a disk before taking it offline. */
  readonly budgetMs: (disk: DiskNumber) => number;
  /** Called to take a disk offline after the pool has waited `ms` for it alone. */
  readonly tooLate: (disk: DiskNumber, ms: number) => void;
  /** Called when other disks took over from a late one. */
  readonly bypassed: (disk: DiskNumber) => void;
}

/** How long a disk was waited for. */
interface Account {
  ms: number;
  atMs: number;
}

export class LateDisks {
  readonly #options: LateDisksOptions;
  readonly #accounts = new Map<DiskNumber, Account>();
  readonly #usual = new UsualDuration(WRITE_TIMEOUT_MS_MIN);
  /** Streamed stores under way, and how long each has waited for more than m disks. */
  readonly #streams = new Map<Awaited, number>();

  constructor(options: LateDisksOptions) {
    this.#options = options;
  }

  /** The time after which a disk counts as late with a store. */
  get timeoutMs(): number {
    if (this.#streams.size === 0) return this.#usual.timeoutMs;
    // The rule is that of a sync, except that the slowest disk may have all stores queued while the others have one.
    return Math.max(
      this.#usual.timeoutMs,
      SYNC_TIMEOUT_MS_MIN,
      SYNC_TIMEOUT_FACTOR * STORES_IN_FLIGHT_MAX * Math.max(...this.#streams.values()),
    );
  }

  /**
   * Starts watching an operation that begins now.
   * @returns a function to call when the operation has ended
   */
  watch(work: Awaited): () => void {
    const { clock, m } = this.#options;
    const startedMs = clock.monotonicMs();
    let late = false;
    let othersMs = 0;
    if (work.streamed === true) this.#streams.set(work, 0);
    const cancel = repeatEvery(clock, LATE_TICK_MS, () => {
      const ms = clock.monotonicMs() - startedMs;
      if (work.pending().length > m) othersMs = ms;
      late = this.#tick(work, ms, othersMs) || late;
    });
    return () => {
      cancel();
      this.#streams.delete(work);
      // A store that waited for a single late disk is no sample of the usual duration.
      if (work.usual === true && !late) this.#usual.note(clock.monotonicMs() - startedMs);
    };
  }

  /**
   * Waits for all requests, bypassing late disks according to `rules`. No `done` promise may reject.
   * @returns the disks that it stopped waiting for
   */
  async all(
    asked: readonly (AskedDisk & { readonly done: Promise<unknown> })[],
    rules: Pick<Awaited, 'spare' | 'lateAfterMs'>,
  ): Promise<Set<DiskNumber>> {
    const pending = new Map(asked.map((each) => [each.disk, each]));
    const givenUp = new Set<DiskNumber>();
    await new Promise<void>((resolve) => {
      const ended = (disk: DiskNumber): void => {
        const wasPending = pending.delete(disk);
        if (!wasPending || pending.size > 0) return;
        stop();
        resolve();
      };
      const stop = this.watch({
        ...rules,
        pending: () => [...pending.values()],
        giveUp: (disks) => {
          for (const disk of disks) givenUp.add(disk);
          for (const disk of disks) ended(disk);
        },
      });
      for (const { disk, done } of asked) {
        void done.then(() => {
          ended(disk);
        });
      }
      if (asked.length > 0) return;
      stop();
      resolve();
    });
    return givenUp;
  }

  /** Clears a disk's account. */
  forget(disk: DiskNumber): void {
    this.#accounts.delete(disk);
  }

  /**
   * Returns whether a disk is late, and the others are not.
   * @param othersMs how long more than m disks were waited for
   */
  #tick(work: Awaited, ms: number, othersMs: number): boolean {
    const { m, isOnline, budgetMs, tooLate, bypassed } = this.#options;
    const left = work.pending().filter((asked) => !isOnline(asked));
    if (left.length > 0) work.giveUp(left.map(({ disk }) => disk));
    const pending = work.pending();
    if (pending.length > m && this.#streams.has(work)) this.#streams.set(work, ms);
    const afterMs = work.lateAfterMs();
    if (pending.length === 0 || pending.length > m || afterMs === undefined || ms < afterMs) return left.length > 0;
    const storeMs = Math.max(STORE_TIMEOUT_MS_MIN, STORE_TIMEOUT_FACTOR * othersMs);
    if (ms < storeMs && pending.some(({ object }) => object?.remote)) return left.length > 0;
    const late = pending.map(({ disk }) => disk);
    if (work.spare?.(late) === true) {
      for (const disk of late) bypassed(disk);
      work.giveUp(late);
      return true;
    }
    for (const { disk, object } of pending) {
      if (object?.remote) continue;
      const waitedMs = this.#charge(disk);
      if (waitedMs < budgetMs(disk)) continue;
      tooLate(disk, waitedMs);
      work.giveUp([disk]);
    }
    return true;
  }

  /** Charges one tick of waiting to a disk, however many operations wait for it, and returns the account's balance. */
  #charge(disk: DiskNumber): number {
    const nowMs = this.#options.clock.monotonicMs();
    const account = this.#accounts.get(disk) ?? { ms: 0, atMs: nowMs - LATE_TICK_MS };
    const passedMs = nowMs - account.atMs;
    // No more than two ticks: when this process did not run, its calls could not end either.
    account.ms = Math.max(0, account.ms - LATE_LEAK * passedMs) + Math.min(passedMs, 2 * LATE_TICK_MS);
    account.atMs = nowMs;
    this.#accounts.set(disk, account);
    return account.ms;
  }
}
