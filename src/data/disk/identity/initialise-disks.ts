/**
 * Turns directories into disks: all the disks of a new pool or none of them, or one more disk of an open pool. No other
 * code creates a disk's first superblock. Only `init` and the disk set's `changeMembership` call it.
 */
import { isAbsolute } from 'node:path';
import type { KeySlotList } from '../../../base/crypto/key-slot-format.js';
import { crashOnBug, OperatingError } from '../../../base/errors.js';
import { isStoreAddress, type DiskOpener, type OpenDirectory } from './disk-opener.js';
import { ENCRYPTION_FEATURE } from './features.js';
import type { Membership } from './membership.js';
import {
  UNFINISHED_FILE,
  UNFINISHED_MARK,
  checkUnused,
  createSuperblock,
  holdsOnlySuperblock,
  readSuperblock,
} from './superblock-file.js';
import { markUnfinished } from './unfinished.js';
import { SUPERBLOCK_FILE, type PermanentSettings, type Superblock } from './superblock.js';

export interface InitialiseOptions {
  readonly opener: DiskOpener;
  /**
   * The members' directories become the disks. They must be absolute paths, exist, and be empty apart from
   * `lost+found`.
   */
  readonly membership: Membership;
  readonly settings: PermanentSettings;
  /** ISO 8601, UTC. */
  readonly created: string;
  /** Given for an encrypted pool. */
  readonly keySlots?: KeySlotList | undefined;
}

/**
 * Checks and locks all directories, and then writes their superblocks durably. If one write fails, the earlier ones are
 * undone. The disks stay marked as unfinished until `clearMarks`.
 * @throws OperatingError ENOENT, ENOTDIR or EACCES if a directory cannot be opened; EEXIST if it is already a disk;
 *   ENOTEMPTY; EBUSY if it is locked or given twice; EINVAL if a path is not absolute; or the error of a failed write.
 */
export async function initialiseDisks({
  opener,
  membership,
  settings,
  created,
  keySlots,
}: InitialiseOptions): Promise<void> {
  const encryption = keySlots && { features: [ENCRYPTION_FEATURE], keySlots };
  const opened: OpenDirectory[] = [];
  const written: OpenDirectory[] = [];
  try {
    for (const { directory } of membership.members) {
      checkAbsolute(directory);
      opened.push(await opener.openDirectory(directory));
    }
    for (const directory of opened) await checkUnused(directory);
    for (const directory of opened) await directory.lock();
    // Check again under the locks. Another `init` may have run in between, and the rollback below must remove only our
    // own files.
    for (const directory of opened) await checkUnused(directory);
    for (const [index, { id, number }] of membership.members.entries()) {
      const directory = opened[index];
      if (!directory) continue;
      written.push(directory);
      await markUnfinished(directory);
      await createSuperblock(directory, {
        diskId: id,
        diskNumber: number,
        created,
        settings,
        membership,
        ...encryption,
      });
    }
  } catch (error) {
    for (const directory of written) await removeSuperblock(directory);
    throw error;
  } finally {
    for (const directory of opened) await directory.close();
  }
}

/**
 * Makes a directory a disk of an open pool, and resolves with the locked directory. If an interrupted attempt left only
 * a superblock of this pool there, that superblock is replaced.
 * @throws OperatingError as `initialiseDisks` does.
 */
export async function makeDisk(opener: DiskOpener, path: string, superblock: Superblock): Promise<OpenDirectory> {
  checkAbsolute(path);
  const directory = await opener.openDirectory(path);
  try {
    const check = async (): Promise<boolean> => {
      const unfinished = await isUnfinished(directory, superblock);
      if (!unfinished) await checkUnused(directory, superblock.membership);
      return unfinished;
    };
    await check();
    await directory.lock();
    if (await check()) await directory.unlink(SUPERBLOCK_FILE);
    await createSuperblock(directory, superblock);
    return directory;
  } catch (error) {
    await directory.close();
    throw error;
  }
}

function checkAbsolute(path: string): void {
  if (!isAbsolute(path) && !isStoreAddress(path)) {
    throw new OperatingError('EINVAL', `not an absolute path: ${path}`, { path });
  }
}

/** Whether the directory holds nothing but a superblock of this pool for a disk that is not a member. */
async function isUnfinished(directory: OpenDirectory, { membership }: Superblock): Promise<boolean> {
  if (!(await holdsOnlySuperblock(directory))) return false;
  const found = await readSuperblock(directory);
  const { members, poolId } = membership;
  return found.membership.poolId === poolId && !members.some(({ id }) => id === found.diskId);
}

/** Removes the files that this call created, as far as the disk allows. */
async function removeSuperblock(directory: OpenDirectory): Promise<void> {
  for (const name of [SUPERBLOCK_FILE, UNFINISHED_FILE, UNFINISHED_MARK]) {
    try {
      await directory.unlink(name);
      await directory.syncDirectory('');
    } catch (thrown) {
      crashOnBug(thrown);
      // The file does not exist or the disk is failing. The caller reports the original error.
    }
  }
}
