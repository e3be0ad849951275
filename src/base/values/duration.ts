/** Durations, as people read and type them. */
import { DAY_MS } from '../limits.js';
import { ambiguous, NUMBER, plainText, readNumber } from './number.js';

export { formatDuration } from './readable.js';

/**
 * The units from the largest to the smallest, each with its usual name first. `plainText` turns the micro sign into the
 * Greek letter.
 */
const UNITS: readonly { readonly ms: number; readonly names: readonly string[] }[] = [
  { ms: 365 * DAY_MS, names: ['y', 'yr', 'year', 'years'] },
  { ms: 30 * DAY_MS, names: ['mo', 'month', 'months'] },
  { ms: 7 * DAY_MS, names: ['w', 'wk', 'week', 'weeks'] },
  { ms: DAY_MS, names: ['d', 'day', 'days'] },
  { ms: 3_600_000, names: ['h', 'hr', 'hrs', 'hour', 'hours'] },
  { ms: 60_000, names: ['min', 'm', 'mins', 'minute', 'minutes'] },
  { ms: 1000, names: ['s', 'sec', 'secs', 'second', 'seconds'] },
  { ms: 1, names: ['ms', 'msec', 'millisecond', 'milliseconds'] },
  { ms: 0.001, names: ['us', 'μs', 'usec'] },
];

/**
 * Parses a duration such as 500ms, 30m, 1w, 1h30m or "1 min 15 s" into milliseconds. A number without a unit counts
 * seconds.
 */
export function parseDuration(text: string): number | undefined {
  const plain = plainText(text);
  const [, first, second] = /^(\d+):([0-5]\d)$/.exec(plain) ?? [];
  if (first !== undefined && second !== undefined) {
    throw ambiguous(text, 'it names no units', `${first}h${second}min`, `${first}min${second}s`);
  }
  const terms = [...plain.matchAll(new RegExp(`(${NUMBER}) ?([a-zA-Zμ]*) ?`, 'gy'))];
  if (terms.length === 0 || terms.map(([term]) => term).join('') !== plain) return undefined;
  let totalMs = 0;
  let previous = -1;
  for (const [, digits = '', name = ''] of terms) {
    // systemd reads M as months, and most other programs as minutes.
    if (name === 'M') {
      throw ambiguous(text, '"M" may mean minutes or months', plain.replace('M', 'min'), plain.replace('M', 'month'));
    }
    if (name === '' && previous >= 0) return lastUnitMissing(text, previous);
    const place = UNITS.findIndex(({ names }) => names.includes(name === '' ? 's' : name.toLowerCase()));
    const unit = UNITS[place];
    const amount = readNumber(digits, text);
    if (unit === undefined || amount === undefined || place <= previous) return undefined;
    totalMs += amount * unit.ms;
    previous = place;
  }
  return totalMs <= Number.MAX_SAFE_INTEGER ? Number(totalMs.toFixed(3)) : undefined;
}

/** In "1h30", people mean the next smaller unit, whereas a number alone counts seconds. */
function lastUnitMissing(text: string, previous: number): undefined {
  const next = UNITS[previous + 1];
  const plain = plainText(text);
  if (next !== undefined && next.ms > 1000 && /\d$/.test(plain)) {
    throw ambiguous(text, 'its last number has no unit', `${plain}${next.names[0] ?? ''}`, `${plain}s`);
  }
}

/**
 * Formats whole milliseconds in the largest unit, up to days, that keeps them exact. `parseDuration` reads the result.
 */
export function formatExactDuration(ms: number): string {
  const unit = UNITS.find((each) => each.ms <= DAY_MS && ms % each.ms === 0);
  return `${ms / (unit?.ms ?? 1)}${unit?.names[0] ?? 'ms'}`;
}

/** Formats a short duration with three significant digits, in the most readable unit. */
export function formatMicroseconds(us: number): string {
  if (us < 1000) return `${us} µs`;
  if (us < 999_500) return `${(us / 1000).toPrecision(3)} ms`;
  return us < 100e6 ? `${(us / 1e6).toPrecision(3)} s` : `${Math.round(us / 1e6)} s`;
}
