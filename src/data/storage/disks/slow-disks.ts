/**
 * Keeps a slow disk from slowing down reads. A read waits for a disk a few times as long as reads usually take. Then it
 * is hedged: `StripeIo.fetch` reconstructs the slow disk's shard from the others. A disk that is late repeatedly
 * becomes suspect. Reads then skip it, new shards go elsewhere if possible, and it is probed periodically until it
 * answers in time again.
 *
 * A hedged read costs k reads instead of one, which would add to the load when all disks are busy. Therefore only a
 * fraction of all reads may be hedged (HEDGE_SHARE), and at most m disks are suspect at a time. pool.ts owns the
 * instance; reader.ts and writer.ts use it.
 *
 *   normal ──late LATE_READS_MAX or LATE_WRITES_MAX times──▶ suspect ──PROBES_GOOD probes in time──▶ normal
 */
import type { Cancel, Clock } from '../../../base/async/clock.js';
import { crashOnBug } from '../../../base/errors.js';
import type { DiskNumber } from '../../../base/data/ids.js';
import { TRIAL_MS } from '../../../base/limits.js';
import type { Hedging } from '../../disk/device/stripe.js';
import { UsualDuration } from '../../../base/async/usual-duration.js';

/** The shortest wait before a read is hedged. It is longer than a disk seek, and too short for a user to notice. */
export const READ_HEDGE_MS_MIN = 30;
/**
 * A read that has waited this long is hedged even if too many others were. Its disk may hang, and would be waited for
 * until it is offline.
 */
export const READ_HEDGE_ALWAYS_MS = 2_000;
/** The interval at which a suspect disk is probed. */
const SLOW_PROBE_INTERVAL_MS = 2_000;
/** The fraction of all reads that may be hedged. Bursts of up to HEDGES_IN_ROW_MAX are allowed. */
const HEDGE_SHARE = 0.1;
const HEDGES_IN_ROW_MAX = 16;
const LATE_READS_MAX = 4;
/** Writes are fewer and larger, and each was waited for longer. */
const LATE_WRITES_MAX = 2;
/**
 * Each timely read cancels this much of a late one, so a disk that is late once in ten reads does not become suspect.
 */
const IN_TIME_WEIGHT = 0.1;
const PROBES_GOOD = 3;

/** Tests a disk with a small read or write. Rejects if that fails. */
export type DiskProbe = () => Promise<void>;

interface Suspect {
  /** What to read, where reads would have gone to lately. */
  probe: DiskProbe | undefined;
  /** Where writes were late: a disk that does not write may read well. */
  readonly writeProbe: DiskProbe | undefined;
  good: number;
  cancel: Cancel;
}

export interface SlowDiskOptions {
  readonly clock: Clock;
  readonly m: number;
  /** Called with the time limit that a disk exceeded when it becomes suspect, and with 0 when it has recovered. */
  readonly report: (disk: DiskNumber, ms: number) => void;
}

/** One read in flight. */
export interface TimedFetch {
  /** The hedge timer to pass to `StripeIo.fetch`. */
  readonly hedging: Hedging;
  /** True once the hedge delay has passed and the read has tried to bypass a disk. */
  readonly hedged: boolean;
  /**
   * Reports that the read succeeded.
   * @param asked the disks that the read waited for at first
   * @param late those that did not answer in time, each with a probe
   */
  ended(asked: readonly DiskNumber[], late: ReadonlyMap<DiskNumber, DiskProbe>): void;
}

export class SlowDisks {
  readonly #options: SlowDiskOptions;
  readonly #usual = new UsualDuration(READ_HEDGE_MS_MIN);
  #hedges = HEDGES_IN_ROW_MAX;
  readonly #late = new Map<DiskNumber, number>();
  readonly #lateWrites = new Map<DiskNumber, number>();
  readonly #suspects = new Map<DiskNumber, Suspect>();

  constructor(options: SlowDiskOptions) {
    this.#options = options;
  }

  /** Returns whether the disk is suspect. */
  isSlow(disk: DiskNumber): boolean {
    return this.#suspects.has(disk);
  }

  get any(): boolean {
    return this.#suspects.size > 0;
  }

  /** How long a read waits for one disk before it is hedged. */
  get hedgeDelayMs(): number {
    return this.#usual.timeoutMs;
  }

