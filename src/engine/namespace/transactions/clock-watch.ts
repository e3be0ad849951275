/**
 * Decides whether to believe the time of day. After a leap ahead every object would look old and every lock ended
 * (I12). The watch compares the clock with the monotonic time, and after a start with the day that the index has
 * recorded.
 */
import * as v from 'valibot';
import type { Clock, Time } from '../../../base/async/clock.js';
import { OperatingError } from '../../../base/errors.js';
import { DAY_MS } from '../../../base/limits.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { clockKey, encodeSetting, jsonSetting } from '../../../metadata/index/schema/pool-rows.js';
import { toMs, type TrustedMs } from '../api/locks.js';

/** A machine that was suspended or switched off sees a leap too, but rarely one of a month. */
const LEAP_DAYS_MIN = 30;
/** The operator has this long to see the warning. A clock that then still shows the new time is believed. */
export const DOUBT_MS = DAY_MS;
/**
 * A leap of this size may be a wrong year. Only the operator can accept it, or a leap back, which no pause explains.
 */
const WRONG_YEAR_DAYS_MIN = 180;

/** The days that a slow clock has shown, and the day on which it was right again. Days count from 1970. */
const misdatedSchema = v.object({ first: v.number(), last: v.number(), corrected: v.optional(v.number()) });
const recordSchema = v.object({ day: v.number(), misdated: v.optional(misdatedSchema) });

const isGrave = (aheadMs: number): boolean =>
  aheadMs >= WRONG_YEAR_DAYS_MIN * DAY_MS || aheadMs <= -LEAP_DAYS_MIN * DAY_MS;
const dayOf = (ms: number): number => Math.floor(ms / DAY_MS);

export class ClockWatch {
  /** The believed time of day less the monotonic time. */
  #offsetMs: number | undefined;
  /** The monotonic time at which the leap was noticed. */
  #leapMs: number | undefined;
  #misdated: v.InferOutput<typeof misdatedSchema> | undefined;

  constructor(
    private readonly clock: Pick<Clock, 'now' | 'monotonicMs'>,
    private readonly index: Pick<IndexStore, 'get' | 'transact'>,
  ) {}

  async load(): Promise<void> {
    const record = await jsonSetting(this.index, clockKey(), recordSchema);
    this.#offsetMs = record && record.day * DAY_MS - this.clock.monotonicMs();
    this.#misdated = record?.misdated;
    this.#read();
  }

  /** Doubts a clock that is earlier than a time that the pool has seen. It serves a pool that has no record yet. */
  async notBefore(seconds: number): Promise<void> {
    if (seconds > this.clock.now().seconds && (await this.index.get(clockKey())) === undefined) {
      this.#offsetMs = 1000 * seconds - this.clock.monotonicMs();
    }
  }

  /** Stores in the index the day that the pool believes. It writes at most once a day, so that idle disks can sleep. */
  async save(): Promise<void> {
    const value = encodeSetting(JSON.stringify({ day: dayOf(this.#read().believedMs), misdated: this.#misdated }));
    if ((await this.index.get(clockKey()))?.equals(value) !== true) {
      await this.index.transact((tx) => tx.put(clockKey(), value));
    }
  }

  /** Believes the clock from now on. */
  trust(): Promise<void> {
    const { shownMs, believedMs } = this.#read();
    // The clock was not slow after all.
    if (shownMs < believedMs) this.#misdated = undefined;
    this.#offsetMs = undefined;
    return this.save();
  }

  /** Returns why the time of day is in doubt, if it is. @param onlyGrave ignores a doubt that ends by itself */
  doubt(onlyGrave = false): OperatingError | undefined {
    const { shownMs, believedMs } = this.#read();
    const lasts = isGrave(shownMs - believedMs);
    if (shownMs === believedMs || (onlyGrave && !lasts)) return undefined;
    const days = Math.abs(shownMs - believedMs) / DAY_MS;
    const leap = `the clock has leapt ${Math.round(days)} days ${shownMs > believedMs ? 'ahead' : 'back'}`;
    return new OperatingError(
      'EAGAIN',
      `${leap}, so ${lasts ? 'nothing expires, and no lock begins or ends by it' : 'expiry pauses for a day'}`,
      {
        hint: 'Correct the clock. If it is right, run "ostraka tasks" with --trust-clock.',
      },
    );
  }

  /** A lock whose end is counted from a wrong year would end at once, or never. @throws OperatingError EAGAIN */
  checkForNewLock(): void {
    const doubt = this.doubt(true);
    if (doubt !== undefined) throw doubt;
  }

  /** The earliest that the true time can be. Locks and holds end by it. */
  get trustedMs(): TrustedMs {
    const { shownMs, believedMs } = this.#read();
    return Math.min(shownMs, believedMs) as TrustedMs;
  }

  /**
   * Returns the time from which a period counts. What a slow clock has dated must not look old once that clock is
   * corrected.
   */
  readonly startMs = (datedMs: number): number => {
    const { first = Infinity, last = 0, corrected } = this.#misdated ?? {};
    const day = dayOf(datedMs);
    if (day < first || day > last + 1) return datedMs;
    return Math.max(datedMs, ((corrected ?? dayOf(this.#read().believedMs)) + 1) * DAY_MS);
  };

  /** Returns the time from which a retention counts that begins now. */
  retentionStartMs(now: Time): number {
    const { shownMs, believedMs } = this.#read();
    return believedMs > shownMs ? believedMs + DAY_MS : toMs(now);
  }

  #read(): { shownMs: number; believedMs: number } {
    const elapsedMs = this.clock.monotonicMs();
    const shownMs = toMs(this.clock.now());
    const believedMs = this.#offsetMs === undefined ? shownMs : Math.floor(this.#offsetMs + elapsedMs);
    const day = dayOf(shownMs);
    const days = Math.abs(shownMs - believedMs) / DAY_MS;
    let isDoubted = isGrave(shownMs - believedMs);
    if (!isDoubted && days >= LEAP_DAYS_MIN) {
      this.#leapMs ??= elapsedMs;
      isDoubted = elapsedMs - this.#leapMs < DOUBT_MS;
    }
    if (isDoubted) {
      const { first = day, last = day } = this.#misdated ?? {};
      if (shownMs < believedMs) this.#misdated = { first: Math.min(first, day), last: Math.max(last, day) };
      return { shownMs, believedMs };
    }
    this.#offsetMs = shownMs - elapsedMs;
    this.#leapMs = undefined;
    if (this.#misdated !== undefined) this.#misdated.corrected ??= day;
    return { shownMs, believedMs: shownMs };
  }
}
