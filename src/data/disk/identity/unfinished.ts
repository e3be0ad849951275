/**
 * The marker on the disks of a pool that is being created, and the cleanup after an interrupted `init`.
 * `initialisePool` sets and clears the markers, `init` checks for them, and the daemon clears any that remain.
 *
 *   unused ──mark──▶ marked ──write superblock──▶ marked disk ──create the pool's voters, clear the mark──▶ disk
 *
 * A pool becomes usable when its first marker is durably cleared. Its definition is written only after that, and
 * `import` needs an unmarked disk. So if all of a pool's directories are marked or unused, the pool was never used and
 * holds no data.
 */
import { OperatingError } from '../../../base/errors.js';
import { forEachBounded, withDirectory, type DiskOpener, type OpenDirectory } from './disk-opener.js';
import type { Disk } from '../device/disk.js';
import type { Membership } from './membership.js';
import { UNFINISHED_MARK, checkUnused, readSuperblock, type SuperblockDirectory } from './superblock-file.js';
import { SUPERBLOCK_FILE } from './superblock.js';

/** Marks a directory, durably, before it gets its superblock. */
export async function markUnfinished(directory: SuperblockDirectory): Promise<void> {
  const file = await directory.open(UNFINISHED_MARK, { create: true, write: true });
  await file.close();
  await directory.syncDirectory('');
}

/** Durably removes the marker, if there is one. */
export async function clearMark(directory: SuperblockDirectory | Disk): Promise<void> {
  if (!(await directory.list('')).includes(UNFINISHED_MARK)) return;
  await directory.unlink(UNFINISHED_MARK);
  await directory.syncDirectory('');
}

/** Clears the markers of all disks once the pool has been created. */
export async function clearMarks(opener: DiskOpener, { members }: Membership): Promise<void> {
  await forEachBounded(members, ({ directory }) => withDirectory(opener, directory, clearMark));
}

/** Whether the directory has both a superblock and the marker. @throws OperatingError if it cannot be read. */
export async function isMarked(directory: SuperblockDirectory): Promise<boolean> {
  const names = await directory.list('');
  return names.includes(UNFINISHED_MARK) && names.includes(SUPERBLOCK_FILE);
}

/** Whether all of these disks are marked. One without the marker proves that the pool's creation was completed. */
export async function areAllMarked(opener: DiskOpener, paths: readonly string[]): Promise<boolean> {
  const marks = await Promise.all(paths.map((path) => withDirectory(opener, path, isMarked)));
  return marks.every(Boolean);
}

/**
 * If the disk at `path` belongs to a pool whose creation was interrupted, locks all that pool's directories and passes
 * them to `remove`. Every member must be present, and marked or unused. Otherwise the pool may be in use, and this does
 * nothing.
 * @throws OperatingError EBUSY if the pool is being created right now, the error of a failed read, or the error from
 * `remove`.
 */
export async function withUnfinished(
  opener: DiskOpener,
  path: string,
  remove: (directories: readonly string[]) => Promise<void>,
): Promise<void> {
  const membership = await withDirectory(opener, path, async (directory) =>
    (await isMarked(directory)) ? (await readSuperblock(directory)).membership : undefined,
  );
  if (membership === undefined) return;
  const opened: OpenDirectory[] = [];
  try {
    for (const { directory } of membership.members) {
      const found = await openIfThere(opener, directory);
      if (found === undefined) return;
      opened.push(found);
    }
    if (!(await allUnfinished(opened, membership))) return;
    for (const directory of opened) await directory.lock();
    // Check again under the locks, because their previous holder may have finished the pool.
    if (await allUnfinished(opened, membership)) await remove(opened.map(({ directory }) => directory));
  } finally {
    for (const directory of opened) await directory.close();
  }
}

async function openIfThere(opener: DiskOpener, path: string): Promise<OpenDirectory | undefined> {
  try {
    return await opener.openDirectory(path);
  } catch (error) {
    if (error instanceof OperatingError && error.code === 'ENOENT') return undefined;
    throw error;
  }
}

async function allUnfinished(directories: readonly OpenDirectory[], { poolId }: Membership): Promise<boolean> {
  for (const directory of directories) {
    if (await isMarked(directory)) {
      if ((await readSuperblock(directory)).membership.poolId !== poolId) return false;
    } else {
      try {
        await checkUnused(directory);
      } catch (error) {
        if (error instanceof OperatingError && (error.code === 'EEXIST' || error.code === 'ENOTEMPTY')) return false;
        throw error;
      }
    }
  }
  return true;
}
