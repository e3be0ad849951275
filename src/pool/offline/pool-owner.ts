/**
 * Keeps a user's pool usable for that user. The owner of a disk is the owner of its lock file, and native/io creates
 * everything else on the disk as that user. This file extends that to new disks, and recognises a pool in which root
 * has left files of its own.
 */
import { access, constants, lstat } from 'node:fs/promises';
import { join } from 'node:path';
import { autoClose } from '../../base/auto-close.js';
import { asOperatingError, OperatingError, orElse } from '../../base/errors.js';
import { otherOwner, prepareFile } from '../../base/owned-files.js';
import { shellWordForMessage } from '../../base/printable.js';
import { ownUid, poolPaths, type Folders } from '../config/folders.js';
import type { PoolDefinition } from '../config/pool-definition.js';
import { LOCK_FILE, openNativeDirectory } from '../../data/disk/device/native-disk.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import { workingFiles } from '../../metadata/index/sqlite/working-files.js';
import { DISK_LAYOUT, listOwn } from './own-files.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/**
 * If root adds a disk to a user's pool, this makes the user its owner. It never gives the directory away, because a
 * request may name any.
 * @param disks the directories of the pool's disks that answer
 * @throws OperatingError EACCES if the directory is not that user's
 */
export async function claimForOwner(directory: string, disks: readonly string[], dryRun: boolean): Promise<void> {
  const local = disks.filter((disk) => !isStoreAddress(disk));
  const [owner, ...others] = await Promise.all(local.map((disk) => otherOwner(join(disk, LOCK_FILE))));
  if (isStoreAddress(directory) || owner === undefined || others.some((other) => other?.uid !== owner.uid)) return;
  if ((await otherOwner(directory))?.uid !== owner.uid) {
    throw new OperatingError('EACCES', `the pool belongs to user ${owner.uid}, but the new disk does not`, {
      path: directory,
      hint: `Give it to that user first: chown ${owner.uid} ${shellWordForMessage(directory)}`,
    });
  }
  if (!dryRun) await prepareFile(join(directory, LOCK_FILE));
}

/**
 * Returns the first path on a disk that this user may not open. Segments are too many to try, and every start writes
 * other files too.
 */
async function deniedOn(directory: string): Promise<string | undefined> {
  await using disk = autoClose(await openNativeDirectory(directory));
  try {
    const { files, others } = await listOwn(disk, DISK_LAYOUT);
    for (const path of [...others.filter((name) => name.startsWith('ostraka.')), ...files]) {
      if (path.startsWith('segments/')) continue;
      const file = await disk.open(path);
      await file.close();
    }
    return undefined;
  } catch (thrown) {
    const { code, path = '' } = asOperatingError(thrown);
    return code === 'EACCES' ? join(directory, path) : undefined;
  }
}

/**
 * Refuses a user's pool in which root has left files that the user cannot open. The pool must be closed.
 * @throws OperatingError EACCES, with the remedy, if this user may not open files that belong to root
 */
export async function refuseFilesOfRoot(folders: Folders, { name, poolId, members }: PoolDefinition): Promise<void> {
  if (ownUid() === 0) return;
  const disks = members.map(({ directory }) => directory).filter((directory) => !isStoreAddress(directory));
  const { working } = poolPaths(folders, name);
  const replica = join(working, poolId);
  const local = [join(working, '..'), working, replica, ...(await workingFiles(replica).catch(orElse([])))];
  const denied = await Promise.all([
    ...disks.map((disk) => deniedOn(disk).catch(ignoreAsUnknown)),
    ...local.map((path) => access(path, constants.W_OK).then(() => undefined, orElse(path))),
  ]);
  for (const path of denied) {
    if (path === undefined) continue;
    const found = await lstat(path).catch(ignoreAsUnknown);
    if (found?.uid !== 0) continue;
    const places = [...disks, folders.config, folders.state].map(shellWordForMessage).join(' ');
    throw new OperatingError('EACCES', `files of pool "${name}" belong to root, and this user may not open them`, {
      path,
      hint: `If the pool is yours and root has used it, give the files back as root: chown -hR --from=0 ${ownUid()} ${places}`,
    });
  }
}
