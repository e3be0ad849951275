/** A `DiskOpener` for simulated disks. It opens them in the same steps as real ones. */
import type { DiskOpener, IdentifyDisk, OpenDirectory } from '../../../src/data/disk/identity/disk-opener.js';
import type { SimulatedMachine } from './machine.js';

/** Returns an opener for a simulated machine. It assumes that the superblock's id is the medium's. */
export function simulatedOpener(machine: Pick<SimulatedMachine, 'open'>): DiskOpener {
  return {
    async openDirectory(path): Promise<OpenDirectory> {
      const disk = machine.open(path, false);
      return {
        directory: path,
        open: (file, mode) => disk.open(file, mode),
        list: (folder) => disk.list(folder),
        unlink: (file) => disk.unlink(file),
        rename: (from, to) => disk.rename(from, to),
        syncDirectory: (folder) => disk.syncDirectory(folder),
        lock: async () => {
          disk.lock();
        },
        close: () => disk.close(),
      };
    },
    async openDisk(path, identify: IdentifyDisk, forReading) {
      const disk = machine.open(path, false);
      try {
        disk.identifiedAs(await identify(disk), identify);
        if (!forReading) disk.medium.checkWritable('');
        disk.lock();
        return disk;
      } catch (error) {
        await disk.close();
        throw error;
      }
    },
  };
}
