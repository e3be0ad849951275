/** Says where the key for secrets is less safe than the manual promises (I8). */
import { physicalDevices } from '../members/devices.js';
import type { ShareFile } from './share-files.js';

/** A member that holds a share of the key, with its file system. */
export interface ShareHolder {
  readonly directory: string;
  readonly isWitness: boolean;
  /** As `Capacity.fileSystem` names it; undefined if the member is not available. */
  readonly fileSystem: string | undefined;
}

async function devicesOf(fileSystem: string | undefined): Promise<string[]> {
  return fileSystem === undefined ? [] : [fileSystem, ...(await physicalDevices(fileSystem, '/sys'))];
}

/**
 * Returns at most one warning, for `status`, that the machine's or a witness's share is on the same device as a disk's.
 * Data disks that share a device have a warning of their own.
 */
export async function shareRisks(members: readonly ShareHolder[], machine: ShareFile | undefined): Promise<string[]> {
  // A cluster has that share in etcd.
  if (machine === undefined) return [];
  const disks = members.filter(({ isWitness }) => !isWitness);
  const others = [
    { directory: machine.name, fileSystem: await machine.fileSystem?.() },
    ...members.filter(({ isWitness }) => isWitness),
  ];
  for (const other of others) {
    const devices = await devicesOf(other.fileSystem);
    for (const disk of disks) {
      if ((await devicesOf(disk.fileSystem)).some((device) => devices.includes(device))) {
        return [
          `${other.directory} and ${disk.directory} are on one device, which therefore holds the whole key for the pool's secrets. ` +
            'Whoever gets that device can read the secret keys of S3.',
        ];
      }
    }
  }
  return disks.length > 1
    ? []
    : [
        `The pool has only one disk, so its secret keys for S3 also need the file ${machine.name}. Keep a copy of it, apart from the disk.`,
      ];
}
