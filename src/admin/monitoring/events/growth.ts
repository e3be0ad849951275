/**
 * Predicts from the growth of its use when a pool or the destination of a backup will be full.
 *
 * The history has the highest use of each day. Only a rise of the peak of the past month counts as growth, so a use
 * that goes up and down does not. The peak must have risen in each of three spans in a row, and the least of the three
 * rises is the rate, so a single large copy does not count either.
 */
import type { Filling } from '../../../copies/backup/common/backup-report.js';
import {
  GROWTH_FIRST_DAYS,
  GROWTH_PEAK_DAYS,
  GROWTH_SCALES,
  GROWTH_SPANS,
  GROWTH_STEP_SHARE,
  GROWTH_WARNED_FACTOR,
} from './limits.js';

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
