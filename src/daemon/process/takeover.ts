/**
 * How a mount outlives its daemon. The kernel keeps a mount for as long as anybody has its connection open, and lets programs there wait meanwhile. A daemon that is to be
 * replaced (`ostraka restart`) becomes the next one by execve(2) and leaves it the connection. One that dies has left it with what started it, systemd or our own keeper
 * (native/fuse/keeper.cc), which gives it to the next one (file descriptor store, sd_notify(3)). What that must know beside the pool lies in shared memory (frontend/fuse/session/mount-state.ts).
 */
import { Buffer } from 'node:buffer';
import { closeSync } from 'node:fs';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { errnoName, ignoreFailure, OperatingError, orElse } from '../../base/errors.js';
import { nativeIo } from '../../base/native/native-io.js';
import { MOUNT_STATE_BYTES, MOUNT_STATE_BYTES_MIN, MountState, WRITTEN_BYTES } from '../../frontend/fuse/session/mount-state.js';
import { decodeInode, encodeInode, type InodeRow } from '../../index/schema/inode-row.js';
import type { LogPoint } from '../../quorum/api/state-machine.js';
import type { Folders, PoolIdentity } from '../config/folders.js';
import { adoptSharedPath, sharedPath } from '../config/shared-files.js';

/** The connection's descriptor, for a process that this one became. */
const CONNECTION = 'OSTRAKA_CONNECTION';
/** Not empty: somebody asked the last daemon for a stop when it could not do that any more. */
const STOP = 'OSTRAKA_STOP';
/** Its name in systemd's store. */
export const CONNECTION_NAME = 'ostraka-connection';
/** sd_listen_fds(3): the first descriptor that systemd passes. */
const LISTEN_FDS_START = 3;

/** There are as many only for a moment, while very many files are deleted. */
const GHOSTS_MAX = 10_000;

/** What an earlier daemon left. */
export interface Takeover {
  /** Its connection to the kernel. */
  readonly connection: number;
  /** It ended in order, with nothing unsaved. */
  readonly planned: boolean;
  /** It was asked to unmount. */
  readonly stop: boolean;
}

/** The state that recovery found, as far as the kernel's cache of an inherited mount depends on it. */
export interface RecoveredState {
  /** The end of the recovered history. */
  readonly point: LogPoint;
  /** The log has a majority. */
  readonly writable: boolean;
  /** Changes are gone that the last daemon may have shown. */
  readonly lostChanges: boolean;
}

/** The mount that this process is to go on with; undefined: none. */
export function takeoverOf(env: NodeJS.ProcessEnv, pid: number): Takeover | undefined {
  if (env[CONNECTION] !== undefined) return { connection: Number(env[CONNECTION]), planned: true, stop: (env[STOP] ?? '') !== '' };
  if (env.LISTEN_PID !== String(pid)) return undefined;
  const place = (env.LISTEN_FDNAMES ?? '').split(':').indexOf(CONNECTION_NAME);
  return place < 0 ? undefined : { connection: LISTEN_FDS_START + place, planned: false, stop: false };
}

/** An environment as execve(2) takes it. */
export function environmentWords(env: NodeJS.ProcessEnv): string[] {
  return Object.entries(env).map(([name, value = '']) => `${name}=${value}`);
}

/**
 * This process becomes the next daemon of the same mount. Comes back only with an error; the mount has ended then.
 * @param next without a connection the next daemon mounts the pool again
 * @param command program, options, main module
 */
export function execNextDaemon(
  next: { readonly connection: number | undefined; readonly stop: boolean },
  command: readonly string[],
): OperatingError {
  const { connection, stop } = next;
  process.chdir('/');
  const [program = ''] = command;
  const words = [...command, ...process.argv.slice(2)];
  const passed = connection === undefined ? {} : { [CONNECTION]: String(connection), [STOP]: stop ? '1' : '' };
  // Priority stays across execve(2), and the next daemon goes before its own threads again.
  nativeIo().stayBehind();
  const status = nativeIo().become(program, words, environmentWords({ ...process.env, ...passed }), connection ?? -1);
  // Also where this process cannot end, for a thread that hangs: who uses the mount must not wait for that.
  if (connection !== undefined) closeSync(connection);
  return new OperatingError(errnoName(-status), 'this process cannot become the next daemon, and the mount ends', { path: program });
}

/**
 * The memory in which a mount keeps what its next daemon must know. The caller owns the pool.
 * @param inherited as the last daemon left it; otherwise it is new
 * @param recovered a pool without a majority records the point that it shows, because returning voters may hold later changes
 * @throws OperatingError ENOSPC, EPERM and others: there is none
 */
export async function openMountState(
  folders: Folders,
  pool: PoolIdentity,
  inherited: boolean,
  recovered?: RecoveredState,
): Promise<MountState> {
  const path = await adoptSharedPath(folders, pool, 'mount');
  if (!inherited) await removeMountState(folders, pool);
  const view = await sharedPath(folders, pool, 'view');
  if (recovered?.writable === false) await writeFile(view, viewText(recovered.point), { mode: 0o600 });
  else await rm(view, { force: true });
  const map = (file: string, bytes: number, bytesMin = bytes): ArrayBuffer => {
    const memory = nativeIo().mapShared(file, bytes);
    if (typeof memory !== 'number') return memory;
    // There is no room for all, or an earlier version made it.
    if (bytesMin < bytes) return map(file, bytesMin);
    throw new OperatingError(errnoName(-memory), 'the state of the mount cannot be mapped into memory', { path: file });
  };
  // First what takes its room in any case.
  const written = map(await adoptSharedPath(folders, pool, 'written'), WRITTEN_BYTES);
  return new MountState(map(path, MOUNT_STATE_BYTES, MOUNT_STATE_BYTES_MIN), !inherited, written);
}

/** The mount is gone. */
export async function removeMountState(folders: Folders, pool: PoolIdentity): Promise<void> {
  for (const kind of ['mount', 'written', 'ghosts', 'view'] as const) await rm(await adoptSharedPath(folders, pool, kind), { force: true });
}

function viewText({ position, chain }: LogPoint): string {
  return `${position} ${Buffer.from(chain).toString('hex')}`;
}

/** Did the last daemon show another point of the history than this one, because it had no majority? */
export async function viewChanged(folders: Folders, pool: PoolIdentity, { point }: RecoveredState): Promise<boolean> {
  const shown = await readFile(await sharedPath(folders, pool, 'view'), 'latin1').catch(ignoreFailure);
  return shown !== undefined && shown !== viewText(point);
}

/** Writes down what somebody holds on to that is gone (`PoolNamespace.ghosts`): an inode's number and its row, in base64, a line. After a crash nobody knows of them: ESTALE. */
export async function keepGhosts(folders: Folders, pool: PoolIdentity, ghosts: readonly InodeRow[]): Promise<void> {
  const lines = ghosts.slice(0, GHOSTS_MAX).map((row) => `${row.ino} ${encodeInode(row).toString('base64')}\n`);
  await writeFile(await sharedPath(folders, pool, 'ghosts'), lines.join(''), { mode: 0o600 }).catch(ignoreFailure);
}

/** What the last daemon wrote down, once. */
export async function takeGhosts(folders: Folders, pool: PoolIdentity): Promise<InodeRow[]> {
  const path = await adoptSharedPath(folders, pool, 'ghosts');
  const lines = (await readFile(path, 'latin1').catch(orElse(''))).split('\n').slice(0, -1);
  await rm(path, { force: true });
  return lines.map((line) => {
    const [ino = '', row = ''] = line.split(' ');
    return decodeInode(Number(ino), Buffer.from(row, 'base64'));
  });
}
