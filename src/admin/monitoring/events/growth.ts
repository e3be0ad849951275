/**
 * Predicts from the growth of its use when a pool or the destination of a backup will be full.
 *
 * The history has the highest use of each day. Only a rise of the peak of the past month counts as growth, so a use
 * that goes up and down does not. The peak must have risen in each of three spans in a row, and the least of the three
 * rises is the rate, so a single large copy does not count either.
 */
import type { Filling } from '../../../copies/backup/common/backup-report.js';
import { GROWTH_WARNED_FACTOR } from './limits.js';

/**
 * Growth is measured over days, weeks and months, because it may come in bursts. The longer it has lasted, the further
 * ahead it is trusted.
 */
const GROWTH_SCALES = [
  { spanDays: 1, warnedDays: 7 },
  { spanDays: 7, warnedDays: 30 },
  { spanDays: 31, warnedDays: 60 },
] as const;
/** The number of consecutive spans over which growth is measured. One large copy may touch two of them. */
const GROWTH_SPANS = 3;
/** Growth is the rise of the peak of this many days, so that a monthly clean-up is no part of it. */
const GROWTH_PEAK_DAYS = 31;
/** A new pool or backup gets this long for its first copy. */
const GROWTH_FIRST_DAYS = 14;
/** A change below this share of the free space is not recorded. The slowest growth that matters is 1.7 % a day. */
const GROWTH_STEP_SHARE = 0.002;

/**
 * The bytes in use by day, oldest first. Days count from 1970, and one without an entry has the use of the entry before
 * it.
 */
export type UseHistory = { day: number; bytes: number }[];

/** The used and the free space of a pool or a destination at one time. */
export interface Measurement {
  /** Only its changes matter, so it may be negative. */
  readonly usedBytes: number;
  readonly freeBytes: number;
}

const HISTORY_DAYS = GROWTH_PEAK_DAYS + GROWTH_SPANS * Math.max(...GROWTH_SCALES.map(({ spanDays }) => spanDays));

/** Returns the entries that give the use of the days from `first` to `last`. */
function entriesOf(history: UseHistory, first: number, last: number): UseHistory {
  const past = history.filter(({ day }) => day <= last);
  const start = past.findLastIndex(({ day }) => day <= first);
  return past.slice(Math.max(0, start));
}

/** Returns the history with this measurement. It stays the same while the use hardly changes, and so costs no write. */
export function withMeasurement(history: UseHistory, today: number, { usedBytes, freeBytes }: Measurement): UseHistory {
  // The entries after today are those of a clock that was wrong.
  const past = history.filter(({ day }) => day <= today);
  const last = past.at(-1);
  const riseBytes = usedBytes - (last?.bytes ?? -Infinity);
  const changeBytes = last?.day === today ? riseBytes : Math.abs(riseBytes);
  if (changeBytes <= GROWTH_STEP_SHARE * freeBytes) return past;
  return [...entriesOf(past, today - HISTORY_DAYS, today - 1), { day: today, bytes: usedBytes }];
}

/** Returns the highest use of so many days up to this one, or undefined if the history begins later. */
export function peakBytes(history: UseHistory, day: number, days: number): number | undefined {
  const entries = entriesOf(history, day - days + 1, day);
  return entries.length === 0 ? undefined : Math.max(...entries.map(({ bytes }) => bytes));
}

/** Returns the growth for each day. The spans end with yesterday, because today's peak is not known yet. */
function steadyGrowthBytes(history: UseHistory, today: number, spanDays: number): number {
  const rises: number[] = [];
  for (let span = 0; span < GROWTH_SPANS; span++) {
    const lastDay = today - 1 - span * spanDays;
    const before = peakBytes(history, lastDay - spanDays, GROWTH_PEAK_DAYS);
    const after = peakBytes(history, lastDay, GROWTH_PEAK_DAYS);
    if (before === undefined || after === undefined) return 0;
    rises.push(after - before);
  }
  return Math.min(...rises) / spanDays;
}

/**
 * Returns the earliest forecast that is near enough for a warning.
 * @param isWarned a warning that was given lasts until the danger is clearly further away
 */
export function forecast(
  history: UseHistory,
  today: number,
  freeBytes: number,
  isWarned: boolean,
): Filling | undefined {
  if (today - (history[0]?.day ?? today) < GROWTH_FIRST_DAYS) return undefined;
  // A shorter span warns only of an earlier date.
  for (const { spanDays, warnedDays } of GROWTH_SCALES) {
    const growthBytes = steadyGrowthBytes(history, today, spanDays);
    const daysMax = isWarned ? GROWTH_WARNED_FACTOR * warnedDays : warnedDays;
    if (growthBytes <= 0 || freeBytes > growthBytes * daysMax) continue;
    return { growth_bytes_per_day: Math.ceil(growthBytes), days_left: Math.floor(freeBytes / growthBytes) };
  }
  return undefined;
}
