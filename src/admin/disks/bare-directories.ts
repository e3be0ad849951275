/**
 * Finds the directories that stand where a disk or a volume belongs, or that would not outlast the machine's memory.
 */
import { OperatingError, refuse } from '../../base/errors.js';
import { shellWordForMessage } from '../../base/printable.js';
import { configuredMountpoints } from '../../pool/config/fstab.js';
import { isInsideDirectory } from '../../data/disk/object/directory-address.js';
import { isInMemory, type MountEntry, findMountOfPath, mountTable } from '../../frontend/fuse/mount-table.js';
import { pathResolver } from '../../frontend/fuse/physical-path.js';
import { diskOnSameDrive } from '../../pool/members/devices.js';

/**
 * Returns true if this process is the first of a container, or the variable `container` is set, as the image and most
 * runtimes do. A shell in a development container may well use its own files.
 */
export const isContainer = (): boolean => process.pid === 1 || Boolean(process.env.container);

const isNoVolume = (mounts: readonly MountEntry[], path: string): boolean =>
  isContainer() && (findMountOfPath(mounts, path)?.mountpoint ?? '/') === '/';

/**
 * Refuses directories on a mount point whose file system is not mounted, or among a container's own files. A disk there
 * would hide the real one and be lost.
 * @throws OperatingError ENXIO
 */
export async function refuseBareDirectories(
  directories: readonly string[],
  outcome = 'No pool was created.',
): Promise<void> {
  const mounts = await mountTable();
  const physical = await pathResolver();
  const real = async (path: string): Promise<string> => (await physical(path)).path;
  const isMounted = (point: string): boolean =>
    mounts.some(({ mountpoint, type }) => mountpoint === point && type !== 'autofs');
  const configured = await configuredMountpoints();
  const mountpoints = await Promise.all(configured.map(real));
  const unmounted = mountpoints.filter((point) => point !== '/' && !isMounted(point));
  for (const disk of directories) {
    const path = await real(disk);
    const bare = unmounted.find((point) => isInsideDirectory(path, point));
    if (bare !== undefined) {
      refuse('ENXIO', `the disk of ${bare} is not mounted`, `${outcome} Run: mount ${shellWordForMessage(bare)}`);
    }
    if (isNoVolume(mounts, path)) {
      throw new OperatingError('ENXIO', 'this directory is no volume, so its data would be lost with the container', {
        disk,
        hint: `${outcome} Mount a volume there.`,
      });
    }
  }
}

/**
 * Says for each directory that will not last why that is so.
 * @param needsVolume the files of a container do not count
 * @param disks no other directory may share a file system or a drive with one of these
 */
export async function fleetingDirectories(
  directories: readonly string[],
  needsVolume: boolean,
  disks: readonly string[],
): Promise<Map<string, string>> {
  const mounts = await mountTable();
  const physical = await pathResolver();
  const realDisks = await Promise.all(disks.map(async (disk) => (await physical(disk)).path));
  const found = new Map<string, string>();
  for (const directory of directories) {
    const { path } = await physical(directory);
    const others = disks.includes(directory) ? [] : realDisks;
    const disk = others.find((each) => findMountOfPath(mounts, each)?.device === findMountOfPath(mounts, path)?.device);
    const shared = await diskOnSameDrive(mounts, path, others);
    if (disk !== undefined) {
      found.set(directory, `is on the file system of the disk ${disk}, and is lost with it`);
    } else if (shared !== undefined) {
      found.set(directory, `is on the same drive (${shared.drive}) as the disk ${shared.disk}, and is lost with it`);
    } else if (isInMemory(mounts, path)) {
      found.set(directory, 'is in memory, so a reboot loses it');
    } else if (needsVolume && isNoVolume(mounts, path)) {
      found.set(directory, 'is on no volume, so it is lost with the container');
    }
  }
  return found;
}
