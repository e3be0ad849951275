/** Finds the pool and the place that a path names: a path on a mount, or a pool and a path from its root. */
import { stat, lstat, realpath } from 'node:fs/promises';
import { resolve, isAbsolute, join, posix } from 'node:path';
import type { FileReference } from '../../admin/api/paths.js';
import { listPoolMounts, type PoolMount } from '../../admin/client/pool-mounts.js';
import type { DaemonClient, ControlRequest, Verb } from '../../admin/operations.js';
import { reachDaemon } from '../../admin/socket/control-client.js';
import { asOperatingError, OperatingError, refuse, orElse } from '../../base/errors.js';
import { ignoreAbsent, ignoreAsUnknown } from '../../base/expected-errors.js';
import { exists } from '../../base/owned-files.js';
import { decodeName, encodeName } from '../../base/printable.js';
import { respell } from '../../base/values/spellings.js';
import { CONTROL_NAME } from '../../engine/namespace/api/namespace.js';
import { findDefinition, readDefinition, type PoolDefinition } from '../../pool/config/pool-definition.js';
import { isPoolMount, findMountOfPath, mountTable, sourceOfDevice } from '../../frontend/fuse/mount-table.js';
import { isSnapshotInode } from '../../frontend/fuse/session/snapshot-directory.js';
import { choosePartition, limitToPartitions, type LocatedPath, locateInMount } from './cluster-paths.js';
import type { CommandSession } from './command.js';
import type { CommandContext } from './context.js';
import { pathResolver } from '../../frontend/fuse/physical-path.js';
import { forPartitions } from './each-partition.js';
import { closing, type OpenedPool } from './with-pool.js';

/** The parameters that come before the path. */
export const ON_POOL = {
  '[POOL]':
    "the pool, which then need not be mounted; the path starts at the pool's root, or leads into its mount point",
  '--pool <NAME>': 'the same as the argument POOL',
} as const;

interface PathOnPool extends OpenedPool {
  /** The session of the command, or of one partition. */
  readonly session: CommandSession;
  readonly client: DaemonClient;
  readonly pool: string;
  /** The fields for a request. A path on the mount of a single machine is sent as its inode. */
  readonly place: FileReference;
  /** The absolute path: on this machine or, if a pool was given, from its root. */
  readonly path: string;
  /** Only a path on a mount tells this. */
  readonly isDirectory?: boolean;
}

/**
 * Runs `work` with a connection to the daemon that serves a path.
 * @param requestFor returns the request of `work` that a cluster gets for all partitions. It also decides whether a
 * closed pool is opened read-only. A command that asks only one partition gives the operation's name instead.
 * @throws OperatingError ENOENT if the path does not exist; EINVAL if it is ambiguous or not on a pool; ENOTCONN for
 * another user's daemon
 */
export async function withPath(
  session: CommandSession,
  pool: string | undefined,
  text: string,
  requestFor: ((place: FileReference) => ControlRequest) | Verb,
  work: (found: PathOnPool) => Promise<void>,
): Promise<void> {
  if (pool === undefined) return onMount(session, text, work, typeof requestFor !== 'string');
  // The name before ".." may be a link, and a ".." too many would select the entire pool.
  if (namesOf(text).includes('..')) {
    refuse('EINVAL', `${text} contains ".."`, 'Give the path from the root of the pool.');
  }
  const located = await inPool(text, await listMountViews(session));
  const { names, mountpoint } = located;
  const path = `/${names.join('/')}`;
  const literal = `/${namesOf(text).join('/')}`;
  // Outside the mount, "." is not the root of the pool. The user who lists two directories of this machine means no
  // pool at all.
  if (mountpoint === undefined && !isAbsolute(text)) {
    const meansLocalPath = names.length === 0 || (!session.remote && (await exists(text)));
    if (meansLocalPath) {
      const meaning = path === '/' ? 'the entire pool' : 'that path in the pool';
      refuse('EINVAL', `${text} is not in a mount of pool "${pool}"`, `Write ${path} for ${meaning}.`);
    }
  }

  // A path that leads into the mount may also exist, as it was typed, below the root of the pool.
  const isAmbiguous = async (client: DaemonClient): Promise<boolean> => {
    if (literal === path || text === '.' || text.startsWith('./')) return false;
    const found = await client.request({ verb: 'lock-show', path: literal }).catch(ignoreAbsent);
    return found !== undefined;
  };
  const refuseAmbiguous = async (client: DaemonClient): Promise<void> => {
    if (await isAmbiguous(client)) {
      refuse(
        'EINVAL',
        `${text} may mean ${path} or ${literal} in pool "${pool}"`,
        `Write ${path} for the former, or ${mountpoint}${literal} for the latter.`,
      );
    }
  };
  // The node must not get the request before this check.
  if (session.whole !== undefined) await session.read(refuseAmbiguous);

  const show = async (own: CommandSession, client: DaemonClient, opened: OpenedPool): Promise<void> => {
    if (session.whole === undefined) await refuseAmbiguous(client);
    await work({ ...opened, session: own, client, pool: own.pool, place: { path }, path });
  };
  if (typeof requestFor === 'string') {
    const own = choosePartition(session, located);
    return own.open((client, opened) => show(own, client, opened), { quiet: { verb: requestFor } });
  }
  const request = requestFor({ path });
  return forPartitions(limitToPartitions(session, located), request, show, { quiet: request });
}

