/** What `ostraka key` and `ostraka bucket` share: the options for the owner of files, and the form of a date. */
import { OperatingError } from '../../base/errors.js';
import { OWNER_ID_MAX } from '../../daemon/control/control-protocol.js';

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

/** Formats the day in UTC. */
export function formatDay(seconds: number): string {
  return new Date(seconds * 1000).toISOString().slice(0, 10);
}