  /**
   * Starts timing a read.
   * @param excused called when the read is late; returns true if our own prefetch is the cause, so that the read is not
   * hedged yet
   */
  begin(excused: (waitedMs: number) => boolean): TimedFetch {
    const { clock } = this.#options;
    const startedMs = clock.monotonicMs();
    let overdueMs = 0;
    const timed = {
      hedged: false,
      hedging: (hedge: () => void): (() => void) => {
        let cancel: Cancel = () => undefined;
        const wait = (): void => {
          cancel = clock.after(this.hedgeDelayMs, () => {
            const waitedMs = clock.monotonicMs() - startedMs;
            const mayHedge = timed.hedged || this.#hedges >= 1 || waitedMs >= READ_HEDGE_ALWAYS_MS;
            if (mayHedge && !excused(waitedMs)) {
              if (!timed.hedged && this.#hedges >= 1) this.#hedges--;
              else if (!timed.hedged) overdueMs = waitedMs;
              timed.hedged = true;
              hedge();
            }
            wait();
          });
        };
        wait();
        return () => {
          cancel();
        };
      },
      ended: (asked: readonly DiskNumber[], late: ReadonlyMap<DiskNumber, DiskProbe>): void => {
        this.#noteReadEnd(clock.monotonicMs() - startedMs, Math.max(overdueMs, this.hedgeDelayMs), asked, late);
      },
    };
    return timed;
  }

  #noteReadEnd(
    ms: number,
    hedgedAfterMs: number,
    asked: readonly DiskNumber[],
    late: ReadonlyMap<DiskNumber, DiskProbe>,
  ): void {
    this.#hedges = Math.min(HEDGES_IN_ROW_MAX, this.#hedges + HEDGE_SHARE);
    // If the others took as long again, it was not worth it: all are busy, and this is how long reads take now.
    const worth = late.size > 0 && ms < 2 * hedgedAfterMs;
    if (!worth) this.#usual.note(ms);
    for (const disk of asked) {
      if (worth && late.has(disk)) continue;
      const before = this.#late.get(disk);
      if (before !== undefined && before > IN_TIME_WEIGHT) this.#late.set(disk, before - IN_TIME_WEIGHT);
      else if (before !== undefined) this.#late.delete(disk);
    }
    if (!worth) return;
    for (const [disk, probe] of late) {
      const count = (this.#late.get(disk) ?? 0) + 1;
      this.#late.set(disk, count);
      if (count >= LATE_READS_MAX) this.#suspect(disk, probe);
    }
  }

  /**
   * Notes that a write bypassed the disk after `ms`.
   * @param probe makes a small write
   */
  lateWrite(disk: DiskNumber, ms: number, probe: DiskProbe): void {
    const count = (this.#lateWrites.get(disk) ?? 0) + 1;
    this.#lateWrites.set(disk, count);
    if (count >= LATE_WRITES_MAX) this.#suspect(disk, undefined, { ms, probe });
  }

  /** Notes that writes to these disks finished in time. */
  wrote(disks: readonly DiskNumber[]): void {
    if (this.#lateWrites.size === 0) return;
    for (const disk of disks) {
      const left = (this.#lateWrites.get(disk) ?? 0) - IN_TIME_WEIGHT;
      if (left > 0) this.#lateWrites.set(disk, left);
      else this.#lateWrites.delete(disk);
    }
  }

  #suspect(
    disk: DiskNumber,
    probe: DiskProbe | undefined,
    write?: { readonly ms: number; readonly probe: DiskProbe },
  ): void {
    if (this.#suspects.has(disk)) return;
    // So many are not slow: it is the load, or the machine.
    if (this.#suspects.size >= Math.max(1, this.#options.m)) return;
    const suspect: Suspect = { probe, writeProbe: write?.probe, good: 0, cancel: () => undefined };
    this.#suspects.set(disk, suspect);
    this.#options.report(disk, write?.ms ?? this.hedgeDelayMs);
    this.#arm(disk, suspect);
  }

  #arm(disk: DiskNumber, suspect: Suspect): void {
    suspect.cancel = this.#options.clock.after(SLOW_PROBE_INTERVAL_MS, () => {
      void this.#ask(disk, suspect);
    });
  }

  /** Never rejects. */
  async #ask(disk: DiskNumber, suspect: Suspect): Promise<void> {
    const { clock } = this.#options;
    const startedMs = clock.monotonicMs();
    try {
      await suspect.probe?.();
      let inTime = clock.monotonicMs() - startedMs <= this.hedgeDelayMs;
      await suspect.writeProbe?.();
      inTime &&= clock.monotonicMs() - startedMs <= TRIAL_MS;
      suspect.good = inTime ? suspect.good + 1 : 0;
    } catch (thrown) {
      crashOnBug(thrown);
      suspect.good = 0;
    }
    if (this.#suspects.get(disk) !== suspect) return;
    if (suspect.good >= PROBES_GOOD) this.forget(disk);
    else this.#arm(disk, suspect);
  }

  /** Notes that a read skipped a suspect disk. The probe reads from the record that was skipped. */
  leftOut(disk: DiskNumber, probe: DiskProbe): void {
    const suspect = this.#suspects.get(disk);
    if (suspect) suspect.probe = probe;
  }

  /** Clears a disk's history, because it answers in time again or has gone offline. */
  forget(disk: DiskNumber): void {
    this.#late.delete(disk);
    this.#lateWrites.delete(disk);
    const suspect = this.#suspects.get(disk);
    if (!suspect) return;
    suspect.cancel();
    this.#suspects.delete(disk);
    this.#options.report(disk, 0);
  }

  /** Stops all probes. */
  close(): void {
    for (const { cancel } of this.#suspects.values()) cancel();
    this.#suspects.clear();
  }
}
