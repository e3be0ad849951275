/**
 * Lets a mount outlive its daemon. The kernel keeps a mount while any process has its FUSE connection open, and
 * programs that use the mount wait in the meantime.
 *
 * For `ostraka restart`, the daemon executes the next one with execve(2) and passes the connection along. For a crash,
 * it has deposited the connection with systemd or the keeper (native/fuse/keeper.cc), which passes it to the next
 * daemon (the descriptor store of sd_notify(3)). The state that the next daemon needs is in shared memory
 * (frontend/fuse/session/mount-state.ts).
 */
import { Buffer } from 'node:buffer';
import { closeSync } from 'node:fs';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { systemRandom } from '../../base/async/clock.js';
import { createCipher, type MessageCipher } from '../../base/crypto/message-cipher.js';
import type { PoolKeys } from '../../base/crypto/pool-keys.js';
import { asOperatingError, errnoName, OperatingError, orElse } from '../../base/errors.js';
import { nativeIo } from '../../base/native/native-io.js';
import {
  WRITE_JOURNAL_BYTES,
  WRITE_JOURNAL_BYTES_MIN,
  WriteJournalRing,
} from '../../engine/namespace/inodes/write-journal.js';
import {
  MOUNT_STATE_BYTES,
  MOUNT_STATE_BYTES_MIN,
  MountState,
  WRITTEN_BYTES,
} from '../../frontend/fuse/session/mount-state.js';
import { OUTDATED_BYTES, OutdatedRecords } from '../../frontend/fuse/session/outdated-records.js';
import { decodeInode, encodeInode, type InodeRow } from '../../metadata/index/schema/inode-row.js';
import type { LogPoint } from '../../metadata/quorum/api/state-machine.js';
import type { Folders, PoolIdentity } from '../config/folders.js';
import { adoptSharedPath, sharedPath } from '../config/shared-files.js';
import type { KeptListeners } from './kept-listeners.js';
import { createKeyDescriptor, KEY_DESCRIPTOR } from './key-descriptor.js';
import { ignoreOptionalStep } from '../../base/expected-errors.js';

/** The environment variable that passes the connection's descriptor across execve(2). */
const CONNECTION = 'OSTRAKA_CONNECTION';
/** The environment variable that is non-empty if the last daemon received a stop request during the handover. */
const STOP = 'OSTRAKA_STOP';
/** The environment variables that name a connection for this process id. */
const PASSING = [CONNECTION, STOP, 'LISTEN_PID', 'LISTEN_FDS', 'LISTEN_FDNAMES'];
/** The connection's name in systemd's descriptor store. */
export const CONNECTION_NAME = 'ostraka-connection';
/** sd_listen_fds(3): the first descriptor that systemd passes. */
const LISTEN_FDS_START = 3;

/** The most deleted inodes that are passed on. This many exist only briefly, during a mass deletion. */
const GHOSTS_MAX = 10_000;

