/**
 * The interface for opening directories and disks. ../places.ts implements it for real directories, and
 * test/support/simulated/opener.ts for simulated ones, so that `init`, `import` and the disk set run unchanged on both.
 */
import { autoClose } from '../../../base/auto-close.js';
import type { Uuid } from '../../../base/data/ids.js';
import type { Disk } from '../device/disk.js';
import type { SuperblockDirectory } from './superblock-file.js';

/** The number of directories that are inspected concurrently. Each uses threads while it is open. */
const DISK_INSPECTIONS_MAX = 16;

/** An open directory, which need not be a disk. */
export interface OpenDirectory extends SuperblockDirectory {
  /** Takes the exclusive lock (I9). Rejects with EBUSY, naming the owner's pid. */
  lock(): Promise<void>;
  close(): Promise<void>;
}

/** Reads a disk's id, and rejects if it is not the expected disk. */
export type IdentifyDisk = (directory: SuperblockDirectory) => Promise<Uuid>;

export interface DiskOpener {
  /** Opens a directory without writing or locking anything. Rejects with errors such as ENOENT, ENOTDIR or EACCES. */
  openDirectory(path: string): Promise<OpenDirectory>;
  /**
   * Opens, identifies and then locks a disk. Rejects with the error from `identify`, or with EBUSY. Each probe calls
   * `identify` again.
   * @param forReading also accepts a disk whose file system is read-only
   */
  openDisk(path: string, identify: IdentifyDisk, forReading: boolean): Promise<Disk>;
}

/** Whether a disk's `directory` is the address of a store, such as s3://BUCKET/PREFIX, and not a path. */
export function isStoreAddress(directory: string): boolean {
  return /^[a-z][a-z0-9]*:\/\//.test(directory);
}

/** Opens a directory, calls `use`, and closes the directory. */
export async function withDirectory<T>(
  opener: DiskOpener,
  path: string,
  use: (directory: OpenDirectory) => Promise<T>,
): Promise<T> {
  await using directory = autoClose(await opener.openDirectory(path));
  return await use(directory);
}

/** Runs `action` for each item with bounded concurrency, and returns the results in order. */
export async function forEachBounded<T, R>(items: readonly T[], action: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  for (let from = 0; from < items.length; from += DISK_INSPECTIONS_MAX) {
    results.push(...(await Promise.all(items.slice(from, from + DISK_INSPECTIONS_MAX).map(action))));
  }
  return results;
}
