/** The options of `ostraka quota` that name a bucket or an owner in place of a directory. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { refuse } from '../../../base/errors.js';
import type { CommandContext } from '../../shared/context.js';
import { refuseValue, parseUidOrGid, type Given } from '../../shared/parameters.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

const HOLDER = { replacesPath: true } as const;

export const HOLDERS = {
  '--bucket <BUCKET>': {
    about: 'a bucket of POOL, in place of DIR; may be repeated',
    repetition: 'each',
    ...HOLDER,
    conflicts: ['user', 'uid', 'gid'],
  },
  '--user <USER>': {
    about: 'an S3 user of POOL; may be repeated',
    repetition: 'each',
    ...HOLDER,
    conflicts: ['uid', 'gid'],
  },
  '--uid <UID>': {
    about: 'the owner of files in POOL: a number, or the name of a Unix user; may be repeated',
    repetition: 'each',
    ...HOLDER,
    conflicts: ['gid'],
  },
  '--gid <GID>': {
    about: 'the group of files in POOL: a number, or the name of a Unix group; may be repeated',
    repetition: 'each',
    ...HOLDER,
  },
} as const;

/** The bucket or the owner to which a quota applies. */
export interface QuotaHolder {
  readonly kind: 'bucket' | 'user' | 'uid' | 'gid';
  readonly name: string;
  /** Names an owner in a request. */
  readonly fields: { readonly user?: string; readonly uid?: number; readonly gid?: number };
}

/** getent also knows the names of a directory service. */
async function unixId({ remote }: CommandContext, kind: 'uid' | 'gid', text: string): Promise<number> {
  const option = `--${kind}`;
  if (/^[-+]?\d*$/.test(text.trim())) return parseUidOrGid(text, option);
  if (remote !== undefined) {
    refuseValue(option, text, 'With --endpoint, give a number: the other machine may have other names.');
  }
  const database = kind === 'uid' ? 'passwd' : 'group';
  const found = await promisify(execFile)('getent', [database, '--', text]).catch(ignoreAsUnknown);
  const id = found?.stdout.split(':')[2];
  if (id !== undefined) return parseUidOrGid(id, option);
  const hint = kind === 'uid' ? 'Give the uid as a number, or use --user for an S3 user.' : 'Give the gid as a number.';
  return refuse('ENOENT', `this machine has no ${kind === 'uid' ? 'user' : 'group'} "${text}"`, hint);
}

/**
 * Returns the bucket or the owner that the options name, or undefined if the command names a directory.
 * @throws OperatingError EINVAL, ENOENT
 */
export async function parseQuotaHolder(
  context: CommandContext,
  given: Given<typeof HOLDERS>,
): Promise<QuotaHolder | undefined> {
  const { bucket, user } = given;
  if (bucket !== undefined) return { kind: 'bucket', name: bucket, fields: {} };
  if (user !== undefined) return { kind: 'user', name: user, fields: { user } };
  const kind = given.uid === undefined ? 'gid' : 'uid';
  const text = given[kind];
  if (text === undefined) return undefined;
  const id = await unixId(context, kind, text);
  return { kind, name: String(id), fields: { [kind]: id } };
}
