/**
 * Converts between UTC and the local time that date(1) shows. It asks libc, because Node's `Date` takes the zone from
 * the name of the link /etc/localtime, which is wrong under a bind mount, and knows no summer time for TZ=:/FILE.
 *
 * A local time is given as the milliseconds since 1970 at which a clock in UTC shows the same.
 */
import { DAY_SECONDS } from '../limits.js';
import { nativeIo } from '../native/native-io.js';

const DAY_MS = DAY_SECONDS * 1000;
/** Two zones count as the same if they agree on these days from now, which cover the seasons. */
const SAMPLE_DAYS = [0, 91, 182, 273];

function offsetMsAt(ms: number): number {
  return 1000 * nativeIo().utcOffset(Math.floor(ms / 1000));
}

/** Converts a UTC time to local time, both in milliseconds. */
export function toLocalMs(ms: number): number {
  return ms + offsetMsAt(ms);
}

/**
 * Converts a local time to UTC, both in milliseconds. A time that the clocks skip moves forward by the gap. Of one that
 * they repeat, the first counts.
 */
export function fromLocalMs(localMs: number): number {
  const byEarlierOffset = localMs - offsetMsAt(localMs - DAY_MS);
  if (toLocalMs(byEarlierOffset) === localMs) return byEarlierOffset;
  const byLaterOffset = localMs - offsetMsAt(localMs + DAY_MS);
  return toLocalMs(byLaterOffset) === localMs ? byLaterOffset : byEarlierOffset;
}

/** Formats an offset from UTC as in "+02:00". */
export function formatOffset(offsetMs: number): string {
  const hoursAndMinutes = new Date(Math.abs(offsetMs)).toISOString().slice(11, 16);
  return `${offsetMs < 0 ? '-' : '+'}${hoursAndMinutes}`;
}

/** Returns a name such as "Europe/Berlin". libc has none, so it is "UTC+02:00" unless Node has found the same zone. */
export function localZoneName(nowMs: number): string {
  const { timeZone } = new Intl.DateTimeFormat().resolvedOptions() as { timeZone?: string };
  const samples = SAMPLE_DAYS.map((days) => nowMs + days * DAY_MS);
  const isSame = samples.every((ms) => offsetMsAt(ms) === -60_000 * new Date(ms).getTimezoneOffset());
  if (isSame && timeZone !== undefined && timeZone !== 'Etc/Unknown') return timeZone;
  return `UTC${formatOffset(offsetMsAt(nowMs))}`;
}
