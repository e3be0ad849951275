/** Converts the paths and the addresses of the commands of this folder, and finds the keys of a store. */
import { requestStatus } from '../../../admin/client/pool-status.js';
import { RATE_LIMIT_MIN } from '../../../admin/limits.js';
import type { Client } from '../../../admin/operations.js';
import { refuse } from '../../../base/errors.js';
import { parseRate } from '../../../base/values/size.js';
import type { StoreCredentials } from '../../../data/disk/s3/credentials.js';
import { parseStoreAddress } from '../../../data/disk/s3/address.js';
import type { RepositoryHeader, RepositoryKey } from '../../../copies/backup/repository/api.js';
import { askPassphrase, isTyped, readKeyFile } from '../../keys/read-secret.js';
import type { Session } from '../../shared/command.js';
import { invalid } from '../../shared/parameters.js';
import { inPool, lastMountpoint } from '../../shared/path-on-pool.js';
import { targetNames } from '../pools/snapshot-paths.js';

export const KEY_FILE = {
  '--backup-key-file <FILE>': 'the key or passphrase of the repository; - means standard input',
} as const;

export const LIMIT = {
  '--limit <RATE>': { about: 'transfer at most this many bytes a second, such as 5M', parse: parseLimit },
} as const;

function parseLimit(text: string, option: string): number | undefined {
  const rate = parseRate(text);
  if (rate === 0) return undefined;
  return rate !== undefined && rate >= RATE_LIMIT_MIN
    ? Math.round(rate)
    : invalid(option, text, 'Give a rate of at least 4K, such as 5M or 500K.');
}

async function mountpointOf(session: Session, client: Client): Promise<string | undefined> {
  if (session.remote) return undefined;
  const last = await lastMountpoint(session);
  if (last !== undefined) return last;
  const { mountpoint } = await requestStatus(client);
  return mountpoint ?? undefined;
}

/** Returns the path from the pool's root of something that exists. The text may also lead into the mount. */
export async function existingPath(session: Session, client: Client, text = '/'): Promise<string> {
  if (text === '/') return text;
  const mountpoint = await mountpointOf(session, client);
  const { names } = await inPool(text, mountpoint);
  return `/${names.join('/')}`;
}

/** Works like `existingPath`, for a directory that may have to be made. */
export async function newPath(session: Session, client: Client, text: string): Promise<string> {
  const mountpoint = await mountpointOf(session, client);
  const names = await targetNames(text, mountpoint, !session.remote);
  return `/${names.join('/')}`;
}

/**
 * A running daemon does not see this command's environment, so the keys in it are passed on. A profile takes
 * precedence.
 */
export function ownCredentials({ remote }: Session, address: string): StoreCredentials | undefined {
  const {
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
    AWS_SESSION_TOKEN: sessionToken,
  } = process.env;
  if (remote || !address.startsWith('s3://')) return undefined;
  if (!accessKeyId || !secretAccessKey) return undefined;
  if (parseStoreAddress(address).profile !== undefined) return undefined;
  return { accessKeyId, secretAccessKey, sessionToken: sessionToken || undefined };
}

/** Opens the header of a repository with the key in `file`, or with a passphrase that it asks for. */
export async function unlock(
  session: Session,
  header: RepositoryHeader | null | undefined,
  file: string | undefined,
): Promise<RepositoryKey> {
  if (header === null || header === undefined) {
    return refuse(
      'ENOENT',
      'there is no backup at this address',
      'Check the address. If it is on a disk, see that the disk is mounted.',
    );
  }
  const { unlockRepository } = await import('../../../copies/backup/repository/keys.js');
  if (!isTyped(session, file)) return unlockRepository(header, await readKeyFile(session, file));
  if (header.slots.length === 0) return unlockRepository(header, undefined);
  if (!session.output.interactive) {
    refuse('ENOKEY', 'the backup is encrypted', 'Give its key with --backup-key-file FILE.');
  }
  return unlockRepository(header, await askPassphrase(session, 'Passphrase of the backup: '));
}

/** @throws OperatingError EINVAL if a key was given for another pool */
export function refuseKey(file: string | undefined): void {
  if (file !== undefined) {
    refuse(
      'EINVAL',
      '--backup-key-file belongs only with an s3:// address or a directory',
      'ssh encrypts the transfer. To encrypt the copy, encrypt the other pool.',
    );
  }
}
