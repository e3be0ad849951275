/** Decides when a backup is due. */
import { DAY_SECONDS } from '../../base/limits.js';
import type { Backup } from './definitions.js';
import { INCOMPLETE } from './results.js';

export const timeZone = (): string => new Intl.DateTimeFormat().resolvedOptions().timeZone;

/**
 * Numbers the days, each of which begins at a local time. If the clocks skip that time, `Date` moves it forward by the
 * gap. If they repeat it, `Date` takes the first.
 */
function localDay(seconds: number, timeOfDay: string): number {
  const [hours = 0, minutes = 0] = timeOfDay.split(':').map(Number);
  const moment = new Date(seconds * 1000);
  const date = [moment.getFullYear(), moment.getMonth(), moment.getDate()] as const;
  const day = Date.UTC(...date) / 1000 / DAY_SECONDS;
  return moment < new Date(...date, hours, minutes) ? day - 1 : day;
}

/**
 * A run is due once in each interval. The intervals are counted from 1970, so an hourly backup runs at the full hour.
 */
export function isDue(backup: Partial<Backup>, nowSeconds: number): boolean {
  const { everySeconds, timeOfDay, lastGood, lastFailure, damage } = backup;
  const lastRunSeconds = backup.lastRunSeconds ?? lastGood?.at;
  if (everySeconds === undefined) return false;
  const intervalAt = (seconds: number): number => {
    const counted = timeOfDay === undefined ? seconds : localDay(seconds, timeOfDay) * DAY_SECONDS;
    return Math.floor(counted / everySeconds);
  };
  // A retry would not find the files that the pool cannot read.
  const needsRetry = lastFailure === undefined ? damage?.newest === true : lastFailure.code !== INCOMPLETE;
  return lastRunSeconds === undefined || needsRetry || intervalAt(nowSeconds) !== intervalAt(lastRunSeconds);
}
