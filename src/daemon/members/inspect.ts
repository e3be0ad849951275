/** Looks at directories that are or may be disks, without locking or changing anything. Called while the pool need not be open. */
import { readFile } from 'node:fs/promises';
import { asOperatingError, ignoreFailure, type OperatingError } from '../../base/errors.js';
import type { Capacity } from '../../disk/device/disk.js';
import { isNewer, type Membership } from '../../disk/identity/membership.js';
import { LOCK_FILE, openNativeDirectory } from '../../disk/device/native-disk.js';
import { readSuperblock } from '../../disk/identity/superblock-file.js';
import type { Superblock } from '../../disk/identity/superblock.js';

export interface Inspected {
  readonly directory: string;
  readonly superblock: Superblock;
  readonly capacity: Capacity;
}

/** @throws OperatingError ENOENT: no disk there; EBADMSG: damaged superblock; or what opening and reading gave. */
export async function inspectDisk(directory: string): Promise<Inspected> {
  const opened = await openNativeDirectory(directory);
  try {
    return { directory, superblock: await readSuperblock(opened), capacity: await opened.capacity() };
  } finally {
    await opened.close();
  }
}

/** The same for several at a time; what could not be read stands as its error. */
export async function inspectDisks(directories: readonly string[]): Promise<(Inspected | OperatingError)[]> {
  return Promise.all(
    directories.map((directory) => inspectDisk(directory).catch((error: unknown) => asOperatingError(error, { disk: directory }))),
  );
}

/** Of several copies the newest is right; undefined where there is none. */
export function newestMembership(found: readonly Inspected[]): Membership | undefined {
  let newest: Membership | undefined;
  for (const { superblock } of found) if (isNewer(superblock.membership, newest)) newest = superblock.membership;
  return newest;
}

/** The process that has this disk of a pool locked, as far as that can be seen without trying. Undefined: none, or no such disk is there. */
export async function lockOwner(directory: string, poolId: string): Promise<number | undefined> {
  const opened = await openNativeDirectory(directory).catch(ignoreFailure);
  try {
    if (opened === undefined || (await readSuperblock(opened)).membership.poolId !== poolId) return undefined;
    const file = await opened.open(LOCK_FILE);
    const pid = Number((await file.read(0, 32).finally(() => file.close())).toString('latin1'));
    // The file names the last one that had it; proc(5) who has locks now.
    return new RegExp(`FLOCK +ADVISORY +WRITE +${pid} `).test(await readFile('/proc/locks', 'latin1')) ? pid : undefined;
  } catch (thrown) {
    asOperatingError(thrown);
    return undefined;
  } finally {
    await opened?.close();
  }
}
