/** Provides disks for the rigs of storage/ and durability/: stores in memory, alone or beside real directories. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { must } from '../../../../src/base/assert.js';
import { seededRandom, systemClock } from '../../../../src/base/async/clock.js';
import { newUuid, type DiskNumber } from '../../../../src/base/data/ids.js';
import { NativeStripeIo } from '../../../../src/data/disk/device/native-stripe.js';
import { MixedStripeIo } from '../../../../src/data/disk/object/mixed-stripe.js';
import { combinedOpener, objectOpener } from '../../../../src/data/disk/object/object-opener.js';
import { nativeOpener } from '../../../../src/data/disk/places.js';
import type { Backend } from '../../storage/rig.js';
import { MemoryStores, type MemoryStore } from './memory-store.js';

export interface StoreBackend extends Backend {
  readonly stores: MemoryStores;
  store(disk: DiskNumber): MemoryStore;
}

/** The last `local` of the disks are directories. The stores have short pages and overwrite without a word. */
export async function storeBackend(disks: number, local = 0): Promise<StoreBackend> {
  const root = await mkdtemp(join(tmpdir(), 'ostraka-stores-'));
  const stores = new MemoryStores();
  const directories: string[] = [];
  for (let disk = 1; disk <= disks; disk++) {
    if (disk > disks - local) {
      directories.push(await mkdtemp(join(root, 'disk')));
    } else {
      directories.push(
        Object.assign(stores.at(`s3://memory/disk${disk}`), { pageEntries: 3, conditional: false }).address,
      );
    }
  }
  const opener = combinedOpener(nativeOpener(systemClock), objectOpener(stores.connect));
  return {
    stores,
    store: (disk) => must(stores.all.get(directories[disk - 1] ?? ''), 'a store'),
    stripeIo: new MixedStripeIo(new NativeStripeIo()),
    directories,
    open: (directory) =>
      opener.openDisk(directory, async () => newUuid(seededRandom(directories.indexOf(directory) + 1)), false),
    cleanUp: () => rm(root, { recursive: true, force: true }),
  };
}