/** A mount point below which paths stand for those of a pool. */
export interface MountView extends Partial<PoolMount> {
  readonly mountpoint: string;
  readonly locate: (names: string[]) => Promise<LocatedPath>;
}

async function viewMounts(session: CommandSession, definition: PoolDefinition): Promise<MountView[]> {
  const mounts = await listPoolMounts(session.folders, definition);
  return mounts.map((mount) => ({ ...mount, locate: (names) => locateInMount(session, mount, names) }));
}

/**
 * Returns the present or last mounts of the pool, or of its cluster. There are none with `--endpoint`, because the
 * mount point of another machine means nothing here.
 */
export async function listMountViews(session: CommandSession): Promise<MountView[]> {
  if (session.remote !== undefined) return [];
  return viewMounts(session, await readDefinition(session.folders, session.pool));
}

/** Returns the absolute path of something that the daemon is to open. Another machine has another working directory. */
export function serverPath({ remote }: CommandContext, text: string): string {
  if (remote && !isAbsolute(text)) {
    refuse('EINVAL', `"${text}" is a relative path`, 'With --endpoint, give an absolute path of that machine.');
  }
  return resolve(text);
}

/** Gives a path of this machine the spelling with which it exists. */
export async function spelledHere(typed: string): Promise<string> {
  const isThere = (names: readonly string[]): Promise<boolean> =>
    lstat(encodeName(names.join('/'))).then(() => true, orElse(false));
  const names = await respell(typed.split('/'), isThere);
  return names.join('/');
}

/** Returns the definition of a cluster's partition 0, or of another one, that has this source in the mount table. */
async function partitionOfSource({ folders }: CommandSession, source: string): Promise<PoolDefinition | undefined> {
  const own = await findDefinition(folders, source);
  const definition = own ?? (await findDefinition(folders, source.replace(/\.0$/, '')));
  return definition?.cluster === undefined ? undefined : definition;
}

const unreachable = (pool: string, path: string): OperatingError =>
  new OperatingError('ENOTCONN', `the daemon of pool "${pool}" at this path cannot be reached`, {
    path,
    hint: 'Run the command as the user who mounted the pool.',
  });

const inSnapshot = (path: string): OperatingError =>
  new OperatingError('EINVAL', `${path} is in a snapshot`, {
    path,
    hint: 'This command works only on the present files.',
  });

/**
 * Locates a file that exists in one of a cluster's mounts, or in a bind mount of one. It follows symbolic links. The
 * inode numbers of such a mount do not say which partition they belong to.
 */
export async function locateExisting(mounts: readonly MountView[], path: string): Promise<LocatedPath | undefined> {
  const bytes = await realpath(encodeName(path), { encoding: 'buffer' }).catch(ignoreAsUnknown);
  if (bytes === undefined) return undefined;
  const real = decodeName(bytes);
  const entry = findMountOfPath(await mountTable(), real);
  if (entry === undefined) return undefined;
  const mount = mounts.find((each) => each.cluster !== undefined && each.entry?.device === entry.device);
  return mount?.locate([...namesOf(entry.root), ...namesOf(real.slice(entry.mountpoint.length))]);
}

