/**
 * Opens the place of a disk, which is a directory or the address of an S3 store. The daemon and the commands open disks
 * only through here.
 */
import { join, resolve } from 'node:path';
import { systemClock, type Clock } from '../../base/async/clock.js';
import type { Capacity } from './device/disk.js';
import { openNativeDisk } from './device/identified-disk.js';
import { openNativeDirectory, type NativeDirectory } from './device/native-disk.js';
import type { DiskSet } from './disk-set.js';
import { isStoreAddress, type DiskOpener } from './identity/disk-opener.js';
import { SUPERBLOCK_FILE } from './identity/superblock.js';
import { combinedOpener, objectOpener, openObjectDirectory } from './object/object-opener.js';
import type { ObjectDirectory } from './object/object-directory.js';
import { normaliseStoreAddress } from './s3/address.js';
import { connectS3 } from './s3/connect.js';
import { openWatchedDiskSet, type WatchedDiskSetOptions } from './watched-disk-set.js';

/** An open local directory or store. */
export type OpenDiskDirectory = NativeDirectory | ObjectDirectory;

/**
 * Returns what a user typed as an absolute path, or as a store's address in normal form.
 * @throws OperatingError EINVAL
 */
export function resolvePlace(text: string): string {
  return isStoreAddress(text) ? normaliseStoreAddress(text) : resolve(text);
}

/** Names a file on a disk, for messages. */
export function describeDiskPath(place: string, path: string): string {
  return isStoreAddress(place) ? `${place.replace(/\?.*/s, '')}/${path}` : join(place, path);
}

/** Returns an opener for real directories and stores. */
export function placeOpener(): DiskOpener {
  return combinedOpener(nativeOpener(systemClock), objectOpener(connectS3));
}

/** Opens a place without writing or locking anything. It offers more than `DiskOpener.openDirectory` promises. */
export async function openPlace(place: string): Promise<OpenDiskDirectory> {
  return isStoreAddress(place) ? openObjectDirectory(await connectS3(place)) : openNativeDirectory(place);
}

/** Returns the total and the free space at a directory. It writes nothing. */
export async function readCapacity(directory: string): Promise<Capacity> {
  const place = await openPlace(directory);
  return place.capacity().finally(() => place.close());
}

/** Returns an opener for real directories. `clock` drives their stall detection. */
export function nativeOpener(clock: Clock): DiskOpener {
  return {
    openDirectory: (path) => openNativeDirectory(path, { clock }),
    openDisk: (path, identify, forReading) =>
      openNativeDisk(path, identify, { clock, forReading, identityFile: SUPERBLOCK_FILE }),
  };
}

/**
 * Finds, identifies and locks the disks of a pool, and monitors them until the set is closed.
 * @throws OperatingError EBUSY if another process owns one of the disks. The message names its pid.
 */
export function openDiskSet(options: Omit<WatchedDiskSetOptions, 'opener'>): Promise<DiskSet> {
  return openWatchedDiskSet({ ...options, opener: nativeOpener(options.clock) });
}
