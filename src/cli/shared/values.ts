/** The present time, and the forms in which commands print values. */
import { systemClock } from '../../base/async/clock.js';
import { DAY_SECONDS } from '../../base/limits.js';
import { formatMoment } from '../../base/values/moment.js';
import { formatBytes, formatDuration } from '../../base/values/readable.js';
import { toMs } from '../../engine/namespace/api/locks.js';

export const nowSeconds = (): number => systemClock.now().seconds;
export const nowMs = (): number => toMs(systemClock.now());

export const formatTime = (seconds: number): string => formatMoment(seconds * 1000);
/** Formats the day in UTC. */
export const formatDay = (seconds: number | null): string =>
  seconds === null ? '-' : new Date(seconds * 1000).toISOString().slice(0, 10);
export const formatSize = (bytes: number | null): string => (bytes === null ? '-' : formatBytes(bytes));
export const formatNames = (names: readonly string[]): string => (names.length === 0 ? '-' : names.join(', '));
/** Formats a disk's fill level as a percentage. */
export const formatLevel = (level: number | null): string => (level === null ? '-' : `${(level * 100).toFixed(1)} %`);
export const formatLockEnd = (until: string | null): string =>
  until === null ? 'without an end' : `until ${formatMoment(Date.parse(until))}`;

/** 90 seconds ago → "1 min ago". A time more than a week ago is shown as a date. */
export function formatSince(seconds: number): string {
  const ago = nowSeconds() - seconds;
  if (ago > 7 * DAY_SECONDS) return `on ${formatDay(seconds)}`;
  if (ago < 2) return 'just now';
  const rounded = ago < 60 ? ago : ago - (ago % 60);
  const duration = formatDuration(rounded).replace(/ 0 (s|min|h)$/, '');
  return `${duration} ago`;
}

/** The sentence for an empty list. */
export const noneYet = (things: string, noun: string): string =>
  `There are no ${things}. Create one with "ostraka ${noun} create".`;

/** Keeps the parts whose condition holds, as in `present(count > 0 && text)`. */
export const present = (...parts: readonly (string | false | undefined)[]): string[] =>
  parts.filter((part) => typeof part === 'string');
