/**
 * Where Ostraka keeps what is not on the pool's disks: pool definitions, state (working replicas, witnesses, logs of daemons), the run folder
 * (sockets, pids) and the journals. Called by the daemon and by the command; no pool has to be open.
 *
 * Folders that hold sockets and journals belong to the user alone (0700, checked), since `/tmp` and `/dev/shm` are open to all.
 */
import { chmod, lstat, mkdir, open, readlink, rename, rm, stat, statfs, symlink, writeFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { systemRandom } from '../../base/async/clock.js';
import { asOperatingError, crashOnBug, ignoreFailure, OperatingError, orElse } from '../../base/errors.js';
import { newUuid } from '../../base/data/ids.js';

/** statfs(2)'s f_type of tmpfs. */
export const TMPFS_MAGIC = 0x01021994;

/** Absolute paths; `ensureFolder` makes them where they are needed. */
export interface Folders {
  /** Pool definitions, NAME.json. */
  readonly config: string;
  /** What outlives a boot: witnesses, logs of daemons, and the disposable working replicas. */
  readonly state: string;
  /** Sockets and pids; does not outlive the boot. */
  readonly run: string;
}

function absolute(path: string | undefined): string | undefined {
  return path !== undefined && path !== '' && isAbsolute(path) ? path : undefined;
}

function given(variable: string | undefined): string | undefined {
  return variable === undefined || variable === '' ? undefined : resolve(variable);
}

function homeOf(uid: number): string {
  try {
    return homedir();
  } catch (cause) {
    crashOnBug(cause);
    throw new OperatingError('ENOENT', `user ${uid} has no home directory`, {
      hint: 'Set HOME, or OSTRAKA_CONFIG_DIR and OSTRAKA_STATE_DIR.',
      cause,
    });
  }
}

/** The folders of this user: $OSTRAKA_{CONFIG,STATE,RUN}_DIR, else the system's for root, else by the XDG base directory specification. */
export function foldersOf(env: NodeJS.ProcessEnv, uid: number): Folders {
  const root = uid === 0;
  // Asked for only where it is needed: a user that passwd(5) does not know has none.
  const home = (): string => absolute(env.HOME) ?? homeOf(uid);
  const xdgRun = absolute(env.XDG_RUNTIME_DIR);
  return {
    config:
      given(env.OSTRAKA_CONFIG_DIR) ?? (root ? '/etc/ostraka' : join(absolute(env.XDG_CONFIG_HOME) ?? join(home(), '.config'), 'ostraka')),
    state:
      given(env.OSTRAKA_STATE_DIR) ??
      (root ? '/var/lib/ostraka' : join(absolute(env.XDG_STATE_HOME) ?? join(home(), '.local', 'state'), 'ostraka')),
    run: given(env.OSTRAKA_RUN_DIR) ?? (root ? '/run/ostraka' : xdgRun === undefined ? `/tmp/ostraka-${uid}` : join(xdgRun, 'ostraka')),
  };
}

/** The folders of the user who runs this process. */
export function ownFolders(): Folders {
  return foldersOf(process.env, ownUid());
}

/** Effective user id of this process. */
export function ownUid(): number {
  return process.geteuid?.() ?? 0;
}

/**
 * Makes a folder (and those above it) unless it is there.
 * @param secret it must be ours alone: mode 0700, not a link.
 * @param hint what to do where it cannot be made
 * @throws OperatingError EACCES where it belongs to someone else, ENOTDIR where it is something else, and mkdir's errors.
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
    if (!found.isDirectory()) throw new OperatingError('ENOTDIR', 'this must be a directory of ours', { path, hint: 'Remove it.' });
    if (found.uid !== ownUid())
      throw new OperatingError('EACCES', `this directory belongs to user ${found.uid}`, {
        path,
        hint: 'Remove it, or set OSTRAKA_RUN_DIR to a directory of your own.',
      });
    if ((found.mode & 0o077) !== 0) await chmod(path, 0o700);
  } catch (error) {
    throw asOperatingError(error, { path, hint });
  }
}

/** Returns false also if the path cannot be examined. */
export function exists(path: string): Promise<boolean> {
  return stat(path).then(() => true, orElse(false));
}

/** Makes names that were put there, changed or removed durable. */
export async function syncFolder(path: string): Promise<void> {
  const folder = await open(path, 'r');
  try {
    await folder.sync();
  } catch (error) {
    // Some file systems have no such call for folders: 9p, shared folders of virtual machines.
    if (asOperatingError(error).code !== 'EINVAL') throw error;
  } finally {
    await folder.close();
  }
}

/** @param from in the same folder */
export async function renameDurably(from: string, to: string): Promise<void> {
  await rename(from, to);
  await syncFolder(dirname(to));
}

/** Shared memory is open to all: whoever had made root's folder there first would keep its pools from being opened until the next boot. */
async function putForeignAside(path: string): Promise<void> {
  const ownerOf = async (name: string): Promise<number | undefined> => (await lstat(name).catch(ignoreFailure))?.uid;
  if (ownUid() !== 0 || ((await ownerOf(path)) ?? 0) === 0) return;
  const aside = `${path}-${newUuid(systemRandom)}`;
  // Where that cannot be, `ensureFolder` says whose it is.
  await rename(path, aside).catch(ignoreFailure);
  // Another daemon of ours was quicker: this is what it made, with its journal.
  if ((await ownerOf(aside)) === 0) await rename(aside, path);
}

/** Makes and returns the folder for journals: in shared memory where the machine has it, else the run folder. */
export async function journalFolder(folders: Folders): Promise<string> {
  const inMemory = await statfs('/dev/shm').then((found) => found.type === TMPFS_MAGIC, orElse(false));
  const path = inMemory ? `/dev/shm/ostraka-${ownUid()}` : folders.run;
  if (inMemory) await putForeignAside(path);
  await ensureFolder(path, true, inMemory ? 'See that /dev/shm can be written to: mount -o remount,rw /dev/shm' : undefined);
  return path;
}

/** Paths that belong to one pool on this machine. */
export interface PoolPaths {
  readonly socket: string;
  readonly pid: string;
  /** A folder that is locked by the command that is opening the pool without a mount. */
  readonly opening: string;
  /** The daemon's log. */
  readonly log: string;
  /** SQLite files of the working replica. */
  readonly working: string;
  /** The witness that `init` makes by itself. */
  readonly witness: string;
}

export function poolPaths(folders: Folders, name: string): PoolPaths {
  return {
    socket: join(folders.run, `${name}.sock`),
    pid: join(folders.run, `${name}.pid`),
    opening: join(folders.run, `${name}.opening`),
    log: join(folders.state, `${name}.log`),
    working: join(folders.state, 'working', name),
    witness: join(folders.state, 'witness', name),
  };
}

/** Says which process serves the pool. @throws OperatingError */
export async function writePid(folders: Folders, name: string): Promise<void> {
  const path = poolPaths(folders, name).pid;
  await writeFile(path, `${process.pid}\n`).catch((error: unknown) => {
    throw asOperatingError(error, { path, hint: `See that ${folders.run} can be written to, and has room.` });
  });
}

/** Which pool is meant: another one may have the same name in another configuration folder. */
export interface PoolIdentity {
  readonly name: string;
  readonly poolId: string;
}

/** Leads to the daemon's socket, for whoever has another run folder. */
function socketLink({ state }: Folders, { name, poolId }: PoolIdentity): string {
  return join(state, `${name}-${poolId.slice(0, 8)}.sock`);
}

/** Called by the daemon when it listens. Without the link it is found by those who have its run folder. */
export async function linkSocket(folders: Folders, pool: PoolIdentity): Promise<void> {
  await unlinkSocket(folders, pool);
  await symlink(poolPaths(folders, pool.name).socket, socketLink(folders, pool));
}

/** Called by the daemon when it ends. A link that cannot be removed leads nowhere, and is not followed. */
export async function unlinkSocket(folders: Folders, pool: PoolIdentity): Promise<void> {
  await rm(socketLink(folders, pool), { force: true }).catch(ignoreFailure);
}

/** The paths as the daemon of the pool has them. In cron(8) and after su(1) there is no $XDG_RUNTIME_DIR, and so another run folder. */
export async function daemonPaths(folders: Folders, pool: PoolIdentity): Promise<PoolPaths> {
  const own = poolPaths(folders, pool.name);
  const socket = await readlink(socketLink(folders, pool)).catch(orElse(own.socket));
  const run = dirname(socket);
  // A daemon that was killed leaves the link; after a reboot the folder may be anybody's.
  const [folder, there] = await Promise.all([run, socket].map((path) => lstat(path).catch(ignoreFailure)));
  return folder?.uid === ownUid() && there !== undefined ? poolPaths({ ...folders, run }, pool.name) : own;
}
