/** Opens stores as directories and disks, alone or beside local directories. */
import { systemClock, systemRandom, type Clock, type Random } from '../../../base/async/clock.js';
import { isStoreAddress, type DiskOpener } from '../identity/disk-opener.js';
import type { ObjectClient } from './object-client.js';
import { ObjectDirectory } from './object-directory.js';
import { ObjectDisk } from './object-disk.js';

/** Opens a store without sending a request. The directory closes `client`. */
export function openObjectDirectory(client: ObjectClient, clock: Clock = systemClock): Promise<ObjectDirectory> {
  return Promise.resolve(new ObjectDirectory(client.address, client, clock, systemRandom));
}

/**
 * Returns a `DiskOpener` for the addresses of stores.
 * @param connect returns a new client for each directory or disk, which closes it
 */
export function objectOpener(
  connect: (address: string) => Promise<ObjectClient>,
  clock: Clock = systemClock,
  random: Random = systemRandom,
): DiskOpener {
  const openDirectory = async (address: string): Promise<ObjectDirectory> =>
    new ObjectDirectory(address, await connect(address), clock, random);
  return {
    openDirectory,
    async openDisk(address, identify) {
      const opened = await openDirectory(address);
      try {
        return new ObjectDisk(opened, await identify(opened), identify);
      } catch (error) {
        await opened.close();
        throw error;
      }
    },
  };
}

/** Sends the addresses of stores to `objects`, and all other paths to `native`. */
export function combinedOpener(native: DiskOpener, objects: DiskOpener): DiskOpener {
  const openerOf = (path: string): DiskOpener => (isStoreAddress(path) ? objects : native);
  return {
    openDirectory: (path) => openerOf(path).openDirectory(path),
    openDisk: (path, identify, forReading) => openerOf(path).openDisk(path, identify, forReading),
  };
}
