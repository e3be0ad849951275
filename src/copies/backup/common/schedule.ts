/** Decides when a backup is due. */
import { DAY_SECONDS } from '../../../base/limits.js';
import { fromLocalMs, toLocalMs } from '../../../base/values/local-time.js';
import type { Backup } from './definitions.js';
import { INCOMPLETE } from './results.js';

const DAY_MS = DAY_SECONDS * 1000;

/**
 * Numbers the days, each of which begins at a local time. If the clocks skip that time, it moves forward by the gap. If
 * they repeat it, the first counts.
 */
function localDay(seconds: number, timeOfDay: string): number {
  const [hours = 0, minutes = 0] = timeOfDay.split(':').map(Number);
  const ms = seconds * 1000;
  const day = Math.floor(toLocalMs(ms) / DAY_MS);
  const startMs = fromLocalMs(day * DAY_MS + (hours * 60 + minutes) * 60_000);
  return ms < startMs ? day - 1 : day;
}

/**
 * Whether the schedule should start a run now. A run is due once in each interval. The intervals are counted from 1970,
 * so an hourly backup runs at the full hour.
 */
export function isBackupDue(backup: Partial<Backup>, nowSeconds: number): boolean {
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