/** @param coversTree the command concerns everything below a directory */
async function onClusterMount(
  session: CommandSession,
  definition: PoolDefinition,
  { path, isDirectory }: { readonly path: string; readonly isDirectory: boolean },
  work: (found: PathOnPool) => Promise<void>,
  coversTree: boolean,
): Promise<void> {
  const mounts = await viewMounts(session, definition);
  const located = await locateExisting(mounts, path);
  if (located === undefined) throw unreachable(definition.name, path);
  const { names, home } = located;
  if (names[0] === CONTROL_NAME) throw inSnapshot(path);
  if (home?.isWhole === true && coversTree) {
    session.output.note(`This covers only partition 0. For all partitions, give ${home.cluster} before the path.`);
  }

  const own = choosePartition(session, located);
  return own.open((client) => {
    client.path = resolve(path);
    const place = { path: `/${names.join('/')}` };
    return work({ session: own, client, pool: own.pool, place, path: resolve(path), isDirectory, unmounted: false });
  });
}

async function onMount(
  session: CommandSession,
  typed: string,
  work: (found: PathOnPool) => Promise<void>,
  coversTree: boolean,
): Promise<void> {
  const { folders } = session;
  const path = await spelledHere(typed);
  const found = await stat(encodeName(path)).catch((error: unknown) => {
    throw asOperatingError(error, { path });
  });
  const pool = await sourceOfDevice(isPoolMount, found.dev);
  if (pool === undefined) {
    throw new OperatingError('EINVAL', `${path} is not on an Ostraka pool`, {
      path,
      hint: '"ostraka list" shows where pools are mounted. For a pool without a mount, give its name before the path.',
    });
  }
  const partition = await partitionOfSource(session, pool);
  if (partition !== undefined) {
    return onClusterMount(session, partition, { path, isDirectory: found.isDirectory() }, work, coversTree);
  }
  if (isSnapshotInode(found.ino)) throw inSnapshot(path);

  const definition = await findDefinition(folders, pool);
  const daemon = definition === undefined ? undefined : await reachDaemon(folders, definition);
  return closing(daemon, async (client) => {
    // The pools of different users may have the same name, and the same inode numbers.
    if (client === undefined || !(await serves(client, found.dev))) throw unreachable(pool, path);
    client.path = resolve(path);
    return work({
      session,
      client,
      pool,
      place: { ino: found.ino },
      path: client.path,
      isDirectory: found.isDirectory(),
      unmounted: false,
    });
  });
}

async function serves(client: DaemonClient, device: number): Promise<boolean> {
  const { mountpoint } = await client.request({ verb: 'status' });
  if (mountpoint === null) return false;
  const root = await stat(mountpoint).catch(ignoreAsUnknown);
  return root?.dev === device;
}

const namesOf = (path: string): string[] => path.split('/').filter((name) => name !== '' && name !== '.');

/**
 * Returns the mount into which a path leads, and the names below its mount point. Links are followed only on the way to
 * the mount: those in it may differ from the snapshot's.
 */
async function belowMount(
  text: string,
  mounts: readonly MountView[],
): Promise<{ mount: MountView; names: string[] } | undefined> {
  const physical = await pathResolver();
  const names = namesOf(resolve(text));
  for (let count = 1; count <= names.length; count++) {
    const { path } = await physical(join('/', ...names.slice(0, count)));
    if (!mounts.some(({ mountpoint }) => `${path}/`.startsWith(`${mountpoint}/`))) continue;
    // A partition may be mounted inside the mount of another.
    const whole = join(path, ...names.slice(count));
    const around = mounts.filter(({ mountpoint }) => `${whole}/`.startsWith(`${mountpoint}/`));
    const [mount] = around.sort((a, b) => b.mountpoint.length - a.mountpoint.length);
    return mount && { mount, names: namesOf(whole.slice(mount.mountpoint.length)) };
  }
  return undefined;
}

export interface TypedPath extends LocatedPath {
  /** The mount point through which the path leads, if any. */
  readonly mountpoint?: string | undefined;
}

/** Converts a path into names from the root of the pool, or of its partition. @throws OperatingError EINVAL */
export async function inPool(text: string, mounts: readonly MountView[]): Promise<TypedPath> {
  if (text === '') refuse('EINVAL', 'the path is empty', 'Write / for the entire pool.');
  const below = mounts.length === 0 ? undefined : await belowMount(text, mounts);
  if (below !== undefined) {
    const located = await below.mount.locate(below.names);
    return { ...located, mountpoint: below.mount.mountpoint };
  }
  const names = namesOf(posix.normalize(text));
  if (names[0] === '..') throw new OperatingError('EINVAL', `${text} is outside the pool`, { path: text });
  return { names };
}
