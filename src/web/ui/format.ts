/** Numbers, times and errors as the console words them. Sizes and durations read as on the command line. */
import { plainMessage } from '../../frontend/console/api/remedies.js';
import { browserNowMs } from './clock.js';

export { plural } from '../../base/plural.js';
export { formatBytes, formatDuration } from '../../base/values/readable.js';

const counts = new Intl.NumberFormat('en');
const times = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'short' });

/** 12345 → "12,345". */
export function formatCount(count: number): string {
  return counts.format(count);
}

/** Formats seconds since 1970 in the browser's locale and time zone. */
export function formatLocalTime(seconds: number): string {
  const date = new Date(seconds * 1000);
  return Number.isNaN(date.getTime()) ? 'unknown' : times.format(date);
}

/** Formats seconds since 1970 as in "5 min ago". After a week it gives the date. */
export function formatAgo(seconds: number): string {
  const minutes = Math.floor((browserNowMs() / 1000 - seconds) / 60);
  if (minutes < -1 || minutes >= 7 * 24 * 60) return formatLocalTime(seconds);
  if (minutes < 1) return 'just now';
  if (minutes < 60) return `${minutes} min ago`;
  return minutes < 24 * 60 ? `${Math.floor(minutes / 60)} h ago` : `${Math.floor(minutes / (24 * 60))} d ago`;
}

/** Gives a message a capital letter and a full stop. */
export function punctuated(text: string): string {
  const capitalised = text.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase());
  return /[.!?]$/.test(capitalised) ? capitalised : `${capitalised}.`;
}

/** Returns an error's message, followed by its hint if it has one. `MessageText` or a toast must show it. */
export function errorMessage(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const hint =
    'hint' in error && typeof error.hint === 'string' && error.hint !== '' ? ` ${punctuated(error.hint)}` : '';
  return punctuated(error.message) + hint;
}

/** Returns a message of the daemon for a place without links. */
export const sentence = (text: string): string => plainMessage(punctuated(text));

/** Returns an error for a place without links. */
export const errorText = (error: unknown): string => plainMessage(errorMessage(error));
