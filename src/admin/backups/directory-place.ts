/** Decides whether a directory is a sound place for a backup. */
import { dirname } from 'node:path';
import { isErrno, refuse } from '../../base/errors.js';
import { shellWordForMessage } from '../../base/printable.js';
import { configuredMountpoints } from '../../pool/config/fstab.js';
import { HeldDirectory } from '../../data/disk/device/held-directory.js';
import { isDirectoryAddress, isInsideDirectory } from '../../data/disk/object/directory-address.js';
import { isInMemory, type MountEntry, findMountOfPath, mountTable } from '../../frontend/fuse/mount-table.js';
import { pathResolver } from '../../frontend/fuse/physical-path.js';
import { diskOnSameDrive } from '../../pool/members/devices.js';
import type { OperationContext } from '../api/operation-context.js';
import { isInOwnMount } from '../api/own-mount.js';

/** The mounts of this machine, and the disks of the pool. No path here has symbolic links. */
export interface MachineLayout {
  readonly mounts: readonly MountEntry[];
  /** The mount points of fstab and of mount units. */
  readonly configured: readonly string[];
  readonly disks: readonly string[];
}

/**
 * Returns warnings.
 * @throws OperatingError ENXIO if its disk is not mounted; EINVAL if it lies in a disk of the pool
 */
export function judgeDirectory(
  path: string,
  { mounts, configured, disks }: MachineLayout,
  isEncrypted: boolean,
): string[] {
  const isMounted = (point: string): boolean =>
    mounts.some(({ mountpoint, type }) => mountpoint === point && type !== 'autofs');
  const bare = configured.find((point) => point !== '/' && isInsideDirectory(path, point) && !isMounted(point));
  if (bare !== undefined) {
    refuse(
      'ENXIO',
      `the disk of ${bare} is not mounted`,
      `Nothing was written. Run: mount ${shellWordForMessage(bare)}`,
    );
  }
  if (disks.some((disk) => isInsideDirectory(path, disk) || isInsideDirectory(disk, path))) {
    refuse('EINVAL', 'a disk of the pool lies at this address', 'Choose a directory on another disk.');
  }

  const { device, type = '' } = findMountOfPath(mounts, path) ?? {};
  const shares = (other: string): boolean => findMountOfPath(mounts, other)?.device === device;
  const warnings: string[] = [];
  const disk = disks.find(shares);
  if (shares('/')) {
    warnings.push(
      `${path} is on the system's own file system. If it should be on another disk, that disk is not mounted.`,
    );
  }
  if (disk !== undefined) {
    warnings.push(`${path} is on the same file system as the pool's disk ${disk}, and would be lost with it.`);
  }
  if (isInMemory(mounts, path)) {
    warnings.push(`${path} is in memory, so the backup is lost when this machine restarts.`);
  }
  if (!isEncrypted && /^(vfat|exfat|ntfs3?|fuseblk|cifs|smb3)$/.test(type)) {
    warnings.push(
      `On this file system (${type}), the mount options decide who can read the backup. ` +
        'Keep other users out, or encrypt it.',
    );
  }
  return warnings;
}

/**
 * Opens a directory, or else its parent. That makes an automounter mount the disk, and finds a hung one without Node's
 * thread pool.
 * @throws OperatingError ENXIO if neither exists; EINVAL if it is in the pool's own mount
 */
export async function reachDirectory(context: OperationContext, address: string, signal: AbortSignal): Promise<void> {
  const refuseOwnMount = async (path: string): Promise<void> => {
    if (await isInOwnMount(context, path)) {
      refuse('EINVAL', 'the directory of the backup is inside the pool itself', 'Choose a directory on another disk.');
    }
  };
  await refuseOwnMount(address);

  const touch = async (path: string): Promise<void> => {
    const directory = await HeldDirectory.open(path, context.clock, signal);
    directory.close();
  };
  await touch(address).catch((thrown: unknown) => {
    if (!isErrno(thrown, 'ENXIO')) throw thrown;
    return touch(dirname(address));
  });

  const resolver = await pathResolver();
  const resolved = await resolver(address);
  await refuseOwnMount(resolved.path);
}

/** Returns warnings about the directory of a new backup. @throws OperatingError */
export async function checkDirectory(
  context: OperationContext,
  address: string,
  isEncrypted: boolean,
  signal: AbortSignal,
): Promise<string[]> {
  await reachDirectory(context, address, signal);
  const resolver = await pathResolver();
  const real = async (path: string): Promise<string> => (await resolver(path)).path;
  const disks = context.pool.diskSet.membership.members.map(({ directory }) => directory).filter(isDirectoryAddress);
  const mounts = await mountTable();
  const mountpoints = await configuredMountpoints();
  const configured = await Promise.all(mountpoints.map(real));
  const surroundings = { mounts, configured, disks: await Promise.all(disks.map(real)) };
  const path = await real(address);
  const warnings = judgeDirectory(path, surroundings, isEncrypted);
  const shared = await diskOnSameDrive(mounts, path, surroundings.disks);
  if (shared !== undefined) {
    warnings.push(
      `${path} is on the same drive (${shared.drive}) as the pool's disk ${shared.disk}, and would be lost with it.`,
    );
  }
  if (context.cluster !== undefined) {
    warnings.push(
      `The backup runs on the partition's leader, ` +
        `and fails on any node that has not mounted this same directory at ${address}.`,
    );
  }
  return warnings;
}
