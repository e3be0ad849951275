/** Checks the value of `systemd install --scrub`. */
import { readFile } from 'node:fs/promises';
import { systemClock } from '../../base/async/clock.js';
import { OperatingError, orElse } from '../../base/errors.js';
import { checkCalendar } from '../../base/values/calendar.js';

/** systemd accepts a name from the time zone database, or an abbreviation of the machine's own zone, such as CEST. */
async function isTimeZone(word: string): Promise<boolean> {
  const read = (path: string): Promise<string> => readFile(path, 'latin1').catch(orElse(''));
  if ((await read(`/usr/share/zoneinfo/${word}`)).startsWith('TZif')) return true;
  // The last line of a zone's file is its current rule, such as "CET-1CEST,M3.5.0,M10.5.0/3".
  const rule = (await read('/etc/localtime')).trimEnd().split('\n').at(-1) ?? '';
  return rule.match(/[A-Z]{3,}/g)?.includes(word.toUpperCase()) === true;
}

/** @throws OperatingError EINVAL if a timer with this calendar event would never start a scrub */
export async function checkScrubCalendar(text: string): Promise<void> {
  const [, event = text, zone] = /^(.+) ([A-Za-z][\w+/-]*) *$/.exec(text) ?? [];
  const verdict = checkCalendar(zone !== undefined && (await isTimeZone(zone)) ? event : text, systemClock.now().seconds * 1000);
  if (verdict !== 'valid')
    throw new OperatingError('EINVAL', `"${text}" ${verdict === 'never' ? 'matches no future day' : 'is not a calendar event'}`, {
      hint: 'Give weekly, monthly, quarterly, or an event of systemd.time(7) such as "Sun *-*-1..7 03:00".',
    });
}
