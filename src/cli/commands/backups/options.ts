/** The options that `backup add` and `backup set` share. */
import { refuseValue, parseSeconds, repeated } from '../../shared/parameters.js';
import { EXCLUSIONS } from './exclusions.js';

const INTERVALS: Readonly<Record<string, string>> = {
  hour: '1h',
  hourly: '1h',
  day: '1d',
  daily: '1d',
  week: '1w',
  weekly: '1w',
};

function parseEvery(text: string, option: string): number | null {
  const word = text.trim().toLowerCase();
  if (/^(never|off|none)$/.test(word)) return null;
  const named = Object.hasOwn(INTERVALS, word) ? INTERVALS[word] : undefined;
  const seconds = parseSeconds(named ?? text, option);
  if (seconds === 0) refuseValue(option, text, 'Give a duration such as 15m, 1h or 1d.');
  return seconds;
}

function parseTimeOfDay(text: string, option: string): string | null {
  const word = text.trim().toLowerCase();
  if (/^(never|off|none)$/.test(word)) return null;
  const [, digits, minutes = '00', half] = /^(\d\d?)(?:[:.]([0-5]\d))?\s*(am|pm)?$/.exec(word) ?? [];
  let hours = Number(digits);
  const isValid = half === undefined ? hours < 24 : hours >= 1 && hours <= 12;
  if (!isValid) refuseValue(option, text, 'Give a time such as 03:30 or 11pm, or off.');
  if (half !== undefined) hours = (hours % 12) + (half === 'pm' ? 12 : 0);
  return `${String(hours).padStart(2, '0')}:${minutes}`;
}

function parseParity(text: string, option: string): number {
  if (/^\s*(off|none)\s*$/i.test(text)) return 0;
  const percent = Number(/^\s*(\d+)\s*%?\s*$/.exec(text)?.[1]);
  return percent <= 50 ? percent : refuseValue(option, text, 'Give a whole number from 0 to 50, or off.');
}

const parseVerifyEvery = (text: string, option: string): number =>
  text.trim() === '0' ? 0 : (parseEvery(text, option) ?? 0);

export const BACKUP_OPTIONS = {
  '--path <DIR>': { ...repeated('copy only this directory, and not the entire pool'), inPool: true },
  ...EXCLUSIONS,
  '--every <DURATION>': {
    about: 'run it at this interval, such as 1h, or off; a new backup runs only on request',
    parse: parseEvery,
  },
  '--at <TIME>': {
    about: "run it at this time of day in the zone of the pool's machine, such as 03:30, or off",
    parse: parseTimeOfDay,
  },
  '--away <DURATION>': {
    about: 'the disk is meant to be away: run when it returns, and warn only once its copy is this old; or off',
    parse: parseEvery,
  },
  '--change-guard': 'if most files vanish or change, let nothing expire until "backup confirm"; a new backup does',
  '--no-change-guard': 'undo --change-guard',
  '--parity <PERCENT>': {
    about: 'the parity with which a repository repairs itself: 5 to 50 in steps of 5, or off; a new backup has 5',
    parse: parseParity,
  },
  '--verify-every <DURATION>': {
    about: 'the time in which runs read the whole backup back, or off; a new backup has 30d',
    parse: parseVerifyEvery,
  },
  '--accounts': 'copy the S3 users, keys and policies, also without encryption',
  '--no-accounts': 'undo --accounts',
  '--expire-others': 'let --keep expire the points that other pools have written, except their last copies',
  '--dry-run': 'say how many points in time would expire, and change nothing',
} as const;
