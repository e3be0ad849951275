/**
 * When several commands find a pool closed at the same time, this lock lets one of them start the daemon while the
 * others wait and then use it. Starting a daemon for each would load the machine for a minute, only to have all but one
 * refused. A daemon that will mount or serve the pool takes the lock too (`open-ahead.ts`). The lock only orders the
 * contenders: the locks on the disks decide which process owns the pool (I9).
 */
import { autoClose } from '../../base/auto-close.js';
import { crashOnBug, isErrno } from '../../base/errors.js';
import { openNativeDirectory } from '../../data/disk/device/native-disk.js';
import { ensureFolder, poolPaths, type Folders } from '../../pool/config/folders.js';

/**
 * Runs `open` unless another process holds the lock. The lock is released when `open` settles or the process exits.
 * @returns undefined if another process holds the lock
 */
export async function withOpeningLock<T>(
  folders: Folders,
  pool: string,
  open: () => Promise<T>,
): Promise<T | undefined> {
  const { opening } = poolPaths(folders, pool);
  await ensureFolder(folders.run, true);
  await ensureFolder(opening, true);
  await using directory = autoClose(await openNativeDirectory(opening));
  // If locking fails for any other reason, proceed without the lock.
  const free = await directory.lock().then(
    () => true,
    (error: unknown) => {
      crashOnBug(error);
      return !isErrno(error, 'EBUSY');
    },
  );
  return free ? await open() : undefined;
}

/** Returns true if another process holds the lock. */
export async function isBeingOpened(folders: Folders, pool: string): Promise<boolean> {
  const wasFree = await withOpeningLock(folders, pool, async () => true);
  return wasFree === undefined;
}
