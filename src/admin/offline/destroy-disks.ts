/**
 * Removes a pool's files from disks, in an order that can be resumed after a crash at any point:
 *
 *   disk ──rename the superblock──▶ retired ──remove the data──▶ ──remove the lock, then the renamed superblock──▶
 *   empty
 *
 * All disks are retired before any loses data. No release opens a retired disk, so a pool either has all its data or
 * does not mount. The renamed superblock still proves whose disk it is, and goes last.
 */
import { allSettled, asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import { LOCK_FILE } from '../../data/disk/device/native-disk.js';
import { readSuperblock, RETIRED_FILE } from '../../data/disk/identity/superblock-file.js';
import { SUPERBLOCK_FILE, type Superblock } from '../../data/disk/identity/superblock.js';
import { DISK_LAYOUT, listOwn, removeOwn, removeRegular, type OwnFileListing } from '../../pool/offline/own-files.js';
import { openPlace, describeDiskPath, type OpenDiskDirectory } from '../../data/disk/places.js';

/**
 * The names that are not reported as other files on a disk. They are neither a user's files nor part of `DISK_LAYOUT`.
 */
const NOT_REPORTED: ReadonlySet<string> = new Set([SUPERBLOCK_FILE, RETIRED_FILE, LOCK_FILE, 'lost+found']);

/** A disk that has been identified and locked. */
export interface DoomedDisk {
  readonly opened: OpenDiskDirectory;
  readonly superblock: Superblock;
  readonly retired: boolean;
  readonly listing: OwnFileListing;
}

async function identify(opened: OpenDiskDirectory): Promise<Pick<DoomedDisk, 'superblock' | 'retired'>> {
  const names = await opened.list('');
  if (names.includes(SUPERBLOCK_FILE)) return { superblock: await readSuperblock(opened), retired: false };
  if (!names.includes(RETIRED_FILE)) {
    throw new OperatingError('ENOENT', 'the directory holds no disk', { disk: opened.directory });
  }
  const renamed = { directory: opened.directory, open: () => opened.open(RETIRED_FILE) };
  return { superblock: await readSuperblock(renamed), retired: true };
}

/**
 * Opens, identifies and locks a disk, and lists its files. Nothing is written to a disk that `check` refuses. The
 * caller closes it.
 * @param check throws if the disk must not be touched
 * @throws OperatingError EBUSY if a process has the disk open; ENOENT if there is no disk; and whatever `check` throws
 */
export async function openDoomed(directory: string, check: (superblock: Superblock) => void): Promise<DoomedDisk> {
  const opened = await openPlace(directory).catch((error: unknown) => {
    if (!isErrno(error, 'ENOENT')) throw error;
    throw new OperatingError('ENOENT', 'the directory does not exist', { disk: directory });
  });
  try {
    const beforeLock = await identify(opened);
    check(beforeLock.superblock);
    await opened.lock();
    // The previous holder of the lock may have changed the disk.
    const identity = await identify(opened);
    check(identity.superblock);

    const listing = await listOwn(opened, DISK_LAYOUT);
    return {
      opened,
      ...identity,
      listing: { ...listing, others: listing.others.filter((path) => !NOT_REPORTED.has(path)) },
    };
  } catch (error) {
    await opened.close();
    throw error;
  }
}

/** The number of files that `destroyDisks` will remove from a disk. */
export function fileCount({ listing }: DoomedDisk): number {
  return listing.files.length + 2;
}

/**
 * Removes the pool's files from all the disks concurrently. Resolves with the absolute paths of the other files, which
 * were kept.
 * @param onFile is called for each file that has been dealt with
 * @throws OperatingError the first failure, once the other disks have finished that step
 */
export async function destroyDisks(disks: readonly DoomedDisk[], onFile: () => void): Promise<string[]> {
  const kept = disks.flatMap(({ opened, listing }) =>
    listing.others.map((path) => describeDiskPath(opened.directory, path)),
  );
  await onAll(disks, async ({ opened, retired }) => {
    if (!retired) await opened.rename(SUPERBLOCK_FILE, RETIRED_FILE);
    // An earlier run may have been killed between its rename and its sync.
    await opened.syncDirectory('');
  });
  await onAll(disks, async ({ opened, listing }) => {
    await removeOwn(opened, listing, (path, removed) => {
      if (!removed) kept.push(describeDiskPath(opened.directory, path));
      onFile();
    });
    for (const name of [LOCK_FILE, RETIRED_FILE]) {
      await removeRegular(opened, name);
      await opened.syncDirectory('');
      onFile();
    }
    if ('erase' in opened) await opened.erase();
  });
  return kept.sort();
}

async function onAll(disks: readonly DoomedDisk[], step: (disk: DoomedDisk) => Promise<void>): Promise<void> {
  for (const outcome of await allSettled(disks.map(step))) {
    if (outcome.status === 'fulfilled') continue;
    const { code, message, disk } = asOperatingError(outcome.reason);
    throw new OperatingError(code, `the pool is only partly destroyed: ${message}`, {
      disk,
      hint: 'Correct the cause and run the command again. To continue without this disk, unmount its file system first.',
    });
  }
}
