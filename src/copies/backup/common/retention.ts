/** Decides which points in time a `--keep` lets expire. The periods are those of the snapshot schedule. */
import { refuse } from '../../../base/errors.js';
import { parseCount } from '../../../base/values/number.js';
import {
  activePeriods,
  findExpiredSnapshots,
  NO_SCHEDULE,
  PERIODS,
  type Schedule,
} from '../../../pool/jobs/snapshot-schedule.js';
import { SCHEDULE_COUNT_MAX } from '../../../pool/limits.js';

/** The names of the counts that `--keep` accepts. */
export const KEEP_COUNTS = ['last', ...PERIODS] as const;

/**
 * A retention: for how many periods of each kind a point is kept. `last` is the number of newest points that stay. It
 * is absent unless it is used, as earlier releases refuse it.
 */
export type Keep = Schedule & { readonly last?: number | undefined };

export function formatKeep(keep: Keep): string {
  const used = KEEP_COUNTS.filter((name) => keep[name]);
  return used.map((name) => `${name}=${keep[name]}`).join();
}

function invalidKeep(text: string): never {
  refuse(
    'EINVAL',
    `"${text}" is not a valid value for --keep`,
    `Give counts such as hourly=24,daily=30, of up to ${SCHEDULE_COUNT_MAX} in all. ` +
      `The periods are ${PERIODS.join(', ')}, and last=N keeps the newest points.`,
  );
}

function countsIn(text: string): Map<keyof Keep, number> {
  const counts = new Map<keyof Keep, number>();
  const words = text
    .toLowerCase()
    .replace(/(?:(?<!\s)\s+)?[=:]\s*/g, '=')
    .split(/[\s,;]+/);
  for (const word of words.filter((each) => each !== '')) {
    const [, name, count = ''] = /^(\w+)=(.+)$/.exec(word) ?? [];
    const period = KEEP_COUNTS.find((each) => each === name && !counts.get(each)) ?? invalidKeep(text);
    counts.set(period, parseCount(count) ?? invalidKeep(text));
  }
  return counts.size > 0 ? counts : invalidKeep(text);
}

/**
 * Parses values such as "hourly=24,daily=30", also with spaces or colons. The result keeps what any of them keeps, and
 * has only the periods that they name. It is undefined for "all".
 * @throws OperatingError EINVAL
 */
export function parseCounts(texts: readonly string[]): Partial<Keep> | undefined {
  if (texts.some((text) => /^\s*(all|forever)\s*$/i.test(text))) return undefined;
  const counts: Partial<Record<keyof Keep, number>> = {};
  for (const text of texts) {
    for (const [period, count] of countsIn(text)) counts[period] = Math.max(count, counts[period] ?? 0);
  }
  return counts;
}

/** Works like `parseCounts`, for a whole retention. @throws OperatingError EINVAL */
export function parseKeep(given: string | readonly string[]): Keep | undefined {
  const texts = [given].flat();
  const counts = parseCounts(texts);
  if (counts === undefined) return undefined;
  const { last = 0, ...periods } = { ...NO_SCHEDULE, ...counts };
  const total = PERIODS.reduce((sum, period) => sum + periods[period], last);
  if (total === 0 || total > SCHEDULE_COUNT_MAX) invalidKeep(texts.join());
  return last === 0 ? periods : { ...periods, last };
}

/**
 * Returns the points that are neither among the newest nor the first of a period that is kept. Later points of a
 * period therefore displace nothing but each other, however many there are.
 * @param points in the order in which they were made
 */
export function expiredPoints<T>(keep: Keep | undefined, points: readonly T[], secondsOf: (point: T) => number): T[] {
  const dated = points.map((point) => ({
    point,
    created: { seconds: secondsOf(point), nanoseconds: 0 },
    scheduled: true,
    heldUntilSeconds: 0,
  }));
  const newest = new Set(dated.slice(-(keep?.last || 1)));
  const keepsOnlyNewest = keep?.last && activePeriods(keep).length === 0;
  const old = keepsOnlyNewest ? dated : findExpiredSnapshots(keep ?? NO_SCHEDULE, dated, 0);
  return old.filter((each) => !newest.has(each)).map((each) => each.point);
}
