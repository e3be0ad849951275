/**
 * Keeps programs from writing into the bare directory of a mount point, where their files would miss the pool.
 *
 * A lock ends only when the pool no longer belongs there, because a program may have entered the bare directory between
 * two mounts. A lasting lock stays for as long as the pool is set up to mount there at boot. A temporary one begins
 * with the first exchange of mounts, and ends with the unmount.
 *
 * Root makes the directory immutable (native/fuse/mountpoint-lock.h). Other users can only remove the search
 * permission. They cannot reach a directory that a mount covers, and fusermount3 needs that permission for the moment
 * in which it mounts.
 */
import { chmod, stat, type FileHandle } from 'node:fs/promises';
import { asOperatingError, orElse, OperatingError } from '../../base/errors.js';
import { ignoreCodes } from '../../base/expected-errors.js';
import { changeMountpointLock } from '../../base/native/native-fuse.js';
import { listMountsAtPath } from './mount-table.js';
import { mayMount } from './stale-mount.js';

const PERMISSION_BITS = 0o7777;
/** Without the write permission alone, rsync and tar would enter the directory and set its mode. */
const SEARCH_BITS = 0o111;
const READ_BITS = 0o444;
const OWNER_SEARCH_BIT = 0o100;
/** The sticky bit marks a user's lock as temporary. */
const TEMPORARY_BIT = 0o1000;

const isLocked = (mode: number): boolean => (mode & SEARCH_BITS) === 0;
const locked = (mode: number): number => mode & ~SEARCH_BITS & ~TEMPORARY_BIT;

/** Whoever may read the directory may search it again. */
function unlocked(mode: number): number {
  const searchBits = ((mode & READ_BITS) >> 2) | OWNER_SEARCH_BIT;
  return isLocked(mode) ? (mode | searchBits) & ~TEMPORARY_BIT : mode;
}

async function changeMode(path: string, change: (mode: number) => number): Promise<void> {
  if ((await listMountsAtPath(path)).length > 0) {
    throw new OperatingError('EBUSY', 'a mount covers the directory', { path });
  }
  try {
    const mode = (await stat(path)).mode & PERMISSION_BITS;
    if (change(mode) !== mode) await chmod(path, change(mode));
  } catch (thrown) {
    throw asOperatingError(thrown, { path });
  }
}

/**
 * Sets a lasting lock.
 * @param path absolute, without symbolic links, as in all functions here
 * @throws OperatingError ENOTEMPTY if root has locked a directory that has entries; EPERM, ENOTTY and others
 */
export async function lockMountpoint(path: string): Promise<void> {
  if (mayMount()) await changeMountpointLock(path, 'lock');
  else await changeMode(path, locked);
}

/** Removes our lock of either kind. @throws OperatingError */
export async function unlockMountpoint(path: string): Promise<void> {
  if (mayMount()) await changeMountpointLock(path, 'unlock');
  else await changeMode(path, unlocked);
}

/** Sets a temporary lock unless there is a lasting one, and returns whether nothing can be written there now. */
export function lockUntilUnmounted(path: string): Promise<boolean> {
  const locking = mayMount()
    ? changeMountpointLock(path, 'lock-temporarily')
    : changeMode(path, (mode) => (isLocked(mode) ? mode : locked(mode) | TEMPORARY_BIT));
  return locking.then(() => true, orElse(false));
}

/**
 * Removes the temporary lock of a mount point. Does nothing while a mount, even a dead one, is there. A caller that may
 * not remove the lock has not set it.
 */
export async function endTemporaryLock(path: string): Promise<void> {
  const end = async (): Promise<void> => {
    if (!mayMount()) await changeMode(path, (mode) => ((mode & TEMPORARY_BIT) === 0 ? mode : unlocked(mode)));
    else if ((await listMountsAtPath(path)).length === 0) await changeMountpointLock(path, 'unlock-temporary');
  };
  await end().catch(orElse(undefined));
}

/** Returns whether the directory is immutable and empty, or undefined for a user other than root. */
export async function isMountpointLocked(path: string): Promise<boolean | undefined> {
  return mayMount() ? changeMountpointLock(path, 'test').then(() => true, orElse(false)) : undefined;
}

/** Lifts root's temporary lock while `action` runs, and sets one afterwards. */
export async function withoutTemporaryLock<T>(path: string, action: () => Promise<T>): Promise<T> {
  await changeMountpointLock(path, 'unlock-temporary').catch(orElse(undefined));
  try {
    return await action();
  } finally {
    await lockUntilUnmounted(path);
  }
}

/** Lifts a user's lock of a directory, if it has one, while `action` runs. */
export async function withoutUserLock<T>(directory: FileHandle, action: () => Promise<T>): Promise<T> {
  const mode = (await directory.stat()).mode & PERMISSION_BITS;
  if (!isLocked(mode)) return action();
  // fusermount3 refuses the directory of another user with its own message.
  await directory.chmod(mode | OWNER_SEARCH_BIT).catch(ignoreCodes('EPERM'));
  try {
    return await action();
  } finally {
    await directory.chmod(mode).catch(ignoreCodes('EPERM'));
  }
}
