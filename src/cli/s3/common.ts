/** What the commands for accounts and buckets share: the options for the owner of files, durations, and the form of a date. */
import { OWNER_ID_MAX } from '../../admin/limits.js';
import { OperatingError } from '../../base/errors.js';
import { parseDuration } from '../../base/values/duration.js';

/** A duration of more than 100 years is taken for a typing error. */
const DURATION_MS_MAX = 100 * 365 * 86_400_000;

export interface OwnerArguments {
  readonly uid?: string;
  readonly gid?: string;
}

function parseId(option: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  if (/^\s*\d+\s*$/.test(text) && Number(text) <= OWNER_ID_MAX) return Number(text);
  throw new OperatingError('EINVAL', `"${text}" is not a valid value for ${option}`, {
    hint: `Give a number from 0 to ${OWNER_ID_MAX}, as "id -${option === '--uid' ? 'u' : 'g'} USER" prints it.`,
  });
}

/** @throws OperatingError EINVAL */
export function parseOwner({ uid, gid }: OwnerArguments): { uid: number | undefined; gid: number | undefined } {
  return { uid: parseId('--uid', uid), gid: parseId('--gid', gid) };
}

/** Parses a duration into whole seconds. @throws OperatingError EINVAL */
export function parseSeconds(option: string, text: string): number {
  const ms = parseDuration(text);
  if (ms !== undefined && ms <= DURATION_MS_MAX) return Math.ceil(ms / 1000);
  throw new OperatingError('EINVAL', `"${text}" is not a valid value for ${option}`, { hint: 'Give a duration such as 30m, 12h or 7d.' });
}

/** Formats the day in UTC. */
export function formatDay(seconds: number): string {
  return new Date(seconds * 1000).toISOString().slice(0, 10);
}
