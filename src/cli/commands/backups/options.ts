/** The options that `backup add` and `backup set` share. */
import { invalid, parseSeconds, repeated } from '../../shared/parameters.js';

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
  if (seconds === 0) invalid(option, text, 'Give a duration such as 15m, 1h or 1d.');
  return seconds;
}

function parseParity(text: string, option: string): number {
  if (/^\s*(off|none)\s*$/i.test(text)) return 0;
  const percent = Number(/^\s*(\d+)\s*%?\s*$/.exec(text)?.[1]);
  return percent <= 50 ? percent : invalid(option, text, 'Give a whole number from 0 to 50, or off.');
}

const parseVerifyEvery = (text: string, option: string): number =>
  text.trim() === '0' ? 0 : (parseEvery(text, option) ?? 0);

export const BACKUP_OPTIONS = {
  '--path <DIR>': { ...repeated('copy only this directory, and not the entire pool'), inPool: true },
  '--every <DURATION>': {
    about: 'run it at this interval, such as 1h, or off; a new backup runs only on request',
    parse: parseEvery,
  },
  '--parity <PERCENT>': {
    about: 'the parity with which a repository repairs itself: 5 to 50 in steps of 5, or off; a new backup has 5',
    parse: parseParity,
  },
  '--verify-every <DURATION>': {
    about: 'the time in which runs read the whole backup back, or off; a new backup has 30d',
    parse: parseVerifyEvery,
  },
  '--accounts': 'also copy the S3 users, keys and policies',
  '--no-accounts': 'undo --accounts',
  '--expire-others': 'let --keep expire the points that other pools have written to the repository',
} as const;
