/**
 * Of several commands that find a pool closed at one moment one starts its daemon, and the others wait for that and work through it. As many daemons would keep the
 * machine busy for a minute, to be refused in the end. Saves work, and no more: who owns the pool is decided by the locks of its disks (I9).
 */
import { crashOnBug, isErrno } from '../../base/errors.js';
import { openNativeDirectory } from '../../disk/device/native-disk.js';
import { ensureFolder, poolPaths, type Folders } from '../config/folders.js';

/**
 * Runs `open` unless another command is at it. Its turn ends with it, or with the process, however that ends.
 * @returns undefined: another one is at it
 */
export async function withOpeningLock<T>(folders: Folders, pool: string, open: () => Promise<T>): Promise<T | undefined> {
  const { opening } = poolPaths(folders, pool);
  await ensureFolder(folders.run, true);
  await ensureFolder(opening, true);
  const turn = await openNativeDirectory(opening);
  try {
    // Where it cannot be locked for another reason, it is done without.
    const free = await turn.lock().then(
      () => true,
      (error: unknown) => {
        crashOnBug(error);
        return !isErrno(error, 'EBUSY');
      },
    );
    return free ? await open() : undefined;
  } finally {
    await turn.close();
  }
}
