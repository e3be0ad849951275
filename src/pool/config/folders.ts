/**
 * The directories for everything that is not on a pool's disks: pool definitions, state (working replicas, witnesses,
 * daemon logs), sockets and pid files, and journals. The daemon and the command both use this file, and no pool has to
 * be open.
 *
 * The directories for sockets and journals are checked to be private to the user (mode 0700), because any user can
 * write to `/tmp` and `/dev/shm`.
 */
import { chmod, lstat, mkdir, open, readlink, rename, rm, statfs, symlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { systemRandom } from '../../base/async/clock.js';
import { asOperatingError, OperatingError, orElse } from '../../base/errors.js';
import { newUuid } from '../../base/data/ids.js';
import { createTemporary, makePrivateDirectory, otherOwner } from '../../base/owned-files.js';
import { resolveUserFolders, type Folders } from '../../base/user-folders.js';
import { ignoreAsUnknown, ignoreInCleanup, ignoreReportedElsewhere } from '../../base/expected-errors.js';

/** statfs(2)'s f_type of tmpfs. */
export const TMPFS_MAGIC = 0x01021994;

export { resolveUserFolders, type Folders };

/** Returns the directories of the user who runs this process. */
export function ownFolders(): Folders {
  return resolveUserFolders(process.env, ownUid());
}

/** Effective user id of this process. */
export function ownUid(): number {
  return process.geteuid?.() ?? 0;
}

/**
 * Creates a directory and its parents, unless it exists.
 * @param secret the directory must belong to this user and must not be a symbolic link; its mode is set to 0700
 * @param hint the remedy to show if it cannot be created
 * @throws OperatingError EACCES if it belongs to another user; ENOTDIR if it is not a directory; and the errors of
 * mkdir
 */
export async function ensureFolder(
  path: string,
  secret: boolean,
  hint = 'Set OSTRAKA_CONFIG_DIR, OSTRAKA_STATE_DIR and OSTRAKA_RUN_DIR to directories you may write to.',
): Promise<void> {
  try {
    await mkdir(path, { recursive: true, mode: secret ? 0o700 : 0o755 });
    if (!secret) return;
    const found = await lstat(path);
    if (!found.isDirectory()) {
      throw new OperatingError('ENOTDIR', 'this path is not a directory', { path, hint: 'Remove it.' });
    }
    if (found.uid !== ownUid()) {
      throw new OperatingError('EACCES', `this directory belongs to user ${found.uid}`, {
        path,
        hint: 'Remove it, or set OSTRAKA_RUN_DIR to a directory of your own.',
      });
    }
    if ((found.mode & 0o077) !== 0) await chmod(path, 0o700);
  } catch (error) {
    throw asOperatingError(error, { path, hint });
  }
}

/** Creates a private directory in the state directory. In a user's state directory, root shares it with that user. */
export async function ensureStateFolder(path: string): Promise<void> {
  const owner = await otherOwner(dirname(path));
  if (owner !== undefined) {
    await makePrivateDirectory(path).catch(ignoreReportedElsewhere);
    const found = await lstat(path).catch(ignoreAsUnknown);
    if (found?.isDirectory() === true && found.uid === owner.uid) return;
  }
  await ensureFolder(path, true);
}

/** Makes the creation, renaming and removal of a directory's entries durable. */
export async function syncFolder(path: string): Promise<void> {
  await using folder = await open(path, 'r');
  try {
    await folder.sync();
  } catch (error) {
    // Some file systems cannot sync a directory, such as 9p and the shared folders of virtual machines.
    if (asOperatingError(error).code !== 'EINVAL') throw error;
  }
}

/** Renames a file within its directory, and syncs the directory. */
export async function renameDurably(from: string, to: string): Promise<void> {
  await rename(from, to);
  await syncFolder(dirname(to));
}

/**
 * Replaces a file atomically and durably with one that only its owner can read. The caller keeps other writers away.
 */
export async function replacePrivateFile(path: string, content: string | Uint8Array): Promise<void> {
  const temporary = `${path}.new`;
  const file = await createTemporary(temporary, 0o600);
  try {
    await file.writeFile(content);
    await file.sync();
  } finally {
    await file.close();
  }
  await renameDurably(temporary, path);
}

/**
 * Any user could create root's directory in /dev/shm first, which would block root's pools until a reboot. Root renames
 * it.
 */
async function moveForeignAside(path: string): Promise<void> {
  const ownerOf = async (name: string): Promise<number | undefined> => (await lstat(name).catch(ignoreAsUnknown))?.uid;
  if (ownUid() !== 0 || ((await ownerOf(path)) ?? 0) === 0) return;
  const aside = `${path}-${newUuid(systemRandom)}`;
  // If the rename fails, `ensureFolder` reports the owner.
  await rename(path, aside).catch(ignoreReportedElsewhere);
  // Another of root's daemons had already replaced the directory, and its journal is in there. Undo the rename.
  if ((await ownerOf(aside)) === 0) await rename(aside, path);
}

/**
 * Creates and returns the directory for journals: in shared memory if the machine has it, otherwise the run directory.
 */
export async function journalFolder(folders: Folders): Promise<string> {
  const inMemory = await statfs('/dev/shm').then((found) => found.type === TMPFS_MAGIC, orElse(false));
  const path = inMemory ? `/dev/shm/ostraka-${ownUid()}` : folders.run;
  if (inMemory) await moveForeignAside(path);
  await ensureFolder(path, true, inMemory ? 'Make /dev/shm writable: mount -o remount,rw /dev/shm' : undefined);
  return path;
}

/** Paths that belong to one pool on this machine. */
export interface PoolPaths {
  readonly socket: string;
  readonly pid: string;
  /** A directory that is locked by the command that is opening the pool without a mount. */
  readonly opening: string;
  /** The daemon's log. */
  readonly log: string;
  /** The directory of the audit log. */
  readonly audit: string;
  /** Where a partition of a cluster was last mounted. */
  readonly lastMount: string;
  /** SQLite files of the working replica. */
  readonly working: string;
  /** The witness that `init` creates when the disks alone are too few voters. */
  readonly witness: string;
}

export function poolPaths(folders: Folders, name: string): PoolPaths {
  return {
    socket: join(folders.run, `${name}.sock`),
    pid: join(folders.run, `${name}.pid`),
    opening: join(folders.run, `${name}.opening`),
    log: join(folders.state, `${name}.log`),
    audit: join(folders.state, `${name}.audit`),
    lastMount: join(folders.state, `${name}.last-mount`),
    working: join(folders.state, 'working', name),
    witness: join(folders.state, 'witness', name),
  };
}

/**
 * Writes the pid file of the pool's daemon.
 * @throws OperatingError
 */
export async function writePid(folders: Folders, name: string): Promise<void> {
  const path = poolPaths(folders, name).pid;
  await writeFile(path, `${process.pid}\n`).catch((error: unknown) => {
    throw asOperatingError(error, { path, hint: `Make sure that ${folders.run} is writable and has free space.` });
  });
}

/** Identifies a pool. The name is not enough, because another configuration directory may use it for another pool. */
export interface PoolIdentity {
  readonly name: string;
  readonly poolId: string;
}

/** A symbolic link to the daemon's socket, for commands that use another run directory. */
function socketLink({ state }: Folders, { name, poolId }: PoolIdentity): string {
  return join(state, `${name}-${poolId.slice(0, 8)}.sock`);
}

/**
 * Creates a symbolic link through which any command finds the daemon's control socket. The daemon calls this once it
 * listens. Without the link, only commands with the same run directory find it.
 */
export async function linkSocket(folders: Folders, pool: PoolIdentity): Promise<void> {
  await unlinkSocket(folders, pool);
  await symlink(poolPaths(folders, pool.name).socket, socketLink(folders, pool));
}

/**
 * Removes the link of `linkSocket`. The daemon calls this when it stops. A link that cannot be removed is harmless,
 * because a dangling link is ignored.
 */
export async function unlinkSocket(folders: Folders, pool: PoolIdentity): Promise<void> {
  await rm(socketLink(folders, pool), { force: true }).catch(ignoreInCleanup);
}

/**
 * Returns the paths that the running daemon uses. Under cron(8) or su(1), $XDG_RUNTIME_DIR is unset and the run
 * directory differs.
 */
export async function daemonPaths(folders: Folders, pool: PoolIdentity): Promise<PoolPaths> {
  const own = poolPaths(folders, pool.name);
  const socket = await readlink(socketLink(folders, pool)).catch(orElse(own.socket));
  const run = dirname(socket);
  // A killed daemon leaves the link behind, and after a reboot its target directory may belong to any user.
  const [folder, there] = await Promise.all([run, socket].map((path) => lstat(path).catch(ignoreAsUnknown)));
  return folder?.uid === ownUid() && there !== undefined ? poolPaths({ ...folders, run }, pool.name) : own;
}
