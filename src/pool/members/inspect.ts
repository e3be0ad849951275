/** Reads the superblocks of directories without locking or changing anything. The pool need not be open. */
import { readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { autoClose } from '../../base/auto-close.js';
import { asOperatingError, type OperatingError } from '../../base/errors.js';
import type { Capacity } from '../../data/disk/device/disk.js';
import type { DiskSet } from '../../data/disk/disk-set.js';
import { isNewer, type Membership } from '../../data/disk/identity/membership.js';
import { LOCK_FILE, openNativeDirectory } from '../../data/disk/device/native-disk.js';
import { readSuperblock } from '../../data/disk/identity/superblock-file.js';
import type { Superblock } from '../../data/disk/identity/superblock.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import { openPlace, readCapacity } from '../../data/disk/places.js';
import { sharingDevices } from './devices.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** The superblock and the capacity of a disk, as read from its directory. */
export interface Inspected {
  readonly directory: string;
  readonly superblock: Superblock;
  readonly capacity: Capacity;
}

/**
 * Reads the superblock and the capacity of the disk in a directory.
 * @throws OperatingError ENOENT if the directory holds no disk; EBADMSG if its superblock is damaged; and any I/O error
 */
export async function inspectDisk(directory: string): Promise<Inspected> {
  await using opened = autoClose(await openPlace(directory));
  return { directory, superblock: await readSuperblock(opened), capacity: await opened.capacity() };
}

/** Inspects several directories concurrently. The result has an error in place of each one that could not be read. */
export async function inspectDisks(directories: readonly string[]): Promise<(Inspected | OperatingError)[]> {
  return Promise.all(
    directories.map((directory) =>
      inspectDisk(directory).catch((error: unknown) => asOperatingError(error, { disk: directory })),
    ),
  );
}

/** Returns the newest membership in the superblocks, or undefined if there are none. */
export function newestMembership(found: readonly Inspected[]): Membership | undefined {
  let newest: Membership | undefined;
  for (const { superblock } of found) {
    if (isNewer(superblock.membership, newest)) newest = superblock.membership;
  }
  return newest;
}

/**
 * Returns the pid that holds the lock of a pool's disk, without trying to lock it. Undefined if the disk is unlocked or
 * absent.
 */
export async function lockOwner(directory: string, poolId: string): Promise<number | undefined> {
  if (isStoreAddress(directory)) return undefined;
  await using opened = autoClose(await openNativeDirectory(directory).catch(ignoreAsUnknown));
  try {
    if (opened === undefined || (await readSuperblock(opened)).membership.poolId !== poolId) return undefined;
    const file = await opened.open(LOCK_FILE);
    const pid = Number((await file.read(0, 32).finally(() => file.close())).toString('latin1'));
    // The file names the last holder, and /proc/locks shows whether that process still holds a lock.
    // This process may have the number of that holder, as happens in containers, and a lock on something else.
    const own = pid === process.pid ? await stat(join(directory, LOCK_FILE), { bigint: true }) : undefined;
    const lock = new RegExp(`FLOCK +ADVISORY +WRITE +${pid} ${own === undefined ? '' : `\\S+:${own.ino} `}`);
    return lock.test(await readFile('/proc/locks', 'latin1')) ? pid : undefined;
  } catch (thrown) {
    asOperatingError(thrown);
    return undefined;
  }
}

/**
 * Returns the groups of members that share a device. The number after the last stands for a witness that would be made
 * in `state`.
 */
export async function membersSharingDevices(diskSet: DiskSet, state: string): Promise<number[][]> {
  const members = diskSet
    .members()
    .map(async ({ member, disk }) => ({ ...member, fileSystem: (await disk?.capacity())?.fileSystem }));
  const disks = await Promise.all(members);
  const { fileSystem } = await readCapacity(state);
  return sharingDevices([
    ...disks,
    { number: diskSet.membership.lastNumber + 1, directory: state, zone: undefined, fileSystem },
  ]);
}