/** What an earlier daemon left. */
export interface Takeover {
  /** The earlier daemon's connection to the kernel. */
  readonly connection: number;
  /** True if the earlier daemon handed the mount over deliberately, with nothing unsaved. */
  readonly planned: boolean;
  /** True if the earlier daemon was asked to unmount. */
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

/** Returns the mount that this process must take over, or undefined if there is none. */
export function findTakeover(env: NodeJS.ProcessEnv, pid: number): Takeover | undefined {
  if (env[CONNECTION] !== undefined) {
    return { connection: Number(env[CONNECTION]), planned: true, stop: (env[STOP] ?? '') !== '' };
  }
  const connection = storedDescriptor(env, pid, CONNECTION_NAME);
  return connection === undefined ? undefined : { connection, planned: false, stop: false };
}

/** Returns the descriptor that systemd or the keeper has passed to this process under a name. */
export function storedDescriptor(env: NodeJS.ProcessEnv, pid: number, name: string): number | undefined {
  if (env.LISTEN_PID !== String(pid)) return undefined;
  const place = (env.LISTEN_FDNAMES ?? '').split(':').indexOf(name);
  return place < 0 ? undefined : LISTEN_FDS_START + place;
}

/** Converts an environment to the form that execve(2) takes. */
export function environmentWords(env: NodeJS.ProcessEnv): string[] {
  return Object.entries(env).map(([name, value = '']) => `${name}=${value}`);
}

/**
 * Replaces this process with the next daemon. Returns only on failure, with the error, and the mount is then dead.
 * @param next without a connection, the next daemon mounts the pool again
 * @param command program, options and main module
 */
export function execNextDaemon(
  next: {
    readonly connection: number | undefined;
    readonly stop: boolean;
    readonly keys?: PoolKeys | undefined;
    readonly listeners?: KeptListeners;
  },
  command: readonly string[],
): OperatingError {
  const { connection, stop, keys, listeners } = next;
  process.chdir('/');
  const [program = ''] = command;
  const words = [...command, ...process.argv.slice(2)];
  const passed = connection === undefined ? {} : { [CONNECTION]: String(connection), [STOP]: stop ? '1' : '' };
  // The priority survives execve(2). Reset it, because the next daemon raises its main thread above its other threads
  // again.
  nativeIo().restorePriority();
  const key = keys && createKeyDescriptor(keys);
  // The descriptors that this process was given are closed or passed anew, and their numbers may be in use again.
  const inherited = Object.fromEntries(Object.entries(process.env).filter(([name]) => !PASSING.includes(name)));
  const environment = environmentWords({
    ...inherited,
    ...passed,
    ...listeners?.environment,
    ...(key !== undefined && { [KEY_DESCRIPTOR]: String(key) }),
  });
  const status = nativeIo().exec(
    program,
    words,
    environment,
    connection ?? -1,
    key ?? -1,
    ...(listeners?.descriptors ?? []),
  );
  // Close the connection now. A hung thread may keep this process from exiting, and programs on the mount must not wait
  // for it.
  if (connection !== undefined) closeSync(connection);
  return new OperatingError(errnoName(-status), 'the next daemon could not be executed, so the mount ends', {
    path: program,
  });
}

/**
 * Maps the shared memory in which a mount keeps the state for its next daemon. The caller owns the pool.
 * @param inherited use the state that the last daemon left, instead of a new one
 * @param recovered a pool without a majority records the point that it shows, because returning voters may hold later
 * changes
 * @throws OperatingError ENOSPC, EPERM and others, if the memory cannot be mapped
 */
export async function openMountState(
  folders: Folders,
  pool: PoolIdentity,
  inherited: boolean,
  recovered?: RecoveredState,
  keys?: PoolKeys,
): Promise<MountState> {
  const path = await adoptSharedPath(folders, pool, 'mount');
  if (!inherited) await removeMountState(folders, pool);
  const view = await sharedPath(folders, pool, 'view');
  if (recovered?.writable === false) await writeFile(view, viewText(recovered.point), { mode: 0o600 });
  else await rm(view, { force: true });
  const map = (file: string, bytes: number, bytesMin = bytes): ArrayBuffer => {
    const memory = nativeIo().mapShared(file, bytes);
    if (typeof memory !== 'number') return memory;
    // There is no room for the full size, or an earlier version created a smaller file.
    if (bytesMin < bytes) return map(file, bytesMin);
    throw new OperatingError(errnoName(-memory), 'the state of the mount cannot be mapped into memory', { path: file });
  };
  // Map the fixed-size files first, because the others can fall back to a smaller size.
  const written = map(await adoptSharedPath(folders, pool, 'written'), WRITTEN_BYTES);
  const outdated = map(await adoptSharedPath(folders, pool, 'outdated'), OUTDATED_BYTES);
  const state = map(path, MOUNT_STATE_BYTES, MOUNT_STATE_BYTES_MIN);
  const journal = map(await sharedPath(folders, pool, 'writes'), WRITE_JOURNAL_BYTES, WRITE_JOURNAL_BYTES_MIN);
  return new MountState(
    state,
    !inherited,
    written,
    new OutdatedRecords(outdated, stateCipher(keys)),
    new WriteJournalRing(journal, stateCipher(keys)),
  );
}

/**
 * Shared memory can be swapped to a disk, and outlives the daemon, so the names and attributes in it are sealed (I13).
 */
function stateCipher(keys: PoolKeys | undefined): MessageCipher | undefined {
  return createCipher('mount-state', { keys, random: systemRandom });
}

/** Deletes the shared state of a mount that has ended. */
export async function removeMountState(folders: Folders, pool: PoolIdentity): Promise<void> {
  for (const kind of ['mount', 'written', 'writes', 'outdated', 'ghosts', 'view'] as const) {
    await rm(await adoptSharedPath(folders, pool, kind), { force: true });
  }
}

function viewText({ position, chain }: LogPoint): string {
  return `${position} ${Buffer.from(chain).toString('hex')}`;
}

/** Returns whether the last daemon, lacking a majority, showed another point of the history than the recovered one. */
export async function viewChanged(folders: Folders, pool: PoolIdentity, { point }: RecoveredState): Promise<boolean> {
  const path = await sharedPath(folders, pool, 'view');
  try {
    const shown = await readFile(path, 'latin1');
    return shown !== viewText(point);
  } catch (thrown) {
    // A file that cannot be read may name any point.
    return asOperatingError(thrown).code !== 'ENOENT';
  }
}

/**
 * Saves the deleted inodes that programs still refer to (`PoolNamespace.ghosts`). Each line has an inode number and its
 * row in base64. After a crash there is no such file, and those inodes fail with ESTALE.
 */
export async function keepGhosts(
  folders: Folders,
  pool: PoolIdentity,
  ghosts: readonly InodeRow[],
  keys?: PoolKeys,
): Promise<void> {
  const cipher = stateCipher(keys);
  const stored = (row: InodeRow): Buffer =>
    cipher?.seal(encodeInode(row), Buffer.from(String(row.ino))) ?? encodeInode(row);
  const lines = ghosts.slice(0, GHOSTS_MAX).map((row) => `${row.ino} ${stored(row).toString('base64')}\n`);
  await writeFile(await sharedPath(folders, pool, 'ghosts'), lines.join(''), { mode: 0o600 }).catch(ignoreOptionalStep);
}

/** Reads and deletes the file that `keepGhosts` wrote. */
export async function takeGhosts(folders: Folders, pool: PoolIdentity, keys?: PoolKeys): Promise<InodeRow[]> {
  const path = await adoptSharedPath(folders, pool, 'ghosts');
  const lines = (await readFile(path, 'latin1').catch(orElse(''))).split('\n').slice(0, -1);
  await rm(path, { force: true });
  const cipher = stateCipher(keys);
  return lines.flatMap((line) => {
    const [ino = '', row = ''] = line.split(' ');
    const stored = Buffer.from(row, 'base64');
    const encoded = cipher === undefined ? stored : cipher.unseal(stored, Buffer.from(ino));
    return encoded === undefined ? [] : [decodeInode(Number(ino), encoded)];
  });
}
