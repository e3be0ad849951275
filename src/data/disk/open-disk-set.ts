/** Opens the disks of a pool on real directories, for the daemon and the command line. */
import type { Clock } from '../../base/async/clock.js';
import { openNativeDisk } from './device/identified-disk.js';
import type { DiskOpener } from './identity/disk-opener.js';
import type { DiskSet } from './disk-set.js';
import { openNativeDirectory } from './device/native-disk.js';
import { SUPERBLOCK_FILE } from './identity/superblock.js';
import { openWatchedDiskSet, type WatchedDiskSetOptions } from './watched-disk-set.js';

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
