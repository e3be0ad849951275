/** Converts the paths and the addresses of the commands of this folder, and finds the keys of a store. */
import { RATE_LIMIT_MIN } from '../../../admin/limits.js';
import { refuse } from '../../../base/errors.js';
import { parseRate } from '../../../base/values/size.js';
import { trimInvisible } from '../../../base/values/text.js';
import type { StoreCredentials } from '../../../data/disk/s3/credentials.js';
import { parseStoreAddress } from '../../../data/disk/s3/address.js';
import type { RepositoryHeader, RepositoryKey } from '../../../copies/backup/repository/api.js';
import { isDirectoryAddress, isInsideDirectory } from '../../../data/disk/object/directory-address.js';
import { findMountOfPath, mountTable } from '../../../frontend/fuse/mount-table.js';
import { pathResolver } from '../../../frontend/fuse/physical-path.js';
import { askPassphrase, isTyped, readKeyFile } from '../../keys/read-secret.js';
import { choosePartition, type LocatedPath } from '../../shared/cluster-paths.js';
import type { CommandSession } from '../../shared/command.js';
import { refuseValue } from '../../shared/parameters.js';
import { inPool, listMountViews, type MountView } from '../../shared/path-on-pool.js';
import { targetPath } from '../pools/snapshot-paths.js';

export const KEY_FILE = {
  '--backup-key-file <FILE>': 'the key or passphrase of the repository; - means standard input',
} as const;

export const LIMIT = {
  '--limit <RATE>': { about: 'transfer at most this many bytes a second, such as 5M', parse: parseRateLimit },
} as const;

export function parseRateLimit(text: string, option: string): number | undefined {
  const rate = parseRate(text);
  if (rate === 0) return undefined;
  return rate !== undefined && rate >= RATE_LIMIT_MIN
    ? Math.round(rate)
    : refuseValue(option, text, 'Give a rate of at least 4K, such as 5M or 500K.');
}

/** A path from the root of a pool, and the session that reaches that pool or partition. */
interface ReachedPath {
  readonly session: CommandSession;
  readonly path: string;
}

const pathText = ({ names }: LocatedPath): string => `/${names.join('/')}`;

/** Converts the path of something that exists. The text may also lead into a mount. */
export async function existingPath(session: CommandSession, text = '/'): Promise<ReachedPath> {
  const found = await inPool(text, await listMountViews(session));
  return { session: choosePartition(session, found), path: pathText(found) };
}

/** Works like `existingPath`, for a directory that may have to be made. */
export async function newPath(session: CommandSession, text: string): Promise<ReachedPath> {
  const found = await targetPath(text, await listMountViews(session), !session.remote);
  return { session: choosePartition(session, found), path: pathText(found) };
}

/** Works like `existingPath`, for the values of an option that may be repeated or left out. */
export async function existingPaths(
  session: CommandSession,
  texts: readonly string[] | undefined,
): Promise<{ session: CommandSession; paths?: string[] }> {
  if (texts === undefined) return { session };
  const mounts = await listMountViews(session);
  const found: LocatedPath[] = [];
  for (const text of texts) found.push(await inPool(text, mounts));
  return { session: choosePartition(session, ...found), paths: found.map(pathText) };
}

function environmentCredentials(): StoreCredentials | undefined {
  const read = (name: string): string | undefined => trimInvisible(process.env[name] ?? '') || undefined;
  const accessKeyId = read('AWS_ACCESS_KEY_ID');
  const secretAccessKey = read('AWS_SECRET_ACCESS_KEY');
  if (accessKeyId === undefined || secretAccessKey === undefined) return undefined;
  return { accessKeyId, secretAccessKey, sessionToken: read('AWS_SESSION_TOKEN') };
}

/**
 * Returns the keys for a store that are in this command's environment, if they apply to the address. A running daemon
 * does not see this command's environment, so the keys in it are passed on. A profile takes precedence.
 */
export function ownCredentials({ remote }: CommandSession, address: string): StoreCredentials | undefined {
  const credentials = environmentCredentials();
  if (remote || credentials === undefined || !address.startsWith('s3://')) return undefined;
  return parseStoreAddress(address).profile === undefined ? credentials : undefined;
}

export const NEW_CREDENTIALS = {
  '--new-credentials': "take the store's keys from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
} as const;

/** Returns the keys for a store from the environment, for `--new-credentials`. */
export function newCredentials(): StoreCredentials {
  return (
    environmentCredentials() ?? refuse('EINVAL', '--new-credentials needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY')
  );
}

/** Opens the header of a repository with the key in `file`, or with a passphrase that it asks for. */
export async function unlockRepositoryHeader(
  session: CommandSession,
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

/** Warns that `--backup-key-file` was given and is not read. A rehearsal must not seem to confirm a key. */
export function warnOfUnreadKey({ output }: CommandSession, file: string | undefined): void {
  if (file === undefined) return;
  output.warning(
    '--backup-key-file is not read, because the pool has the keys of its backups. ' +
      'To test the file, give the address after --from.',
  );
}

/**
 * Refuses a backup directory inside a present or last mount point of the pool or its cluster. The daemon knows only the
 * present mounts of its own machine, and a later one would hide the backup.
 */
export async function refuseMountpoint(session: CommandSession, address: string): Promise<void> {
  if (session.remote || !isDirectoryAddress(address)) return;
  const mounts = await listMountViews(session);
  if (mounts.length === 0) return;
  const physical = await pathResolver();
  const { path } = await physical(address);
  // A bind mount has the device of the original.
  const device = findMountOfPath(await mountTable(), path)?.device;
  const isBound = ({ cluster, entry }: MountView): boolean =>
    cluster !== undefined && entry !== undefined && entry.device === device;
  const around = mounts.find((mount) => isInsideDirectory(path, mount.mountpoint) || isBound(mount));
  if (around !== undefined) {
    refuse(
      'EINVAL',
      `the directory of the backup is inside the pool's mount point ${around.mountpoint}`,
      'Choose a directory on another disk.',
    );
  }
}

/** Returns the fields of a request that name one path, or several. */
export const pathFields = (paths: readonly string[]): { path: string; paths?: string[] } =>
  paths.length > 1 ? { path: '/', paths: [...paths] } : { path: paths[0] ?? '/' };
