/**
 * Checks calendar events, as systemd.time(7) defines them. systemd ignores a timer with an invalid event and only logs
 * that, and units may be written on a machine without systemd-analyze. test/base/values/calendar.test.ts compares this
 * file with that program.
 */
import { DAY_MS } from '../limits.js';

/** The shorthands, and the days on which they occur. */
const SHORTHANDS: readonly (readonly [RegExp, string])[] = [
  [/^(minutely|hourly|daily)$/i, '*-*-*'],
  [/^weekly$/i, 'Mon'],
  [/^monthly$/i, '*-*-01'],
  [/^quarterly$/i, '*-01,04,07,10-01'],
  [/^(bi|semi)-?annually$/i, '*-01,07-01'],
  [/^(yearly|ann?ually)$/i, '*-01-01'],
];
const GAP_SEARCH_DAYS = 4 * 366;
const WEEKDAYS = ['monday', 'tuesday', 'wednesday', 'thursday', 'friday', 'saturday', 'sunday'];
const YEAR_MAX = 2199;
const ITEMS_MAX = 240;

/** Tests one part of a date. */
type Field = (value: number) => boolean;

interface Bounds {
  readonly min: number;
  readonly max: number;
  readonly kind?: 'year' | 'second' | 'day from the end';
}

/** Parses a star, or a list of items in the form START[..STOP][/STEP]. */
function parseField(text: string, bounds: Bounds): Field | undefined {
  if (text === '*') return () => true;
  const sorted = [...new Set(text.split(','))].sort((a, b) => parseInt(a) - parseInt(b));
  // For days from the end of a month, systemd lowers the limit by three with each item of a list.
  const items = sorted.map((item, i) =>
    parseItem(item, bounds.kind === 'day from the end' ? { ...bounds, max: bounds.max - 3 * i } : bounds),
  );
  return items.length > ITEMS_MAX || items.includes(undefined)
    ? undefined
    : (value) => items.some((item) => item?.(value));
}

function parseItem(text: string, { min, max, kind }: Bounds): Field | undefined {
  const number = kind === 'second' ? String.raw`(\d+(?:\.\d+)?)` : String.raw`(\d+)`;
  const [, from, to, every] = new RegExp(String.raw`^${number}(?:\.\.${number})?(?:/${number})?$`).exec(text) ?? [];
  if (from === undefined) return undefined;
  const full = (value: number): number =>
    kind !== 'year' || value >= 100 ? value : value + (value < 70 ? 2000 : 1900);
  const start = full(Number(from));
  const step = Number(every ?? 1);
  if (step === 0 || start < min || start > max) return undefined;
  let low = start;
  let high = start;
  if (to !== undefined) {
    const stop = full(Number(to));
    if (stop < start) return undefined;
    high = stop - ((stop - start) % step);
    if (high > max) return undefined;
  } else if (every !== undefined) {
    // A step must occur at least once, and it always moves forward in time.
    [low, high] = kind === 'day from the end' ? [min, start] : [start, max];
    if (high - low < step) return undefined;
  }
  return (value) => value >= low && value <= high && (value - start) % step === 0;
}

/** Parses a list such as "Mon..Wed,Fri". The field counts from Monday as 0. */
function parseWeekdays(text: string): Field | undefined {
  const dayOf = (name: string): number =>
    WEEKDAYS.findIndex((day) => [day, day.slice(0, 3)].includes(name.toLowerCase()));
  const ranges = text
    .replace(/,$/, '')
    .split(',')
    .map((item) => item.split(/\.\.|-/).map(dayOf));
  if (ranges.some(([first = -1, last = first, more]) => first < 0 || last < first || more !== undefined)) {
    return undefined;
  }
  return (day) => ranges.some(([first = 0, last = first]) => day >= first && day <= last);
}

function parseDate(text: string): ((date: Date) => boolean) | undefined {
  const [, years = '*', months = '', separator, days = ''] = /^(?:([^-~]+)-)?([^-~]+)([-~])([^-~]+)$/.exec(text) ?? [];
  const year = parseField(years, { min: 1970, max: YEAR_MAX, kind: 'year' });
  const month = parseField(months, { min: 1, max: 12 });
  const day = parseField(days, separator === '~' ? { min: 1, max: 28, kind: 'day from the end' } : { min: 1, max: 31 });
  if (year === undefined || month === undefined || day === undefined) return undefined;
  return (date) => {
    if (!year(date.getUTCFullYear()) || !month(date.getUTCMonth() + 1)) return false;
    const monthDays = new Date(Date.UTC(date.getUTCFullYear(), date.getUTCMonth() + 1, 0)).getUTCDate();
    return day(separator === '~' ? monthDays + 1 - date.getUTCDate() : date.getUTCDate());
  };
}

function isTime(text: string): boolean {
  const [hours = '', minutes = '', seconds = '0', more] = text.split(':');
  const fields = [
    parseField(hours, { min: 0, max: 23 }),
    parseField(minutes, { min: 0, max: 59 }),
    parseField(seconds, { min: 0, max: 59.999_999, kind: 'second' }),
  ];
  return more === undefined && !fields.includes(undefined);
}

/**
 * Returns the test of the days on which an event occurs, or undefined if systemd would refuse the event. It must be no
 * shorthand.
 */
function parseEvent(event: string): ((day: Date) => boolean) | undefined {
  const words = event.split(/ +/);
  const take = (pattern: RegExp, otherwise: string): string =>
    pattern.test(words[0] ?? '') ? (words.shift() ?? '') : otherwise;
  const weekday = parseWeekdays(take(/^[a-z]/i, 'Mon..Sun'));
  const date = parseDate(take(/^[^:]+$/, '*-*'));
  if (weekday === undefined || date === undefined || !isTime(take(/:/, '0:0')) || words.length > 0) return undefined;
  return (day) => weekday((day.getUTCDay() + 6) % 7) && date(day);
}

function daysOf(text: string): ((day: Date) => boolean) | undefined {
  const event = text.trim().replace(/(?<! ) +utc$/i, '');
  const shorthand = SHORTHANDS.find(([pattern]) => pattern.test(event));
  return parseEvent(shorthand?.[1] ?? event);
}

/**
 * Returns the shortest time between two days on which a valid event occurs, in days, or undefined if it does not recur
 * within some years.
 * @param text as for `checkCalendar`
 */
export function shortestGapDays(text: string, nowMs: number): number | undefined {
  const occurs = daysOf(text);
  const days = Array.from({ length: GAP_SEARCH_DAYS }, (_, day) => day).filter((day) =>
    occurs?.(new Date(nowMs + day * DAY_MS)),
  );
  const gaps = days.slice(1).map((day, previous) => day - (days[previous] ?? 0));
  return gaps.length === 0 ? undefined : Math.min(...gaps);
}

/**
 * Returns `invalid` if systemd would refuse the event, and `never` if it matches no day from `nowMs` on.
 * @param text without a time zone other than UTC
 */
export function checkCalendar(text: string, nowMs: number): 'valid' | 'invalid' | 'never' {
  const occurs = daysOf(text);
  if (occurs === undefined) return 'invalid';
  const day = new Date(nowMs);
  while (day.getUTCFullYear() <= YEAR_MAX) {
    if (occurs(day)) return 'valid';
    day.setTime(day.getTime() + DAY_MS);
  }
  return 'never';
}
