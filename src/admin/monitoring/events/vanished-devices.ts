/**
 * Notices a device that has gone from below an idle file system. Older kernels, and any kernel through LUKS or LVM,
 * keep answering from their caches. sysfs shows the loss without touching a device. Only a read decides, because a RAID
 * array or a moved volume works without it.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { asOperatingError, isErrno, orElse, type OperatingError } from '../../../base/errors.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import { dropCache } from '../../../data/disk/device/media.js';
import { readSuperblock } from '../../../data/disk/identity/superblock-file.js';
import { SUPERBLOCK_FILE } from '../../../data/disk/identity/superblock.js';

/** Returns those of the block devices that exist, have a medium, and have not been given up by their driver. */
export async function presentDevices(names: readonly string[], sysfs = '/sys'): Promise<string[]> {
  const present: string[] = [];
  for (const name of names) {
    const read = (path: string): Promise<string> => readFile(join(sysfs, 'block', name, path), 'latin1');
    const size = await read('size').catch((thrown: unknown) =>
      isErrno(asOperatingError(thrown), 'ENOENT') ? '0' : 'unknown',
    );
    if (size.trim() === '0') continue;
    const state = await read('device/state').catch(orElse(''));
    if (!/offline|dead/.test(state)) present.push(name);
  }
  return present;
}

/** Reads the superblock from the medium, and resolves with the error if that fails. */
export function mediumFailure(disk: Disk): Promise<OperatingError | undefined> {
  return dropCache(disk, SUPERBLOCK_FILE)
    .then(() => readSuperblock(disk))
    .then(() => undefined, asOperatingError);
}
