/**
 * The address of a directory in another machine's pool: `ssh://[USER@]HOST[:PORT]/POOL[/DIR]`. No part of it can pass
 * for an option of ssh.
 */
import { Buffer } from 'node:buffer';
import { refuse } from '../../../base/errors.js';
import { NAME_BYTES_MAX } from '../../../base/limits.js';

export interface SshAddress {
  readonly user: string | undefined;
  /** A name, an alias of ssh_config, or an IP address without brackets. */
  readonly host: string;
  readonly port: number | undefined;
  readonly pool: string;
  /** The names from the root of that pool, as they are written: nothing is percent-encoded. */
  readonly path: readonly string[];
}

const ADDRESS_CHARACTERS_MAX = 2048;
/** The colon that scp puts after a host is accepted. */
const AUTHORITY = /^(?:(\w[\w.@-]{0,127})@)?(?:(\w[\w.-]{0,252})|\[([\da-f]*:[\da-f:.]+)\])(?::(\d{1,5})?)?$/i;

export const isSshAddress = (text: string): boolean => /^ssh:\/\//i.test(text);

/** The messages never repeat the address, because a wrong one may contain a password. @throws OperatingError EINVAL */
export function parseSshAddress(text: string): SshAddress {
  const invalid = (reason: string): never =>
    refuse('EINVAL', `the ssh address ${reason}`, 'Write ssh://HOST/POOL/DIR, or ssh://USER@HOST:PORT/POOL/DIR.');
  if (!isSshAddress(text)) invalid('must begin with "ssh://"');
  if (text.length > ADDRESS_CHARACTERS_MAX || /\p{Cc}/u.test(text)) invalid('is too long, or has a control character');

  const [authority = '', ...names] = text.slice('ssh://'.length).split('/');
  if (/^[^:]*:.*@/s.test(authority)) invalid('must not contain a password');
  const [, user, name, ip, port] = AUTHORITY.exec(authority) ?? [];
  const host = name ?? ip ?? invalid('has an invalid user, host or port');
  if (port !== undefined && (Number(port) < 1 || Number(port) > 65_535)) invalid('has an invalid port');

  const [pool, ...path] = names.filter((each) => each !== '' && each !== '.');
  if (pool === undefined) return invalid('names no pool');
  // The other machine's shell sees this word.
  if (!/^[A-Za-z\d][\w.-]{0,62}$/.test(pool)) invalid('has an invalid name of a pool');
  if (path.includes('..')) invalid('must not contain ".."');
  if (path.some((each) => Buffer.byteLength(each) > NAME_BYTES_MAX)) {
    invalid(`has a name that is longer than ${NAME_BYTES_MAX} bytes`);
  }
  return { user, host, port: port === undefined ? undefined : Number(port), pool, path };
}

export function formatSshAddress({ user, host, port, pool, path }: SshAddress): string {
  let authority = host.includes(':') ? `[${host}]` : host;
  if (user !== undefined) authority = `${user}@${authority}`;
  if (port !== undefined) authority = `${authority}:${port}`;
  return `ssh://${[authority, pool, ...path].join('/')}`;
}
