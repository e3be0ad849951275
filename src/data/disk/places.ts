/**
 * Opens the place of a disk, which is a directory or the address of an S3 store. The daemon and the commands open disks
 * only through here.
 */
import { join, resolve } from 'node:path';
import { systemClock } from '../../base/async/clock.js';
import type { Capacity } from './device/disk.js';
import { openNativeDirectory, type NativeDirectory } from './device/native-disk.js';
import { isStoreAddress, type DiskOpener } from './identity/disk-opener.js';
import { combinedOpener, objectOpener, openObjectDirectory } from './object/object-opener.js';
import type { ObjectDirectory } from './object/object-directory.js';
import { nativeOpener } from './open-disk-set.js';
import { normaliseStoreAddress } from './s3/address.js';
import { connectS3 } from './s3/connect.js';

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
