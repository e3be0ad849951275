/** Decides which points in time a `--keep` lets expire. The periods are those of the snapshot schedule. */
import { refuse } from '../../base/errors.js';
import { parseCount } from '../../base/values/number.js';
import {
  activePeriods,
  expired,
  formatSchedule,
  NO_SCHEDULE,
  PERIODS,
  type Schedule,
} from '../../pool/jobs/snapshot-schedule.js';
import { SCHEDULE_COUNT_MAX } from '../../pool/limits.js';

export const formatKeep = (keep: Schedule): string => formatSchedule(keep).replaceAll(' ', ',');

function invalidKeep(text: string): never {
  refuse(
    'EINVAL',
    `"${text}" is not a valid value for --keep`,
    `Give counts such as hourly=24,daily=30, of up to ${SCHEDULE_COUNT_MAX} in all. ` +
      `The periods are ${PERIODS.join(', ')}.`,
  );
}

function countsIn(text: string): Map<keyof Schedule, number> {
  const counts = new Map<keyof Schedule, number>();
  const words = text
    .toLowerCase()
    .replace(/\s*[=:]\s*/g, '=')
    .split(/[\s,;]+/);
  for (const word of words.filter((each) => each !== '')) {
    const [, name, count = ''] = /^(\w+)=(.+)$/.exec(word) ?? [];
    const period = PERIODS.find((each) => each === name && !counts.get(each)) ?? invalidKeep(text);
    counts.set(period, parseCount(count) ?? invalidKeep(text));
  }
  return counts.size > 0 ? counts : invalidKeep(text);
}

/**
 * Parses values such as "hourly=24,daily=30", also with spaces or colons. The result keeps what any of them keeps, and
 * has only the periods that they name. It is undefined for "all".
 * @throws OperatingError EINVAL
 */
export function parseCounts(texts: readonly string[]): Partial<Schedule> | undefined {
  if (texts.some((text) => /^\s*(all|forever)\s*$/i.test(text))) return undefined;
  const counts: Partial<Record<keyof Schedule, number>> = {};
  for (const text of texts) {
    for (const [period, count] of countsIn(text)) counts[period] = Math.max(count, counts[period] ?? 0);
  }
  return counts;
}

/** Works like `parseCounts`, for a whole retention. @throws OperatingError EINVAL */
export function parseKeep(given: string | readonly string[]): Schedule | undefined {
  const texts = [given].flat();
  const counts = parseCounts(texts);
  if (counts === undefined) return undefined;
  const keep = { ...NO_SCHEDULE, ...counts };
  const total = PERIODS.reduce((sum, period) => sum + keep[period], 0);
  return activePeriods(keep).length > 0 && total <= SCHEDULE_COUNT_MAX ? keep : invalidKeep(texts.join());
}

/**
 * Returns the points that are neither the newest nor the first of a period that is kept. Later points of a period
 * therefore displace nothing but each other, however many there are.
 * @param points in the order in which they were made
 */
export function expiredPoints<T>(
  keep: Schedule | undefined,
  points: readonly T[],
  secondsOf: (point: T) => number,
): T[] {
  const dated = points.map((point) => ({
    point,
    created: { seconds: secondsOf(point), nanoseconds: 0 },
    scheduled: true,
    heldUntilSeconds: 0,
  }));
  const newest = dated.at(-1);
  const old = expired(keep ?? NO_SCHEDULE, dated, 0);
  return old.filter((each) => each !== newest).map((each) => each.point);
}
