/**
 * Measures how long each disk has been out of use, across restarts, and decides when that is long enough to call it
 * dead.
 *
 * While the daemon runs, only the monotonic clock counts, so a change of the date has no effect. The time in which the
 * pool was closed counts if the disk was away both before and after it. It never makes a disk dead within
 * OUTAGE_GRACE_MS of the start, because the operator may have switched the machine off to repair that disk.
 */
import * as v from 'valibot';
import type { Clock } from '../../base/async/clock.js';
import type { DiskNumber } from '../../base/data/ids.js';
import { flag, integer } from '../../base/data/schemas.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { encodeSetting, jsonSetting, outageTimesKey } from '../../metadata/index/schema/pool-rows.js';

/**
 * How often the daemon records how long disks have been out of use. That matters only on a machine whose date does not
 * survive a restart.
 */
const OUTAGE_SAVE_MS = 300_000;
/**
 * An outage is forgotten once its disk has worked for this long. The outages of a disk that comes and goes add up until
 * then.
 */
const OUTAGE_FORGET_MS = 600_000;
/** After a start, a disk gets this long to appear, even if `rebuild-after` has passed while the pool was closed. */
const OUTAGE_GRACE_MS = 120_000;

const rowSchema = v.object({
  /** In seconds since 1970. */
  savedAt: integer(0),
  disks: v.array(v.object({ disk: integer(1), awayMs: integer(0), isAway: flag, wasDead: flag })),
});

interface Outage {
  /** The time that the disk has been away until `changedMs`. */
  awayMs: number;
  isAway: boolean;
  /** When `isAway` last changed, or the pool was opened. */
  changedMs: number;
  /** The disk counts as dead no sooner. */
  readonly graceUntilMs: number;
  wasDead: boolean;
}

export interface OutageTimesOptions {
  readonly index: Pick<IndexStore, 'get' | 'transact'>;
  readonly clock: Pick<Clock, 'now' | 'monotonicMs'>;
  /** Returns the setting `rebuild-after`, which is 0 if it is off. */
  readonly limitMs: () => number;
}

export class OutageTimes {
  readonly #options: OutageTimesOptions;
  readonly #outages = new Map<DiskNumber, Outage>();
  /** The row, apart from its times, as it was last read or written. */
  #saved = '';
  #savedMs: number;

  constructor(options: OutageTimesOptions) {
    this.#options = options;
    this.#savedMs = options.clock.monotonicMs();
  }

  /**
   * Continues the recorded outages of the disks that are still away, or were dead. A damaged row only restarts their
   * times.
   */
  async load(away: ReadonlySet<DiskNumber>): Promise<void> {
    const { index, clock, limitMs } = this.#options;
    const row = await jsonSetting(index, outageTimesKey(), rowSchema);
    if (row === undefined) return;
    const nowMs = clock.monotonicMs();
    const closedMs = 1000 * Math.max(0, clock.now().seconds - row.savedAt);
    for (const { disk, awayMs, isAway, wasDead } of row.disks) {
      if (!away.has(disk)) {
        if (wasDead) {
          this.#outages.set(disk, { awayMs: 0, isAway: false, changedMs: nowMs, graceUntilMs: nowMs, wasDead });
        }
        continue;
      }
      const graceMs = isAway && awayMs >= limitMs() ? 0 : Math.min(OUTAGE_GRACE_MS, limitMs());
      const sumMs = isAway ? awayMs + closedMs : awayMs;
      this.#outages.set(disk, {
        awayMs: sumMs,
        isAway: true,
        changedMs: nowMs,
        graceUntilMs: nowMs + graceMs,
        wasDead,
      });
    }
    this.#saved = 'of an earlier daemon';
  }

  /**
   * Notes the present state of the disks.
   * @param watched the disks whose outages count; the others are forgotten
   */
  update(watched: ReadonlySet<DiskNumber>, away: ReadonlySet<DiskNumber>): void {
    const nowMs = this.#options.clock.monotonicMs();
    for (const disk of away) {
      if (!this.#outages.has(disk)) {
        this.#outages.set(disk, { awayMs: 0, isAway: true, changedMs: nowMs, graceUntilMs: nowMs, wasDead: false });
      }
    }
    for (const [disk, outage] of this.#outages) {
      if (outage.isAway !== away.has(disk)) {
        outage.awayMs = this.#awayMs(outage);
        outage.isAway = away.has(disk);
        outage.changedMs = nowMs;
      }
      outage.wasDead ||= this.isDead(disk);
      const isOver = !outage.isAway && nowMs - outage.changedMs >= OUTAGE_FORGET_MS;
      if (isOver) outage.awayMs = 0;
      if ((isOver && !outage.wasDead) || !watched.has(disk)) this.#outages.delete(disk);
    }
  }

  /** The disks that were dead, and have worked for a while since. Their outages are kept until `forget` is called. */
  get recovered(): DiskNumber[] {
    const { clock, limitMs } = this.#options;
    const sinceMs = clock.monotonicMs() - Math.min(OUTAGE_FORGET_MS, limitMs());
    return [...this.#outages]
      .filter(([, { wasDead, isAway, changedMs }]) => wasDead && !isAway && changedMs <= sinceMs)
      .map(([disk]) => disk);
  }

  forget(disk: DiskNumber): void {
    this.#outages.delete(disk);
  }

  /**
   * Returns the time until a disk that is away counts as dead. It is infinite if the setting is off, or the disk is not
   * away.
   */
  leftMs(disk: DiskNumber): number {
    const { clock, limitMs } = this.#options;
    const outage = this.#outages.get(disk);
    if (outage?.isAway !== true || limitMs() === 0) return Infinity;
    return Math.max(0, limitMs() - this.#awayMs(outage), outage.graceUntilMs - clock.monotonicMs());
  }

  isDead(disk: DiskNumber): boolean {
    return this.leftMs(disk) === 0;
  }

  /** Whether the disk has counted as dead in its present outage, whatever the setting is now. */
  wasDead(disk: DiskNumber): boolean {
    return this.#outages.get(disk)?.wasDead === true;
  }

  /**
   * Writes the row if an outage has begun, ended or reached its limit. Otherwise it leaves an idle pool alone once
   * nothing waits.
   */
  async save(): Promise<void> {
    const { index, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    const disks = [...this.#outages].map(([disk, outage]) => {
      const { isAway, wasDead } = outage;
      return { disk, awayMs: Math.floor(this.#awayMs(outage)), isAway, wasDead };
    });
    const summary = disks
      .map(({ disk, isAway, wasDead }) => `${disk} ${isAway} ${wasDead} ${this.isDead(disk)}`)
      .join();
    const isWaiting = disks.some(({ disk }) => !this.isDead(disk) && this.leftMs(disk) < Infinity);
    if (summary === this.#saved && !(isWaiting && nowMs - this.#savedMs >= OUTAGE_SAVE_MS)) return;
    const row = encodeSetting(JSON.stringify({ savedAt: clock.now().seconds, disks }));
    await index.transact((tx) => (disks.length === 0 ? tx.delete(outageTimesKey()) : tx.put(outageTimesKey(), row)));
    this.#saved = summary;
    this.#savedMs = nowMs;
  }

  #awayMs({ awayMs, isAway, changedMs }: Outage): number {
    return isAway ? awayMs + this.#options.clock.monotonicMs() - changedMs : awayMs;
  }
}
