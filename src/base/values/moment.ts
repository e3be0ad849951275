/** Points in time, as people type them. */
import { OperatingError } from '../errors.js';
import { parseDuration } from './duration.js';
import { formatOffset, fromLocalMs, toLocalMs } from './local-time.js';
import { ambiguous, plainText } from './number.js';

/** A later end is taken for a typing error. S3 has the same limit for a bucket's default retention. */
const YEARS_AHEAD_MAX = 100;

const DATE = String.raw`(?:(?<year>\d{4})(?<mark>[-/.])(?<month>\d\d?)\k<mark>(?<day>\d\d?)|(?<d>\d\d?)\.(?<m>\d\d?)\.(?<y>\d{4}))`;
const TIME = String.raw`(?:[T _](?<hour>\d\d?):(?<minute>\d\d)(?::(?<second>\d\d)(?:[.,](?<fraction>\d+))?)?)?`;
const ZONE = String.raw`(?: ?(?<utc>Z|UTC|GMT)|(?<=:\d\d(?:[.,]\d+)?) ?(?<sign>[-+])(?<hours>[01]\d)(?::?(?<minutes>[0-5]\d))?)?`;
const DATE_AND_TIME = new RegExp(`^${DATE}${TIME}${ZONE}$`, 'i');

function parseDate(plain: string): number | undefined {
  const parts = DATE_AND_TIME.exec(plain)?.groups;
  if (parts === undefined) return undefined;
  const year = Number(parts.year ?? parts.y);
  const month = Number(parts.month ?? parts.m) - 1;
  const day = Number(parts.day ?? parts.d);
  const hour = Number(parts.hour ?? 0);
  const minute = Number(parts.minute ?? 0);
  const second = Number(parts.second ?? 0);
  const ms = Number((parts.fraction ?? '').padEnd(3, '0').slice(0, 3));
  const date = new Date(Date.UTC(year, month, day));
  if (date.getUTCFullYear() !== year || date.getUTCMonth() !== month || hour > 23 || minute > 59 || second > 59) {
    return undefined;
  }
  if (parts.utc === undefined && parts.sign === undefined) {
    return fromLocalMs(Date.UTC(year, month, day, hour, minute, second, ms));
  }
  const offset = (parts.sign === '-' ? -1 : 1) * (Number(parts.hours ?? 0) * 60 + Number(parts.minutes ?? 0));
  return Date.UTC(year, month, day, hour, minute - offset, second, ms);
}

/**
 * Parses a date (2031-05-17), a date and time (2031-05-17 14:30, with an optional Z or +02:00), seconds since 1970
 * after an at sign, or a duration from now (30d, +1y, "in 2 weeks") into milliseconds since 1970. Without a zone it is
 * local time, and a date means its start.
 * @param direction -1 if a duration counts back from now (2h, -2h, "2 hours ago")
 */
function parseMoment(text: string, nowMs: number, direction: 1 | -1): number | undefined {
  const plain = plainText(text);
  if (/^@\d{1,15}$/.test(plain)) return Number(plain.slice(1)) * 1000;
  const [, first, second, year] = /^(\d\d?)[-/](\d\d?)[-/](\d{4})$/.exec(plain) ?? [];
  if (first !== undefined && second !== undefined) {
    const one = `${year}-${first}-${second}`;
    const other = `${year}-${second}-${first}`;
    const oneMs = parseDate(one);
    const otherMs = parseDate(other);
    if (oneMs !== undefined && otherMs !== undefined && oneMs !== otherMs) {
      throw ambiguous(text, 'the day or the month may be first', one, other);
    }
    return oneMs ?? otherMs;
  }
  const duration = plain.replace(direction > 0 ? /^(?:now ?)?\+ ?|^in /i : /^(?:now ?)?- ?| ago$/i, '');
  if (/^\d+$/.test(duration)) {
    throw ambiguous(text, 'it has no unit', 'a duration such as 30d', 'a date such as 2031-05-17');
  }
  const dateMs = parseDate(plain);
  if (dateMs !== undefined) return dateMs;
  const durationMs = parseDuration(duration);
  return durationMs === undefined ? undefined : Math.round(nowMs + direction * durationMs);
}

/** @throws OperatingError EINVAL if the end of a protection lies in the past or more than 100 years ahead */
function checkEnd(endMs: number, nowMs: number, text: string): void {
  const now = Temporal.Instant.fromEpochMilliseconds(Math.floor(nowMs)).toZonedDateTimeISO('UTC');
  const latest = now.add({ years: YEARS_AHEAD_MAX });
  if (endMs <= nowMs) {
    throw new OperatingError('EINVAL', `${text} is not in the future`, { hint: `It is now ${formatMoment(nowMs)}.` });
  }
  if (endMs > latest.epochMilliseconds) {
    throw new OperatingError('EINVAL', `${text} is more than ${YEARS_AHEAD_MAX} years ahead`);
  }
}

/**
 * Parses the end of a protection that may be impossible to take back, into milliseconds since 1970. See `parseMoment`
 * for the spellings.
 * @throws OperatingError EINVAL if the text is no time, is ambiguous, or fails `checkEnd`
 */
export function parseEnd(text: string, nowMs: number): number {
  const endMs = parseMoment(text, nowMs, 1);
  if (endMs === undefined) {
    throw new OperatingError('EINVAL', `"${text}" is not a time`, {
      hint: 'Write a date such as 2031-05-17, a date and time such as "2031-05-17 14:30", or a duration such as 30d.',
    });
  }
  checkEnd(endMs, nowMs, `"${text}"`);
  return endMs;
}

/**
 * Parses a bound of a search into milliseconds since 1970. A duration counts back from now.
 * @throws OperatingError EINVAL if the text is no time, or is ambiguous
 */
export function parsePast(text: string, nowMs: number): number {
  const ms = plainText(text).toLowerCase() === 'now' ? nowMs : parseMoment(text, nowMs, -1);
  if (ms !== undefined) return ms;
  throw new OperatingError('EINVAL', `"${text}" is not a time`, {
    hint: 'Write a date such as 2031-05-17, a date and time such as "2031-05-17 14:30", or a duration before now such as 2h.',
  });
}

/** Formats a time in the local zone, in a form that `parseEnd` reads: "2031-05-17 14:30:00 +02:00". */
export function formatMoment(ms: number): string {
  const localMs = toLocalMs(ms);
  const local = new Date(localMs).toISOString().slice(0, 19).replace('T', ' ');
  return `${local} ${localMs === ms ? 'UTC' : formatOffset(localMs - ms)}`;
}

/** Formats a time in seconds since 1970 as in 2031-05-17T14:30:00Z. */
export function isoTime(seconds: number): string {
  return new Date(seconds * 1000).toISOString().replace('.000', '');
}
