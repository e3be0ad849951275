/**
 * Locks that keep two processes of one machine from using the same local files. The kernel releases them when their
 * holder dies.
 */
import { join } from 'node:path';
import { openNativeDirectory } from '../../../data/disk/device/native-disk.js';
import { ensureFolder, type Folders } from '../../../pool/config/folders.js';

export interface LocalLock {
  close(): Promise<void>;
}

/**
 * Takes one of the locks of a pool on this machine.
 * @param what `node` admits one node for a cluster, `replica` one user for a partition's working replica, and `mount`
 * one mount
 * @throws OperatingError EBUSY if another process holds the lock
 */
export async function takeLocalLock(
  { state }: Folders,
  pool: string,
  what: 'node' | 'replica' | 'mount',
): Promise<LocalLock> {
  const path = join(state, 'locks', `${pool}.${what}`);
  await ensureFolder(path, false);
  const directory = await openNativeDirectory(path);
  try {
    await directory.lock();
    return directory;
  } catch (error) {
    await directory.close();
    throw error;
  }
}
